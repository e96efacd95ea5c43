package entity

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/entity/replycache"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// call is a message in a mailbox, and its context once it has begun. It has the size of a cache line: while the worker
// has one, whoever brings the next is not in its way.
type call struct {
	cell     *cell
	payload  []byte
	ask      uint64
	sender   *sharding.Member // shared, never changed
	rare     *rare            // nil: it has nothing of that
	deadline admission.Millis // until which it may begin; 0: no limit
	mode     protocol.Mode
	stopSelf bool
	over     bool  // nobody can be answered any more; of Stop: nobody ever could
	flags    uint8 // never changed
}

const (
	flagTraced    = 1 << iota // so that the methods of context.Context need not read rare, which Later may be setting
	flagInherited             // it was sent to the parent of its shard
)

func (x *call) inherited() bool { return x.flags&flagInherited != 0 }

// rare is what few calls need.
type rare struct {
	command protocol.Command
	result  *replycache.Entry // what a retry is answered; nil without a command
	later   *later            // nil: Receive answers
	waiting protocol.Chain    // for the answer
	traced  *traced           // nil: it has no trace
	arrived sharding.Instant  // 0 unless its wait is measured
}

// fill takes from a Deliver what its entity needs.
func (x *call) fill(c *cell, d *protocol.Deliver, sender *sharding.Member, now admission.Millis) {
	x.cell, x.payload, x.ask, x.sender, x.mode = c, d.Payload, d.Ask, sender, d.Mode
	if d.Shard != c.shard.id {
		x.flags = flagInherited
	}
	if timeLeft(d) > 0 {
		x.deadline = max(now+admission.Millis(d.Deadline), 1)
	}
	if d.Command != (protocol.Command{}) || d.Waiting != "" || d.Trace != "" {
		x.rare = &rare{command: d.Command, waiting: d.Waiting}
		if d.Trace != "" {
			x.rare.traced, x.flags = newTraced(c.shard.rt.cfg.Tracer, d.Trace), x.flags|flagTraced
		}
	}
}

func (x *call) result() *replycache.Entry {
	if x.rare == nil {
		return nil
	}
	return x.rare.result
}

func (x *call) later() *later {
	if x.rare == nil {
		return nil
	}
	return x.rare.later
}

func (x *call) size() int {
	size := len(x.cell.id) + len(x.payload)
	if x.rare != nil {
		size += len(x.rare.waiting) + len(x.rare.traced.sent())
	}
	return size
}

// deliver gives the message as it came, for whoever is told that nothing became of it.
func (x *call) deliver() *protocol.Deliver {
	s := x.cell.shard
	d := &protocol.Deliver{
		Type:    s.rt.cfg.Type,
		Shard:   s.id,
		Epoch:   s.epoch,
		Sender:  *x.sender,
		Mode:    x.mode,
		Ask:     x.ask,
		Entity:  x.cell.id,
		Payload: x.payload,
	}
	if x.deadline != 0 {
		d.Deadline = max(x.deadline.Sub(admission.MillisOf(s.rt.cfg.Now())).Milliseconds(), 1)
	}
	if x.rare != nil {
		d.Command, d.Waiting, d.Trace = x.rare.command, x.rare.waiting, x.rare.traced.sent()
	}
	return d
}

var _ sharding.Context = (*call)(nil)

// end lets go of the message, since others share its allocation; unless Later's function still needs it.
func (x *call) end() {
	if x.later() == nil {
		x.over = true
		x.payload = nil
	}
}

// ID implements sharding.Context, as do the following.
func (x *call) ID() string              { return x.cell.id }
func (x *call) Type() sharding.TypeName { return x.cell.shard.rt.cfg.Type }
func (x *call) Shard() sharding.ShardID { return x.cell.shard.id }
func (x *call) Epoch() sharding.Epoch   { return x.cell.shard.epoch }
func (x *call) StopSelf()               { x.stopSelf = true }
func (x *call) Logger() *slog.Logger    { return x.cell.logger() }
func (x *call) IsAsk() bool             { return x.mode != protocol.Tell && x.mode != wake }

func (x *call) Command() (sharding.Incarnation, uint64) {
	if x.rare == nil {
		return sharding.Incarnation{}, 0
	}
	return x.rare.command.Client, x.rare.command.Seq
}

// Done implements context.Context, as do the following: the context is that of the shard.
func (x *call) Done() <-chan struct{}       { return x.context().Done() }
func (x *call) Err() error                  { return x.context().Err() }
func (x *call) Deadline() (time.Time, bool) { return x.context().Deadline() }

func (x *call) Value(key any) any {
	if _, isLease := key.(*sharding.Lease); isLease {
		return Handle{x.cell}
	}
	return x.context().Value(key)
}

func (x *call) context() context.Context {
	if t := x.traced(); t != nil && t.context != nil {
		return t.context
	}
	return x.cell.shard.ctx
}

// later is what a call needs whose answer comes from Later's function.
type later struct {
	behavior sharding.Behavior

	mu       sync.Mutex
	left     bool // the worker has left the cell to Later's function
	called   bool // Later's function has been called
	answered bool // and has given its answer: the entity may go on
}
