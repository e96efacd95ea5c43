package entity

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// keeping is an entity that keeps its state, as the cell sees it. It reads what was kept before the first message,
// writes what each message has changed, and holds back what the entity says until that is durable. The entity goes on
// with its next message meanwhile.
type keeping struct {
	cell    *cell
	storage *shardlog.Log
	keeper  sharding.Keeper // nil: not read yet
	last    journal.Position
	indexed shardlog.Timers
	recent  []recentRow // see Row
	clock   clock
	units   func() // releases those of loads; nil: it holds none
	stuck   int32  // as reported to the storage
	errors  uint8  // of wakes, in a row
	turns   uint8  // the most in its next call of a service; 0: not known
	fresh   bool   // no command has run since it was loaded

	// mu guards the following. The small fields come first, to fill the word that those above have begun.
	releasing  bool
	handedOver bool
	mu         sync.Mutex
	started    map[uint64]started // what it has started and has not handled the end of
	ended      []*sharding.Ended  // of that; the cell is woken for them
	timer      *time.Timer
	held       []heldOutput       // see release.go
	flights    map[uint64]*flight // see handover.go
}

var _ sharding.Behavior = (*keeping)(nil)

// wake is the mode of a message that nobody has sent: the entity has something to do by itself.
const wake protocol.Mode = 255

// keeps has an entity handle a message that keeps state.
func (c *cell) keeps(x *call) (reply []byte, err error) {
	k, there := c.behavior.(*keeping)
	if !there {
		k = &keeping{cell: c, storage: c.shard.storage}
		c.behavior = k
	}
	returned := false
	defer func() {
		if k.endTurn(); !returned { // the cell drops k after a panic, and the next load must see its records
			k.Stop(x)
		}
	}()
	switch x.mode {
	case wake:
		k.wakeOrRetry(x)
	case protocol.Start:
		if err = k.load(x); err == nil {
			err = k.unreadable(x)
		}
	default:
		reply, err = k.Receive(x, x.payload)
	}
	returned = true
	return reply, err
}

// wakeOrRetry backs off if the store fails, from a second up to a minute.
func (k *keeping) wakeOrRetry(x *call) {
	k.cell.mu.Lock()
	k.cell.poked = false
	k.cell.mu.Unlock()
	failures := k.errors
	k.errors = 0
	err := k.woken(x)
	if err == nil {
		return
	}
	const what = "an entity cannot run its scheduled work; retrying"
	if ok, hidden := k.cell.shard.rt.warned.Pass(what); ok {
		k.cell.logger().Warn(what, "error", err, "repeated", hidden)
	}
	pause := min(retryDelay<<min(failures/2, 6), time.Minute)
	if k.errors = min(failures+1, math.MaxInt8); errors.Is(err, journal.ErrDamaged) {
		pause = time.Minute
	}
	k.again(pause)
}

