package entitydata

import (
	"cmp"
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Entries returns a page of one of an entity's collections.
func (s Service) Entries(ctx context.Context, r spec.EntriesRequest) (spec.EntriesView, error) {
	v := spec.EntriesView{EntityName: spec.NameOf(r.Type, r.ID), Entries: []spec.CollectionEntryView{}}
	refusal := &problem.Error{Kind: problem.BadRequest}
	switch {
	case !contract.IsCollectionName(r.Collection):
		refusal.Detail = "no collection can have the name " + problem.Quote(r.Collection)
		refusal.Hint = "drover entity inspect lists the entity's collections"
	case r.Limit < 0 || r.Limit > keeper.MaxPageEntries:
		refusal.Detail = fmt.Sprintf("parameter limit is %d: want 1 to %d", r.Limit, keeper.MaxPageEntries)
	case !utf8.ValidString(r.Prefix) || !utf8.ValidString(r.After):
		refusal.Detail = "the parameters prefix and after must be UTF-8"
	}
	if refusal.Detail != "" {
		return v, refusal
	}
	q := keeper.EntryQuery{Collection: r.Collection, Prefix: r.Prefix, After: r.After, Limit: cmp.Or(r.Limit, 100)}
	reply, err := s.askOne(ctx, r.Type, r.ID, keeper.DataRequest{Op: keeper.ListEntries, Query: q})
	if err != nil {
		return v, err
	}
	for _, e := range reply.Entries {
		v.Entries = append(v.Entries, spec.CollectionEntryView{Key: e.Key, Value: e.Value, ETag: keeper.ETag(e.Value)})
		if reply.More {
			v.Next = e.Key
		}
	}
	return v, problemOf(reply)
}
