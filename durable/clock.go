package durable

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
)

// minClockReset is how far an entity's time must be ahead for a reset. The clocks of healthy nodes may differ by less.
const minClockReset = time.Minute

// resetClock sets the entity's time back to the host's. It returns nil if that is not ahead.
//
// Idempotency records and events keep their times, so none of them expires early.
func (e *entity) resetClock(r keeper.Request, out *output) *keeper.ClockReset {
	ahead := e.meta.Now - e.now
	if ahead <= int64(minClockReset) {
		return nil
	}
	utc := func(ns int64) time.Time { return time.Unix(0, ns).UTC() }
	reset := &keeper.ClockReset{From: utc(e.meta.Now), To: utc(e.now)}
	names := slices.SortedFunc(maps.Keys(e.alarms), func(a, b string) int {
		return cmp.Or(cmp.Compare(e.alarms[a].When, e.alarms[b].When), cmp.Compare(a, b))
	})
	for _, name := range names {
		a := e.alarms[name]
		when := a.When
		switch {
		case a.Retry != nil: // it has fired and failed, so it stays due
			when = min(when, e.now)
		case r.Alarms == keeper.ShiftAlarms && when >= e.meta.Now && when != math.MaxInt64:
			when -= ahead
		}
		if len(reset.Alarms) < keeper.MaxWork {
			reset.Alarms = append(reset.Alarms, keeper.ResetAlarm{Name: name, From: utc(a.When), To: utc(when)})
		}
		if when != a.When && !r.DryRun {
			a.When = when
			out.write(rowOf(alarmKey(name), a))
		}
	}
	if r.DryRun {
		return reset
	}
	// Receivers order Sends by epoch and then by time, so they would take later ones for duplicates.
	if e.meta.Epoch != 0 {
		e.meta.Epoch++
	}
	e.meta.Now, e.meta.Keyed, e.meta.Expire = e.now, min(e.meta.Keyed, e.now), min(e.meta.Expire, e.now)
	if e.foldAt > e.now {
		e.foldAt = e.now
	}
	e.history.resetClock(e.present(), out)
	out.write(e.meta.row()) // it may be the only change
	return reset
}