// wake has an entity do what it wants to do by itself, in its turn. at is the time that the index has for it; 0: it is
// not called by the index.
func (s *shard) wake(id string, at int64) {
	if !s.rt.cfg.Room.Take(len(id), false) {
		time.AfterFunc(shardlog.WakePause, func() { s.wake(id, at) })
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killed.Load() || s.stopping || !s.serves(id) || !s.cell(id).poke(at) {
		s.rt.left(1, len(id)) // the index still says when it is due
	}
}

// nobody is the sender of a wake.
var nobody sharding.Member

// seen is up to where the log has to be durable before anything leaves that the entity says now.
func (c *cell) seen() journal.Position {
	if k, there := c.behavior.(*keeping); there {
		return k.last
	}
	return c.shard.storage.Latest() // it has lost what it had in memory
}

// refusal is why an entity could not take a message, which was surely not begun.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// Receive implements sharding.Behavior.
func (k *keeping) Receive(ctx sharding.Context, payload []byte) ([]byte, error) {
	x := ctx.(*call)
	k.cell.shard.logReads.begin(x)
	if k.keeper == nil && len(payload) > 0 && payload[0] == byte(keeper.FormatBulk) {
		defer k.leaveAfterBulk(x)
	}
	if err := k.load(x); err != nil {
		return nil, err
	}
	if k.fresh && !keeper.IsData(payload) && (len(payload) == 0 ||
		payload[0] != byte(keeper.FormatAdmin) && payload[0] != byte(keeper.FormatLog)) {
		// An alarm that became due while the entity was away comes before what is sent only now.
		if _, err := k.act(x, k.alarmsDue(), time.Second); err != nil {
			return nil, err
		}
		k.fresh = false
	}
	out, err := k.handle(x, sharding.Incoming{Payload: payload})
	if err != nil {
		return nil, err
	}
	if out.Unbegun {
		return nil, refusal{out.Err}
	}
	return out.Reply, out.Err
}

// handle has the entity handle what has come, and writes what that has changed.
func (k *keeping) handle(x *call, in sharding.Incoming) (out sharding.Outcome, err error) {
	k.resetClock(in.Payload)
	now, ahead := k.now()
	system, spans := k.system(x)
	in.Context, in.Now, in.System = x, now, system
	if in.Payload != nil && k.cell.shard.rt.cfg.Service != nil {
		with := &riders{}
		defer func() { with.answer(err) }()
		out = k.handleBatch(in, with)
	} else {
		out = k.keeper.Handle(in)
	}
	k.cell.warn(out.Failed)
	k.cell.reportUndelivered(out.Undelivered)
	at, open := k.keeper.Due()
	indexed := k.wants(at, open)
	id := k.cell.id
	rows := slices.Grow(indexed.Replace(id, k.indexed), len(out.Rows))
	for _, r := range out.Rows {
		rows = append(rows, journal.Row{Entity: id, Key: r.Key, Value: r.Value})
	}
	commits := spans.beginCommits(len(rows) > 0)
	if len(rows) > 0 {
		log, err := k.storage.Open(x)
		if err == nil {
			traced := commits.through(k.cell.shard.rt, log)
			if err = k.append(traced, rows); errors.Is(err, journal.ErrTooLarge) && k.History() > 0 {
				err = k.appendHistoryFirst(log, traced, rows)
			}
		}
		if err != nil {
			commits.end(err)
			if k.keeper = nil; open || !at.IsZero() { // it has changed in memory
				k.again(retryDelay)
			}
			return out, k.unwritten(err)
		}
		k.noteRecent(log, out.Rows)
	}
	if len(commits) > 0 {
		k.storage.AfterCommit(k.last, commits.end)
	}
	k.storage.ScheduleTimer(indexed.Due)
	if indexed.Expires != k.indexed.Expires {
		k.storage.ScheduleTimer(indexed.Expires)
	}
	k.indexed = indexed
	switch {
	case k.errors > 0: // the timer repeats the wake that has failed
	case indexed.Expires != 0 && indexed.Expires <= now.UnixNano() && out.Err == nil && len(rows) > 0:
		k.again(0) // an older release may have removed the row from the index
	case !at.IsZero() && (open || ahead || !at.After(now)):
		k.again(at.Sub(now))
	default:
		k.again(never)
	}
	k.reportStuck()
	if out.Reload {
		k.keeper = nil
	}
	k.hold(out)
	return out, nil
}

// append adds a record of the entity. If it is refused, the entity has still seen the one before: it is read anew, and
// its answers leave, once that one is durable.
func (k *keeping) append(log journal.Log, rows []journal.Row) error {
	at, err := k.storage.Append(log, rows)
	if err == nil {
		k.last = at
		k.storage.Subscribers.Notify(k.cell.id)
	}
	return err
}

// unwritten says why a change was not taken. The message counts as not begun: what it wanted to do is undone.
func (k *keeping) unwritten(err error) error {
	if errors.Is(err, journal.ErrTooLarge) {
		t := k.cell.shard.rt.cfg.Type
		return fmt.Errorf("%s/%s stays as it was: %w: do less with one message", t, k.cell.id, err)
	}
	return refusal{err}
}

// again has the entity called after a pause, for what the index does not have: what it tries again, and all that it
// wants to do while it waits for something. Clocks may be set meanwhile, so no pause is longer than a minute.
func (k *keeping) again(pause time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.timer != nil {
		k.timer.Stop()
	}
	if pause != never {
		k.timer = time.AfterFunc(min(max(pause, 0), time.Minute), func() { k.cell.shard.wake(k.cell.id, 0) })
	}
}

const never time.Duration = math.MaxInt64

// waits says that the entity is to hear the end of something. It stays in memory for that: made anew it would know of
// no end, and start the same again. It also stays until its Tells have left, so that later ones do not overtake them.
func (k *keeping) waits() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.started) > 0 || len(k.held) > 0 || k.releasing
}

