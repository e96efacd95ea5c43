package machine_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// textService has the commands "set", which stores its message, and "drop", which deletes the entity.
type textService struct {
	contract.Service
	release string
	version int
	calls   int
	echoes  bool // it replies with the message
	// check answers a check of a state; nil: the library cannot.
	check func(state string) (contract.Outcome, error)
}

func (s *textService) Describe(context.Context) (*contract.Description, error) {
	return &contract.Description{Version: s.version, Checks: s.check != nil}, nil
}

func (s *textService) Turns(_ context.Context, e *contract.Entity) (*contract.Result, error) {
	s.calls++
	if e.Turns[0].Answer == contract.CheckAnswer {
		outcome, err := s.check(string(e.State))
		return &contract.Result{Turns: []contract.Outcome{outcome}}, err
	}
	r := &contract.Result{Release: s.release}
	for _, t := range e.Turns {
		r.Turns = append(r.Turns, contract.Outcome{Reply: json.RawMessage("0"), Delete: t.Command == "drop"})
		if t.Command == "drop" {
			return &contract.Result{Release: s.release, Turns: r.Turns}, nil
		}
		if s.echoes {
			r.Turns[len(r.Turns)-1].Reply = t.Message
		}
		r.Version, r.State = s.version, t.Message
	}
	return r, nil
}

func newServiceRig(t *testing.T) *dataRig {
	return &dataRig{
		t: t, kind: durable.New("t", durable.Options[keeper.ServiceState]{}),
		service: &textService{release: "good", version: 1},
	}
}

func (r *dataRig) Service() contract.Service { return r.service }

func (r *dataRig) MaxTurns() int { return contract.MaxEntityTurns }

func (r *dataRig) Epoch() sharding.Epoch { return 1 }

func (r *dataRig) now() time.Time { return time.Unix(1e9, 0).Add(r.elapsed) }

// commandOf returns the command that sets a state, or with "" deletes the entity.
func commandOf(state string) []byte {
	if state == "" {
		return wire.JSONCommand("drop", []byte("0"))
	}
	return wire.JSONCommand("set", []byte(state))
}

// set has a release write states, a second apart.
func (r *dataRig) set(release string, states ...string) {
	r.t.Helper()
	r.service.release = release
	for _, s := range states {
		r.elapsed += time.Second
		require.NoError(r.t, r.handle(commandOf(s)).Err)
	}
}

// together handles messages that all wait in the mailbox.
func (r *dataRig) together(payloads ...[]byte) {
	for len(payloads) > 0 {
		e := r.kind.NewKeeper().(*machine.Entity)
		require.NoError(r.t, e.Load(r, r))
		var following []keeper.Following
		for _, p := range payloads[1:] {
			following = append(following, keeper.Following{Context: r, Payload: p})
		}
		in := sharding.Incoming{Context: r, Now: r.now(), Payload: payloads[0]}
		out, replies := e.HandleBatch(in, following, func(int) bool { return true })
		require.NoError(r.t, out.Err)
		for _, row := range out.Rows {
			r.Write(row)
		}
		payloads = payloads[1+len(replies):]
	}
}

// history returns the states, newest first. That of a deleted entity is "".
func (r *dataRig) history() (states []string) {
	for _, s := range r.data(keeper.DataRequest{Op: keeper.History}).States {
		states = append(states, string(s.State))
	}
	return states
}

func (r *dataRig) etag() string {
	row, _ := r.Row([]byte{rows.KeyState})
	return machine.EtagOf(row)
}

func (r *dataRig) requireOutcome(want keeper.Outcome, request keeper.DataRequest) keeper.DataReply {
	r.t.Helper()
	reply := r.data(request)
	require.Equal(r.t, want, reply.Outcome, reply.Detail)
	return reply
}

// codeOf returns the code that a caller gets with an error.
func codeOf(err error) string {
	if e, ok := errors.AsType[*sharding.EntityError](err); ok {
		return e.Code
	}
	return ""
}
