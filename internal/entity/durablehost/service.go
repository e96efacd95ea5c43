package durablehost

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// The entity of a service blocks its worker while the service is called, and the pool starts another worker. The
// requests behind the current one are sent along, but stay in the mailbox until the service has answered them. So a
// shard that is killed meanwhile reports them as not started.

// ShardTaken is the reason given for the calls of a shard that leaves. It does not name the service, which may be
// healthy.
const ShardTaken = "the shard was taken from its node"

var errShardTaken = errors.New(ShardTaken)

func (k keeperHost) Service() contract.Service {
	if k.host.shard.Type.Service == nil {
		return nil
	}
	return entityService{k.host.shard, k.host}
}

func (k keeperHost) MaxTurns() int {
	granted, _ := k.host.mailbox.Grant()
	return granted
}

// Pace returns the bound on the entity's turns in a call of a service.
func (h *Host) Pace() *admission.Pace { return &h.pace }

// entityService is the service of a type, as one entity calls it.
type entityService struct {
	shard *Shard
	host  *Host // only for Turns, which its worker calls
}

func (s entityService) Turns(ctx context.Context, e *contract.Entity) (r *contract.Result, err error) {
	if err := s.usable(); err != nil {
		return nil, err
	}
	addNonces(e.Turns)
	t := s.shard.Type
	if contract.IsToShadow(ctx) { // its speed says nothing of the active code's capacity
		r, err = t.Service.Turns(contract.ToShadow(s.shard.Calls), e)
		return r, s.explain(err)
	}
	_, e.Background = s.host.mailbox.Grant()
	call, began := admission.Call{Turns: len(e.Turns)}, t.Now()
	place, advice := t.Workers.BeginCall(call.Turns)
	e.Unproven, e.CallTurns, e.Gather = advice.Unproven, advice.CallTurns, advice.Gather
	if m, ok := ctx.(Message); ok {
		if left, limited := m.TimeLeft(began); limited {
			e.StartBy = time.Now().Add(left)
		}
	}
	call.Background, call.Timeout = e.Background, s.host.mailbox.Timeout()
	defer func() {
		call.Stay, call.Answered = t.Now().Sub(began), r != nil // Stay is the residence time, including waits
		if call.Answered {
			call.Took = cmp.Or(r.Took, call.Stay)
		}
		t.Workers.EndCall(place, call, &s.host.pace)
	}()
	r, err = t.Service.Turns(s.shard.Calls, e)
	return r, s.explain(err)
}

// addNonces gives each turn without a key a nonce. The calls that fetch the entries of a turn share the slice, and so
// the nonce.
func addNonces(turns []contract.Turn) {
	for i := range turns {
		if t := &turns[i]; t.Key == "" && t.Nonce == "" {
			t.Nonce = strconv.FormatUint(rand.Uint64(), 36)
		}
	}
}

func (s entityService) Describe(ctx context.Context) (*contract.Description, error) {
	if err := s.usable(); err != nil {
		return nil, err
	}
	calls := s.shard.Calls
	if contract.IsToShadow(ctx) {
		calls = contract.ToShadow(calls)
	}
	d, err := s.shard.Type.Service.Describe(calls)
	return d, s.explain(err)
}

func (s entityService) Effect(ctx context.Context, id, name string, message json.RawMessage, key string) (
	contract.Answer, error,
) {
	return s.shard.Type.Service.Effect(ctx, id, name, message, key)
}

func (s entityService) usable() error {
	return s.explain(s.shard.Calls.Err())
}

func (s entityService) explain(err error) error {
	if err != nil && s.shard.Calls.Err() != nil {
		return errShardTaken
	}
	return err
}