// woken does what the entity does by itself: it takes the ends of what it had started, and does what is due.
func (k *keeping) woken(x *call) error {
	away := k.keeper == nil
	if err := k.load(x); err != nil {
		return err
	}
	at := int64(x.ask)
	if err := k.repairIndex(x, at); err != nil {
		return err
	}
	onlyExpires := away && at != 0 && at == k.indexed.Expires && k.indexed.Due != shardlog.AtOnce &&
		!k.cell.shard.rt.cfg.Habits.Remember
	if err := k.takeEnded(x); err != nil {
		return err
	}
	if out, err := k.handle(x, sharding.Incoming{}); err != nil {
		return err
	} else if out.Err != nil {
		k.cell.warn(&sharding.Failure{What: "all work of an entity", Err: out.Err, Again: time.Minute})
		k.again(time.Minute)
	}
	more, err := k.act(x, k.overdue, slowBatch)
	if more {
		k.cell.shard.wake(k.cell.id, 0)
	} else if err == nil && onlyExpires && k.indexed.Expires == 0 && !k.waits() {
		x.StopSelf() // nobody has asked for it
	}
	return err
}

// takeEnded hands the entity the ends of what it had started. Those that cannot be written stay, so that a store
// that fails does not repeat effects.
func (k *keeping) takeEnded(x *call) (err error) {
	k.mu.Lock()
	ended := k.ended
	k.ended = nil
	k.mu.Unlock()
	for i, e := range ended {
		k.forget(e.Number) // handling the end may start the next attempt
		if err = k.load(x); err == nil {
			_, err = k.handle(x, sharding.Incoming{Ended: e})
		}
		if err != nil {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.ended = append(ended[i:], k.ended...)
			k.claim(e.Number)
			return err
		}
	}
	return k.load(x)
}

// act has the entity work while something is due. more says that something is left after a batch or the time limit.
func (k *keeping) act(x *call, due func() bool, limit time.Duration) (more bool, err error) {
	for n, began := 0, time.Now(); ; n++ {
		if err := k.load(x); err != nil {
			return false, err
		}
		if more = due(); !more || n == batch || time.Since(began) > limit {
			return more, nil
		}
		if _, err := k.handle(x, sharding.Incoming{}); err != nil {
			return false, err
		}
	}
}

// overdue says that the entity wants to do something now.
func (k *keeping) overdue() bool {
	now, _ := k.now()
	at, _ := k.keeper.Due()
	return !at.IsZero() && !at.After(now)
}

// alarmsDue returns a test for the alarms that are due now. Those that they set for later do not count.
func (k *keeping) alarmsDue() func() bool {
	now, _ := k.now()
	return func() bool {
		if e, ok := k.keeper.(keeper.Keeper); ok {
			return e.AlarmDue(now)
		}
		return k.overdue()
	}
}

// EncodeLater implements sharding.Behavior: no entity that keeps state answers later.
func (k *keeping) EncodeLater([]byte, any) ([]byte, error) {
	return nil, errors.New("a durable entity cannot defer its reply")
}

// Stop implements sharding.Behavior. What the entity tries again goes on: it comes back into memory for that.
func (k *keeping) Stop(sharding.Context) { k.storage.Unload(k.cell.id, k.last) }

// patient is the system of an entity's turn: what leaves through it waits until all that the entity has seen is
// durable.
type patient struct {
	k     *keeping
	turn  *call
	units func() // see keeping.units
	asks  int    // that it waits for; the pool's lock guards it
}

// AskEntity implements sharding.System, as do the following.
func (p *patient) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	ctx, err := p.turn.asks(ctx, t, id)
	if err != nil {
		return nil, err
	}
	if p.units != nil { // the entity that is asked may need them
		p.units()
	}
	p.k.cell.shard.rt.group.BeginBlocking(&p.asks)
	defer p.k.cell.shard.rt.group.EndBlocking(&p.asks)
	if err := p.k.storage.Wait(ctx, p.k.last); err != nil {
		return nil, err
	}
	return p.k.cell.shard.rt.cfg.System.AskEntity(ctx, t, id, payload)
}

// TellEntity sends at once; a turn's own tells wait for its outcome.
func (p *patient) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	return p.k.cell.shard.rt.cfg.System.TellEntity(t, id, payload)
}

// StartEntity waits until the entity has started.
func (p *patient) StartEntity(ctx context.Context, t sharding.TypeName, id string) error {
	ctx, err := p.turn.asks(ctx, t, id)
	if err != nil {
		return err
	}
	p.k.cell.shard.rt.group.BeginBlocking(&p.asks)
	defer p.k.cell.shard.rt.group.EndBlocking(&p.asks)
	return p.k.cell.shard.rt.cfg.System.StartEntity(ctx, t, id)
}
