package deploy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// While a higher state version rolls out to services that run beside their nodes, a shard can move or fail over from a
// node with new code to one with old code, which cannot read the states that the new code has written. The owner then
// has the service of a peer run those turns. A turn only computes a result, so it may run anywhere and be repeated.
// The owner commits the result as usual.

// maxRelays leaves most of the calls between two nodes to other uses.
const maxRelays = 16

// relayRequest also has the fields of the entity that its own encoding omits, except for Gather.
type relayRequest struct {
	Type       sharding.TypeName `cbor:"0,keyasint"`
	Entity     contract.Entity   `cbor:"1,keyasint"`
	Background bool              `cbor:"2,keyasint,omitempty"`
	TimeLeft   time.Duration     `cbor:"3,keyasint,omitempty"` // until StartBy, since clocks differ; 0: no limit
	Unproven   bool              `cbor:"4,keyasint,omitempty"`
	CallTurns  int               `cbor:"5,keyasint,omitempty"`
}

// entity returns the entity of a request that has just arrived.
func (r *relayRequest) entity() *contract.Entity {
	e := r.Entity
	e.Background, e.Unproven, e.CallTurns = r.Background, r.Unproven, r.CallTurns
	if r.TimeLeft != 0 {
		e.StartBy = time.Now().Add(r.TimeLeft)
	}
	return &e
}

type relayReply struct {
	Result  contract.Result `cbor:"0,keyasint"`
	Release string          `cbor:"1,keyasint,omitempty"`
	Slow    string          `cbor:"2,keyasint,omitempty"` // the text of a contract.SlowError
}

// These keep a pointer to an empty value, and an ID that is not UTF-8. Their options are valid.
var (
	relayEncoding, _ = cbor.EncOptions{OmitEmpty: cbor.OmitEmptyGoValue}.EncMode()
	relayDecoding, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
)

// relay runs turns on a peer if the state is too new for this node's code. It returns neither a result nor an error if
// this node should try them itself.
func (h *Host) relay(ctx context.Context, e *contract.Entity) (result *contract.Result, err error) {
	if own := h.batcher.Version(); own == 0 || e.Version <= own {
		return nil, nil
	}
	peers := h.workingPeers()
	ctx, cancel := context.WithTimeout(ctx, 2*h.file.Service.Timeout) // the peer's own timeout comes first
	defer cancel()
	for _, i := range rand.Perm(len(peers)) {
		if peers[i].version < e.Version {
			continue
		}
		reply, err := h.m.callRelay(ctx, peers[i].member, relayRequest{
			Type: h.name, Entity: *e, Background: e.Background, Unproven: e.Unproven, CallTurns: e.CallTurns,
		})
		switch turns := len(reply.Result.Turns); {
		case err != nil && !e.StartBy.IsZero() && time.Until(e.StartBy) <= 0:
			return nil, admission.ErrExpired
		case err != nil:
			h.log.Debug("a peer cannot run the turns of a newer state", "peer", peers[i].member.Node, "error", err)
		case reply.Slow != "":
			return nil, contract.Slow(errors.New(reply.Slow))
		case reply.Result.Need != nil, turns > 0 && turns <= len(e.Turns):
			reply.Result.Release = reply.Release
			return &reply.Result, nil
		}
	}
	return nil, nil
}

func (m *Manager) callRelay(ctx context.Context, to sharding.Member, r relayRequest) (reply relayReply, _ error) {
	var expired <-chan time.Time
	if !r.Entity.StartBy.IsZero() {
		expired = time.After(time.Until(r.Entity.StartBy))
	}
	select {
	case <-expired:
		return reply, admission.ErrExpired
	case m.relays <- struct{}{}:
		defer func() { <-m.relays }()
	case <-ctx.Done():
		return reply, ctx.Err()
	}
	if expired != nil {
		r.TimeLeft = time.Until(r.Entity.StartBy)
		if r.TimeLeft <= 0 {
			return reply, admission.ErrExpired
		}
	}
	body, err := relayEncoding.Marshal(r)
	if err == nil {
		body, err = m.Cluster.AskMember(ctx, to, callRelay, body)
	}
	if err == nil {
		err = relayDecoding.Unmarshal(body, &reply)
	}
	return reply, err
}

// serveRelay never relays again.
func (m *Manager) serveRelay(ctx context.Context, body []byte) ([]byte, error) {
	var r relayRequest
	if err := relayDecoding.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("decode relayed turns: %w", err)
	}
	h := m.hosts[r.Type]
	if h == nil || len(r.Entity.Turns) == 0 {
		return nil, errors.New("the call has no turn of a service that this node hosts")
	}
	e := r.entity()
	if err := h.admit(ctx); err != nil {
		return nil, err
	}
	result, err := h.batcher.Turns(ctx, e)
	if _, slow := errors.AsType[contract.SlowError](err); slow {
		return relayEncoding.Marshal(relayReply{Slow: err.Error()})
	} else if err != nil {
		return nil, err
	}
	return relayEncoding.Marshal(relayReply{Result: *result, Release: result.Release})
}
