package watch

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

// ReadLog returns a page of an entity's log. It fails if the query is ahead of the log, or of another history.
func (h *Hub) ReadLog(ctx context.Context, t sharding.TypeName, id string, q keeper.LogQuery) (keeper.LogPage, error) {
	p, err := h.askLog(ctx, t, id, q)
	if err == nil && p.Replaced {
		return keeper.LogPage{}, errReplaced(p.After)
	}
	if err == nil && p.After > p.Last && p.After != keeper.LogEnd {
		return keeper.LogPage{}, errAhead(p.After, p.Last)
	}
	return p, err
}

func (h *Hub) askLog(ctx context.Context, t sharding.TypeName, id string, q keeper.LogQuery) (keeper.LogPage, error) {
	if err := h.plane.CheckStored(t); err != nil {
		return keeper.LogPage{}, err
	}
	q.WithMarks = true
	reply, err := h.ask(ctx, t, id, keeper.EncodeLog(q))
	if err != nil {
		return keeper.LogPage{}, logError(t, err)
	}
	page, err := keeper.DecodeLog[keeper.LogPage](reply)
	if err != nil { // a plain entity that answers any message
		return page, dataplane.NotDurable(t)
	}
	return page, nil
}

// logError is what a client is told about a failed read.
func logError(t sharding.TypeName, err error) error {
	refusal, _ := errors.AsType[*sharding.EntityError](err)
	switch {
	case errors.Is(err, sharding.ErrBadMessage):
		return dataplane.NotDurable(t)
	case refusal == nil:
		return answerOf(nil, err).Err
	case refusal.Code == keeper.CodeNoLog:
		return &problem.Error{Kind: problem.Conflict, Detail: refusal.Text, Hint: "set Options.History of the kind"}
	case refusal.Code == keeper.CodeNoCommand:
		return &problem.Error{Kind: problem.Conflict, Detail: refusal.Text, Hint: "send the command first"}
	}
	return err
}

func errReplaced(after uint64) error {
	return &problem.Error{
		Kind: problem.LogReplaced,
		Detail: fmt.Sprintf("the log is not the one that was read up to position %d: it was restored, lost or "+
			"created again", after),
		Hint: "discard what you have read of it, and read it again from the start",
	}
}

func errAhead(after, last uint64) error {
	return &problem.Error{
		Kind:   problem.Conflict,
		Detail: fmt.Sprintf("the log ends at position %d, before position %d", last, after),
		Hint:   "check the entity's id; after a restore from a backup, read the log again from the start",
	}
}
