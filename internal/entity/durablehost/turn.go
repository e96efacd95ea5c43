package durablehost

import (
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// A turn is one run of an entity's handler: for a message, for the result of a Send or an effect, or for a timer.
//
//  1. Load. The entity's rows are read, unless it is in memory.
//  2. Handle. The handler changes the state in memory. It returns the changed rows and its outputs: a reply, tells,
//     and the Sends and effects to start.
//  3. Append. The rows, the entity's timers and the changes of indexes and feeds become one record of the shard's log.
//     The worker does not wait for the commit, so the next turn may see uncommitted state.
//  4. Wait for the commit. The outputs wait in the log's commit gate.
//  5. Release. The reply leaves, as do the other outputs, those in the order of their turns.
//
// # When a reply may leave
//
// No output leaves before Host.last, the entity's latest record, is committed. The log commits in order, so that covers
// all state that the turn has seen. It also holds for a turn that changes nothing, for an error that a handler returns,
// and for an ask from within a handler (system.go). The runtime checks the lease again as it sends the reply,
// and withholds it if that has expired: another node may own the shard by then.
//
// If the load or the append fails, the turn has had no effect, and the state in memory is dropped. Such an error is
// marked NotStarted, and leaves at once, unless a retry cannot help, as with damaged rows or too large a record.
//
// If the log fails after the append, the record may or may not survive. The reply is replaced by "outcome unknown", and
// the other outputs are dropped. The shard restarts from what is committed, which includes its pending Sends and
// effects, but not its tells.
//
// # During a handoff
//
// A turn that has begun runs to its end, and its outputs wait for the commit as usual. After a grace period of up to
// a second, the runtime forwards the messages that have not started to the next owner. A call of a service that is
// still open then is cancelled through Shard.Calls. Nothing has been appended for it, so it fails as NotStarted and is
// forwarded too. The mailboxes are emptied instead if there is no next owner, or while they have tells from a split.
//
// Each entity then gets Stop, which for a service follows DetachEffects. The runtime gives up the shard once the whole
// log is committed, so the next owner loads every turn that was acknowledged. That owner finds unfinished Sends and
// effects through the timer index and starts them again, except for the effects that were detached (detach.go).
//
// If the shard is killed instead, as after a forced handoff, its log is closed at once. Replies that wait for a commit
// become "outcome unknown", and a handler that is still running can no longer append.

// Receive runs the turn of a message. Unless the error is NotStarted, the result must go through AfterCommit.
func (h *Host) Receive(m Message, payload []byte) (reply []byte, err error) {
	defer h.endTurn()
	if h.keeper == nil && keeper.HasFormat(payload, keeper.FormatBulk) { // an operator's command for many entities
		defer h.passivateAfterBulk(m)
	}
	if err := h.load(m); err != nil {
		return nil, err
	}
	if h.justLoaded && isCommand(payload) {
		// Alarms that became due while the entity was not in memory precede the message.
		if err := h.runMissedAlarms(m); err != nil {
			return nil, err
		}
		h.justLoaded = false
	}
	out, err := h.runTurn(m, sharding.Incoming{Payload: payload})
	if err != nil {
		return nil, err
	}
	if out.Unbegun {
		return nil, NotStarted(out.Err)
	}
	return out.Reply, out.Err
}

// Start loads the entity without running a turn.
func (h *Host) Start(m Message) error {
	defer h.endTurn()
	if err := h.load(m); err != nil {
		return err
	}
	if err := h.keeper.Unreadable(); err != nil {
		return fmt.Errorf("the state of %s/%s exists but cannot be read: %w", m.Type(), m.ID(), err)
	}
	return nil
}

// load is step 1. The read waits for the entity's uncommitted records; see keeperHost.Rows.
func (h *Host) load(m Message) (err error) {
	if h.keeper != nil {
		return nil
	}
	t := h.shard.Type
	if t.AwaitClock != nil {
		t.AwaitClock() // a node that has started with a wrong clock must not run a turn on it
	}
	span := beginLoadSpan(h, m)
	defer func() { span.End(err) }()
	h.endTurn()
	var loaded func()
	loaded, h.release = h.mailbox.BeginLoad()
	defer loaded()

	k := t.NewKeeper().(keeper.Keeper)
	if err := k.Load(m, keeperHost{h}); err != nil {
		return err
	}
	if err := h.shard.Projections.Load(h.shard.Context); err != nil {
		return NotStarted(err)
	}
	h.keeper, h.justLoaded, h.unapplied = k, true, nil
	h.timers = h.timersFor(k.Due())
	h.stuck = int32(t.stuck.get(h.shard, h.mailbox.ID()))
	return nil
}

// runTurn takes a loaded entity through steps 2 and 3, and submits its outputs other than the reply to step 4.
func (h *Host) runTurn(m Message, in sharding.Incoming) (out sharding.Outcome, err error) {
	if keeper.ResetsClock(in.Payload) {
		h.clock = clock{}
	}
	now, ahead := h.clock.now(h.shard.Type)
	system, spans := h.newSystem(m)
	in.Context, in.Now, in.System = m, now, system

	h.projected = h.shard.Projections.Begin(h.mailbox.ID())
	defer func() { h.projected.End(); h.projected = nil }()
	if in.Payload != nil && h.shard.Type.Service != nil {
		// One call of a service also runs the following requests, and they share its record.
		following, batch := h.mailbox.Following(keeperHost{h}.MaxTurns() - 1)
		var replies []keeper.Reply
		defer func() { batch.Reply(replies, err) }()
		out, replies = h.keeper.(keeper.Batcher).HandleBatch(in, following, batch.Claim)
	} else {
		out = h.keeper.Handle(in)
	}
	h.reportFailures(out.Failed, out.Undelivered)
	if out.Err == nil && isPurge(in.Payload) { // even without a change: the files may have what was deleted earlier
		out.Rows = append(out.Rows, sharding.Row{Key: journal.Erase("").Key})
	}

	due, inProgress := h.keeper.Due()
	timers := h.timersFor(due, inProgress)
	wrote, err := h.write(m, out.Rows, timers, spans)
	if err != nil {
		h.keeper = nil // its state has changed in memory only
		if inProgress || !due.IsZero() {
			h.scheduleWake(retryDelay)
		}
		return out, err
	}

	h.setTimers(timers)
	switch {
	case h.wakeFailures > 0: // the timer repeats the wake that has failed
	case timers.Expires != 0 && timers.Expires <= now.UnixNano() && out.Err == nil && wrote:
		h.scheduleWake(0) // an older release may have removed the row from the index
	case !due.IsZero() && (inProgress || ahead || !due.After(now)):
		h.scheduleWake(due.Sub(now))
	default:
		h.scheduleWake(never) // the index wakes it
	}
	h.reportStuck()
	if out.Reload {
		h.keeper = nil
	}
	h.hold(out.Tells, out.Start)
	return out, nil
}

// write is step 3. It appends the changed rows and timers as one record, and reports whether there were any.
func (h *Host) write(m Message, changed []sharding.Row, timers shardlog.Timers, spans *tracingSystem) (bool, error) {
	id := h.mailbox.ID()
	rows := slices.Grow(timers.Replace(id, h.timers), len(changed))
	for _, r := range changed {
		rows = append(rows, journal.Row{Entity: id, Key: r.Key, Value: r.Value})
	}
	commits := spans.beginCommits(len(rows) > 0)
	if len(rows) > 0 {
		log, err := h.shard.Log.Open(m)
		if err == nil {
			traces := commits.traces()
			err = h.projected.Append(log, rows, func(rows []journal.Row) error {
				err := h.append(log, rows, traces...)
				if errors.Is(err, journal.ErrTooLarge) && h.shard.Type.History > 0 {
					err = h.appendHistoryFirst(log, rows, traces)
				}
				return err
			})
		}
		if err != nil {
			commits.end(err)
			if errors.Is(err, journal.ErrTooLarge) {
				return false, fmt.Errorf("%s/%s stays as it was: %w: do less with one message", m.Type(), id, err)
			}
			return false, NotStarted(err)
		}
		h.recent.add(log, changed, h.last)
		h.noteUnapplied(log, changed)
	}
	if len(commits) > 0 {
		h.AfterCommit(commits.end)
	}
	return len(rows) > 0, nil
}

// append adds a record. If that fails, h.last stays at the previous one, for which loads and outputs still wait.
func (h *Host) append(log journal.Log, rows []journal.Row, traces ...string) error {
	at, err := h.shard.Log.Append(log, rows, traces...)
	if err != nil {
		return err
	}
	h.last = at
	h.shard.Log.Subscribers.Notify(h.mailbox.ID())
	return nil
}

// AfterCommit is step 4. It calls release once all that the entity has written so far is committed, or with an error
// if the log fails first. The runtime sends the reply from release.
func (h *Host) AfterCommit(release func(lost error)) { h.shard.Log.AfterCommit(h.last, release) }

// hold takes the other outputs through steps 4 and 5. The outbox keeps them in order, which the commit gate does not.
func (h *Host) hold(tells []sharding.Tell, starts []sharding.Start) {
	if len(tells)+len(starts) == 0 {
		return
	}
	at := h.last
	h.outbox.add(output{at: at, tells: tells, starts: starts})
	h.AfterCommit(func(lost error) {
		if lost == nil {
			h.outbox.release(at, h.send)
		}
	})
}

// send is step 5 for the tells, Sends and effects of one committed turn.
func (h *Host) send(o output) {
	for _, t := range o.tells {
		if err := h.shard.Type.tell(t); err != nil {
			h.logger().Warn("a message of an entity was not sent", "to", t.Type, "id", t.ID, "error", err)
		}
	}
	for _, s := range o.starts {
		go h.start(s)
	}
}

// endTurn releases the memory that was reserved for a load. From then on the entity can be evicted instead.
func (h *Host) endTurn() {
	if h.release != nil {
		h.release()
		h.release = nil
	}
}

// Stop must be called before a host is discarded, also after a panic, so that the next load of the entity waits for
// its uncommitted records. Its timer continues, and loads the entity again.
func (h *Host) Stop() { h.shard.Log.Unload(h.mailbox.ID(), h.last) }

// passivateAfterBulk passivates an entity that was loaded only for a bulk operation, unless it has work. Otherwise an
// import would fill the memory, and evict the entities that clients use.
func (h *Host) passivateAfterBulk(m Message) {
	if h.keeper != nil && h.timers.Due != shardlog.AtOnce && !h.shard.Type.Remember && !h.Busy() && !h.overdue() {
		m.StopSelf()
	}
}

// isCommand reports whether a message is for the entity's handlers, rather than an operation on its stored data.
func isCommand(payload []byte) bool {
	return !keeper.IsData(payload) && !keeper.HasFormat(payload, keeper.FormatAdmin) &&
		!keeper.HasFormat(payload, keeper.FormatLog)
}

// isPurge reports whether a message is a step of a purge, other than a dry run.
func isPurge(payload []byte) bool {
	if !keeper.IsData(payload) {
		return false
	}
	r, err := keeper.DecodeData[keeper.DataRequest](payload)
	return err == nil && r.Op == keeper.Purge && !r.DryRun
}
