package entity

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// This file connects a cell to its durablehost.Host.

// wake is the mode of a message that nobody has sent: the entity has something to do by itself.
const wake protocol.Mode = 255

// nobody is the sender of a wake.
var nobody sharding.Member

// Wake has an entity do what it wants to do by itself, in its turn. at is the time that the index has for it; 0: it is
// not called by the index.
func (s *shard) Wake(id string, at int64) {
	if !s.rt.cfg.Room.Take(len(id), false) {
		time.AfterFunc(shardlog.WakePause, func() { s.Wake(id, at) })
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killed.Load() || s.stopping || !s.Serves(id) || !s.cell(id).poke(at) {
		s.rt.left(1, len(id)) // the index still says when it is due
	}
}

func (r *Runtime) hostConfig() durablehost.Config {
	c := &r.cfg
	return durablehost.Config{
		Name: c.Type, NewKeeper: c.Kind.NewKeeper, System: c.System, Service: c.Service, Workers: r.group,
		History: c.Habits.History, Remember: c.Habits.Remember,
		Now: c.Now, Wall: c.Wall, AwaitClock: c.AwaitClock, Held: c.Held, LostAt: c.LostAt,
		Logger: c.Logger, Warnings: &r.warned, Tracer: c.Tracer, Panicked: c.Panicked, SendRefused: c.SendRefused,
	}
}

// warnOfKind logs what the kind's types do not store.
func (r *Runtime) warnOfKind() {
	if k, ok := r.cfg.Kind.NewKeeper().(interface{ Warnings() []string }); ok {
		for _, text := range k.Warnings() {
			r.cfg.Logger.Warn(text, "type", r.cfg.Type)
		}
	}
}

// StopEffects sends no more effects to the type's service, for good, and returns how many are still running.
func (r *Runtime) StopEffects() (running int) { return r.hosts.StopEffects() }

// StuckWork counts the alarms, Sends, effects and answers that keep failing, and the entities that have them.
func (r *Runtime) StuckWork() (work, entities int) { return r.hosts.StuckWork() }

// StuckEntities returns the first ids above after, in order, of the entities that have stuck work.
func (r *Runtime) StuckEntities(after string, limit int) []string {
	return r.hosts.StuckEntities(after, limit)
}

// divertLogRead reports whether a message is a read of a log that skips the mailbox, and then takes over its room.
func (s *shard) divertLogRead(d *protocol.Deliver, size int) bool {
	return durablehost.IsLogRead(d) && s.hosts != nil && s.logReads.Divert(s.hosts, d, func() { s.left(1, size) })
}

// hosted is a durable entity as the behavior of a cell.
type hosted struct{ host *durablehost.Host }

func (b hosted) Receive(ctx sharding.Context, payload []byte) ([]byte, error) {
	return b.host.Receive(ctx.(*call), payload)
}

func (hosted) EncodeLater([]byte, any) ([]byte, error) {
	return nil, errors.New("a durable entity cannot defer its reply")
}

func (b hosted) Stop(sharding.Context) { b.host.Stop() }

// host returns nil unless the cell has a durable entity. The caller is its worker, or it has none and c.mu is held.
func (c *cell) host() *durablehost.Host {
	b, _ := c.behavior.(hosted)
	return b.host
}

// receiveDurable passes a message to a durable entity.
func (c *cell) receiveDurable(x *call) (reply []byte, err error) {
	h := c.host()
	if h == nil {
		h = durablehost.New(c.shard.hosts, hostMailbox{c})
		c.behavior = hosted{h}
	}
	returned := false
	defer func() {
		if !returned { // the cell drops the host after a panic
			h.Stop()
		}
	}()
	switch x.mode {
	case wake:
		c.mu.Lock()
		c.poked = false
		c.mu.Unlock()
		h.Wake(x, int64(x.ask))
	case protocol.Start:
		err = h.Start(x)
	default:
		c.shard.logReads.Begin(c.id, x.sender, x.ask, x.payload)
		reply, err = c.behavior.Receive(x, x.payload)
	}
	returned = true
	return reply, err
}

// afterCommit calls release once all that the entity has seen is committed, or its log has failed.
func (c *cell) afterCommit(release func(lost error)) {
	if h := c.host(); h != nil {
		h.AfterCommit(release)
		return
	}
	log := c.shard.storage
	log.AfterCommit(log.Latest(), release) // the position was lost with the host
}

// Waiting implements durablehost.Message, as do the following.
func (x *call) Waiting() protocol.Chain {
	if x.rare == nil {
		return ""
	}
	return x.rare.waiting
}

func (x *call) Trace() *durablehost.Trace {
	if t := x.traced(); t != nil {
		return &t.Trace
	}
	return nil
}

func (x *call) TimeLeft(now sharding.Instant) (time.Duration, bool) {
	return x.deadline.Sub(admission.MillisOf(now)), x.deadline != 0 && IsCaller(x.payload)
}

// hostMailbox implements durablehost.Mailbox.
type hostMailbox struct{ cell *cell }

func (m hostMailbox) ID() string                          { return m.cell.id }
func (m hostMailbox) Wake()                               { m.cell.shard.Wake(m.cell.id, 0) }
func (m hostMailbox) BeginLoad() (loaded, release func()) { return m.cell.beginLoad() }

func (m hostMailbox) Timeout() time.Duration { return m.cell.shard.rt.timeoutOf(m.cell.taken) }

func (m hostMailbox) Grant() (turns int, background bool) {
	return int(m.cell.taken.turns), m.cell.taken.class == admission.Background
}

func (m hostMailbox) Following(limit int) (following []keeper.Following, _ durablehost.Batch) {
	c := m.cell
	next, now := int(c.next.Load()), sharding.Instant(c.last.Load())
	for i := next; i < len(c.taken.calls) && len(following) < limit; i++ {
		x := &c.taken.calls[i]
		if x.mode != protocol.Ask && x.mode != protocol.Tell || x.expired(now) || x.withdrawn() {
			break
		}
		following = append(following, keeper.Following{Context: x, Payload: x.payload})
	}
	return following, &batchedCalls{cell: c, first: next}
}

// batchedCalls implements durablehost.Batch.
type batchedCalls struct {
	cell    *cell
	first   int // in cell.taken
	claimed []call
}

func (b *batchedCalls) Claim(n int) bool {
	c := b.cell
	claimed := c.next.CompareAndSwap(int32(b.first), int32(b.first+n))
	if claimed {
		b.claimed = c.taken.calls[b.first : b.first+n]
		c.begin(b.claimed)
	}
	return claimed
}

func (b *batchedCalls) Reply(replies []keeper.Reply, err error) {
	for i := range b.claimed {
		x := &b.claimed[i]
		switch {
		case err != nil:
			x.answer(nil, err)
		case replies == nil: // the entity has not returned
			x.answer(nil, errPanicked)
		case replies[i].NotStarted:
			x.answer(nil, durablehost.NotStarted(replies[i].Err))
		default:
			x.answer(replies[i].Reply, replies[i].Err)
		}
		x.end()
	}
}

// begin counts messages that were claimed together.
func (c *cell) begin(calls []call) {
	bytes := 0
	for i := range calls {
		bytes += calls[i].size()
		calls[i].observeWait(sharding.Instant(c.last.Load()))
		if t := calls[i].traced(); t != nil {
			c.waited(t)
		}
	}
	c.shard.left(len(calls), bytes)
	if m := c.shard.rt.meter; m != nil && len(calls) > 0 {
		m.addHot(c, float64(len(calls)))
	}
}
