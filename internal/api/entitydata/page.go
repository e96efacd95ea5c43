package entitydata

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/sharding"
)

// page returns a task for each entity in a page of a type, including those without a state, and the next cursor.
func (s Service) page(
	ctx context.Context, t sharding.TypeName, prefix, after string, r keeper.DataRequest,
) (tasks []*task, next string, err error) {
	q := listing.Query{Type: t, Prefix: prefix, Limit: listing.MaxLimit, Stateless: true}
	if q.After, err = listing.ParseCursor(after); err != nil {
		return nil, "", &problem.Error{
			Kind:   problem.BadRequest,
			Detail: fmt.Sprintf("parameter after is %s: %v", problem.Quote(after), err),
			Hint:   "pass the value of next from the previous page",
		}
	}
	if err := s.Cluster.CheckData(t); err != nil {
		return nil, "", err
	}
	page, err := s.Lists.ListEntities(ctx, q)
	if p, ok := errors.AsType[*problem.Error](err); ok && p.Kind == problem.Unavailable {
		return nil, "", &problem.Error{Kind: p.Kind, Detail: p.Detail, Hint: repeatHint}
	}
	if page.Next != nil {
		next = page.Next.String()
	}
	payload := keeper.EncodeData(keeper.FormatBulk, r)
	for _, id := range page.IDs {
		tasks = append(tasks, &task{id: id, payload: payload})
	}
	return tasks, next, err
}

func changesOf(tasks []*task, next string) spec.ChangesView {
	v := spec.ChangesView{Next: next}
	for _, k := range tasks {
		if k.reply.Outcome == keeper.Unchanged {
			v.Unchanged++
		} else {
			v.Entities = append(v.Entities, changeOf(k.id, k.reply))
		}
	}
	return v
}
