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
func (o operator) resetClock(r keeper.Request, out *output) *keeper.ClockReset {
	ahead := o.meta.Now - o.now
	if ahead <= int64(minClockReset) {
		return nil
	}
	utc := func(ns int64) time.Time { return time.Unix(0, ns).UTC() }
	reset := &keeper.ClockReset{From: utc(o.meta.Now), To: utc(o.now)}
	names := slices.SortedFunc(maps.Keys(o.alarms), func(a, b string) int {
		return cmp.Or(cmp.Compare(o.alarms[a].When, o.alarms[b].When), cmp.Compare(a, b))
	})
	for _, name := range names {
		a := o.alarms[name]
		when := a.When
		switch {
		case a.Retry != nil: // it has fired and failed, so it stays due
			when = min(when, o.now)
		case r.Alarms == keeper.ShiftAlarms && when >= o.meta.Now && when != math.MaxInt64:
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
	if o.meta.Epoch != 0 {
		o.meta.Epoch++
	}
	o.meta.Now, o.meta.Keyed, o.meta.Expire = o.now, min(o.meta.Keyed, o.now), min(o.meta.Expire, o.now)
	if o.foldAt > o.now {
		o.foldAt = o.now
	}
	o.history.resetClock(o.present(), out)
	out.write(o.meta.row()) // it may be the only change
	return reset
}
