package durablehost

import (
	"errors"
	"math"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// This file runs the turns that no message has caused: results of Sends and effects, alarms, retries and expiry.

const (
	// retryDelay is the first delay after an error of the store.
	retryDelay = time.Second
	// maxDueTurns and slowBatch bound for how long due work keeps messages waiting.
	maxDueTurns = 64
	slowBatch   = 50 * time.Millisecond

	never time.Duration = math.MaxInt64
)

// Wake runs the entity's due work. at is the time in the row of the index that has woken it, or 0. If the store fails,
// it retries with a backoff from a second up to a minute.
func (h *Host) Wake(m Message, at int64) {
	defer h.endTurn()
	failures := h.wakeFailures
	h.wakeFailures = 0
	err := h.runDueWork(m, at)
	if err == nil {
		return
	}
	h.warn("an entity cannot run its scheduled work; retrying", "", "error", err)
	h.wakeFailures = min(failures+1, math.MaxInt8)
	delay := min(retryDelay<<min(failures/2, 6), time.Minute)
	if errors.Is(err, journal.ErrDamaged) {
		delay = time.Minute
	}
	h.scheduleWake(delay)
}

func (h *Host) runDueWork(m Message, at int64) error {
	wasLoaded := h.keeper != nil
	if err := h.load(m); err != nil {
		return err
	}
	if err := h.repairIndex(m, at); err != nil {
		return err
	}
	onlyExpires := !wasLoaded && at != 0 && at == h.timers.Expires && h.timers.Due != shardlog.AtOnce &&
		!h.shard.Type.Remember
	if err := h.handleResults(m); err != nil {
		return err
	}
	out, err := h.runTurn(m, sharding.Incoming{})
	if err != nil {
		return err
	}
	if out.Err != nil {
		h.reportFailures(&sharding.Failure{What: "all work of an entity", Err: out.Err, Again: time.Minute}, nil)
		h.scheduleWake(time.Minute)
	}
	more, err := h.runWhile(m, h.overdue, slowBatch)
	if more {
		h.mailbox.Wake()
	} else if err == nil && onlyExpires && h.timers.Expires == 0 && !h.Busy() {
		m.StopSelf() // no message has needed it
	}
	return err
}

// handleResults runs a turn for each Send or effect that has completed. Results that cannot be written are kept, so
// that a failing store does not repeat effects.
func (h *Host) handleResults(m Message) error {
	results := h.outbox.takeResults()
	for i, r := range results {
		h.outbox.forget(r.Number) // the turn may start the next attempt
		err := h.load(m)
		if err == nil {
			_, err = h.runTurn(m, sharding.Incoming{Ended: r})
		}
		if err != nil {
			h.outbox.restoreResults(results[i:])
			return err
		}
	}
	return h.load(m)
}

// runMissedAlarms runs the alarms that are due now, but not those that they set for later.
func (h *Host) runMissedAlarms(m Message) error {
	now, _ := h.clock.now(h.shard.Type)
	_, err := h.runWhile(m, func() bool { return h.keeper.AlarmDue(now) }, time.Second)
	return err
}

// runWhile runs turns while something is due. more reports that it has stopped at maxDueTurns or the time limit.
func (h *Host) runWhile(m Message, due func() bool, limit time.Duration) (more bool, err error) {
	for n, began := 0, time.Now(); ; n++ {
		if err := h.load(m); err != nil {
			return false, err
		}
		more = !h.shard.Type.isHeld() && due()
		if !more || n == maxDueTurns || time.Since(began) > limit {
			return more, nil
		}
		if _, err := h.runTurn(m, sharding.Incoming{}); err != nil {
			return false, err
		}
	}
}

// overdue reports whether the entity has work that is due now.
func (h *Host) overdue() bool {
	now, _ := h.clock.now(h.shard.Type)
	at, _ := h.keeper.Due()
	return !at.IsZero() && !at.After(now)
}

// timersFor returns the entity's times for the index, from the results of Keeper.Due.
func (h *Host) timersFor(due time.Time, inProgress bool) shardlog.Timers {
	t := shardlog.Timers{Expires: h.keeper.Expires()}
	switch {
	case inProgress:
		t.Due = shardlog.AtOnce
	case !due.IsZero():
		t.Due = due.UnixNano()
	}
	return t
}

// setTimers follows the record that has written these times to the index.
func (h *Host) setTimers(t shardlog.Timers) {
	h.shard.Log.ScheduleTimer(t.Due)
	if t.Expires != h.timers.Expires {
		h.shard.Log.ScheduleTimer(t.Expires)
	}
	h.timers = t
}

// repairIndex replaces the row that has woken the entity, if it is out of date. An entity that cannot be read keeps
// its rows, for a release that can.
func (h *Host) repairIndex(m Message, at int64) error {
	if at == 0 || h.timers.Has(at) || h.keeper.Unreadable() != nil {
		return nil
	}
	log, err := h.shard.Log.Open(m)
	if err != nil {
		return err
	}
	return h.append(log, h.timers.Replace(h.mailbox.ID(), shardlog.Timers{Due: at}))
}

// scheduleWake replaces the host's timer. That covers what the index does not: retries, and all due work while a Send
// or an effect is in progress. The time of day may jump meanwhile, so no delay is longer than a minute.
func (h *Host) scheduleWake(delay time.Duration) {
	if h.timer != nil {
		h.timer.Stop()
	}
	if h.shard.Type.isHeld() && (h.keeper == nil || !h.keeper.HasTask()) { // an alarm may stay due
		delay = max(delay, shardlog.HoldPoll)
	}
	if delay != never {
		h.timer = time.AfterFunc(min(max(delay, 0), time.Minute), func() { h.mailbox.Wake() })
	}
}

// ClockTolerance is the largest jump of the time of day that is ignored.
const ClockTolerance = 500 * time.Millisecond

// clock is the time of one entity, which never goes back. If the machine's clock is set back, it advances from its last
// reading until the machine's has caught up. If it stood still instead, retries could wait for hours.
type clock struct {
	last int64         // the latest reading, in ns since 1970
	at   time.Duration // the monotonic time of that reading, since Type.began
}

// now returns the entity's time, and whether it is ahead of the machine's.
func (c *clock) now(t *Type) (now time.Time, ahead bool) {
	wall, monotonic := t.Wall().Round(0), time.Since(t.began)
	if c.last != 0 {
		now = time.Unix(0, c.last).Add(monotonic - c.at).In(wall.Location())
	}
	ahead = now.Sub(wall) > ClockTolerance
	if now.Before(wall) {
		now = wall
	}
	*c = clock{now.UnixNano(), monotonic}
	return now, ahead
}
