package entitydata

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// maxState is the room for a state in a message.
const maxState = keeper.MaxPayload - 1<<10

var errTooLarge = fmt.Errorf("the state is too large to be sent to its entity: the limit is %d bytes", maxState)

// Put replaces the state of one entity.
func (s Service) Put(ctx context.Context, r spec.PutRequest) (spec.ChangeView, error) {
	var state bytes.Buffer
	if err := json.Compact(&state, r.State); err != nil {
		return spec.ChangeView{}, &problem.Error{
			Kind: problem.BadRequest, Detail: `the body has no "state"`, Hint: spec.PutState.Body.Hint,
		}
	}
	if state.Len() > maxState {
		return spec.ChangeView{}, &problem.Error{Kind: problem.TooLarge, Detail: errTooLarge.Error()}
	}
	reply, err := s.askOne(ctx, r.Type, r.ID, keeper.DataRequest{
		Op: keeper.Put, State: state.Bytes(), Version: r.Version, ETag: r.IfMatch, DryRun: r.DryRun,
	})
	if err != nil {
		return spec.ChangeView{}, err
	}
	return changeOf(r.ID, reply), problemOf(reply)
}

func changeOf(id string, r keeper.DataReply) spec.ChangeView {
	name := spec.NameOf("", id)
	v := spec.ChangeView{
		ID: name.ID, EscapedID: name.EscapedID, Outcome: string(r.Outcome), Detail: r.Detail, ETag: r.ETag,
		LostFrom: spec.MillisText(r.LostFrom), HistoryGap: r.HistoryGap, Reason: r.Reason.Name(), Warning: r.Warning,
	}
	if len(r.States) > 0 {
		v.Written, v.Release = spec.MillisText(r.States[0].Written), r.States[0].Release
	}
	return v
}

// problemOf returns an error if an entity has refused an operator's request.
func problemOf(r keeper.DataReply) error {
	if r.Detail == "" {
		return nil
	}
	p := &problem.Error{
		Kind: problem.Conflict, Code: string(r.Outcome), Detail: r.Detail,
		Hint: "nothing has changed; drover entity inspect shows the entity",
	}
	if r.Outcome == keeper.Rejected {
		p.Kind = problem.EntityError
	}
	return p
}
