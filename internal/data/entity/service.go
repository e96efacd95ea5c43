package entity

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The entity of a service blocks its worker while the service is called, and the pool starts another worker. The
// requests behind the present one are sent along, but stay in the mailbox until the service has answered them. So a
// shard that is killed meanwhile reports them as not begun.

var _ keeper.ServiceHost = (*keeping)(nil)

// Service implements keeper.ServiceHost.
func (k *keeping) Service() contract.Service {
	if k.cell.shard.rt.cfg.Service == nil {
		return nil
	}
	return shardService{k.cell.shard, k}
}

// MaxTurns implements keeper.ServiceHost.
func (k *keeping) MaxTurns() int {
	return min(int(k.cell.taken.turns), cmp.Or(int(k.turns), contract.MaxEntityTurns))
}

// shardService is the service of a type, as one entity calls it.
type shardService struct {
	shard  *shard
	entity *keeping // only for Turns, which its worker calls
}

// errHandoff ends the calls of a shard that leaves. It does not name the service, which may be healthy.
var errHandoff = errors.New(WhyTaken)

func (s shardService) Turns(ctx context.Context, e *contract.Entity) (r *contract.Result, err error) {
	if err := s.usable(); err != nil {
		return nil, err
	}
	rt := s.shard.rt
	e.Background = s.entity.cell.taken.class == admission.Background
	place, began := rt.group.BeginCall(len(e.Turns)), rt.cfg.Now()
	if x, ok := ctx.(*call); ok && x.deadline != 0 && IsCaller(x.payload) {
		e.StartBy = time.Now().Add(x.deadline.Sub(admission.MillisOf(began)))
	}
	defer func() {
		turns := rt.group.EndCall(place, began, len(e.Turns), r != nil)
		s.entity.turns = uint8(min(turns, contract.MaxEntityTurns))
	}()
	r, err = rt.cfg.Service.Turns(s.shard.calls, e)
	return r, s.explain(err)
}

func (s shardService) Describe(context.Context) (*contract.Description, error) {
	if err := s.usable(); err != nil {
		return nil, err
	}
	d, err := s.shard.rt.cfg.Service.Describe(s.shard.calls)
	return d, s.explain(err)
}

func (s shardService) Effect(ctx context.Context, id, name string, message json.RawMessage, key string) (
	contract.Answer, error,
) {
	return s.shard.rt.cfg.Service.Effect(ctx, id, name, message, key)
}

func (s shardService) usable() error {
	if version := s.shard.rt.cfg.Version; version != nil && version() < protocol.VersionOfServices {
		return fmt.Errorf("a service needs cluster version %d, which is not active here: see drover cluster upgrade",
			protocol.VersionOfServices)
	}
	return s.explain(s.shard.calls.Err())
}

func (s shardService) explain(err error) error {
	if err != nil && s.shard.calls.Err() != nil {
		return errHandoff
	}
	return err
}

// riders are the requests that one call of a service has run behind the present message.
type riders struct {
	calls   []call
	replies []keeper.Reply
}

// handleBatch is Handle for a request, which takes along those behind it.
func (k *keeping) handleBatch(in sharding.Incoming, with *riders) (out sharding.Outcome) {
	c := k.cell
	next, now := int(c.next.Load()), sharding.Instant(c.last.Load())
	var following []keeper.Following
	for i := next; i < len(c.taken.calls) && len(following) < k.MaxTurns()-1; i++ {
		x := &c.taken.calls[i]
		if x.mode != protocol.Ask && x.mode != protocol.Tell || x.expired(now) {
			break
		}
		following = append(following, keeper.Following{Context: x, Payload: x.payload})
	}
	out, with.replies = k.keeper.(keeper.Batcher).HandleBatch(in, following, func(n int) bool {
		if !c.next.CompareAndSwap(int32(next), int32(next+n)) {
			return false // the shard was killed
		}
		with.calls = c.taken.calls[next : next+n]
		c.begin(with.calls)
		return true
	})
	return out
}

// begin counts messages that were claimed together.
func (c *cell) begin(calls []call) {
	bytes := 0
	for i := range calls {
		bytes += calls[i].size()
		calls[i].observeWait(sharding.Instant(c.last.Load()))
		if t := calls[i].traced(); t != nil {
			c.waited(t.parent, t)
		}
	}
	c.shard.left(len(calls), bytes)
	if m := c.shard.rt.meter; m != nil && len(calls) > 0 {
		m.addHot(c, float64(len(calls)))
	}
}

// answer replies to the riders. err is why their record was not written, if it was not.
func (r *riders) answer(err error) {
	for i := range r.calls {
		x := &r.calls[i]
		switch {
		case err != nil:
			x.answer(nil, err)
		case r.replies == nil: // the entity has not returned
			x.answer(nil, errPanicked)
		case r.replies[i].Unbegun:
			x.answer(nil, refusal{r.replies[i].Err})
		default:
			x.answer(r.replies[i].Reply, r.replies[i].Err)
		}
		x.end()
	}
}
