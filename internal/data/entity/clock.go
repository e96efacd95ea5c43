package entity

import (
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
)

// Alarms come by the time of day, and a machine's clock may be set: forward, back, by hours. Timers run on all the
// same, and do not know. So the runtime looks several times a second whether the clock was set, and then winds the
// timers of all shards anew.
//
// An entity's own clock never goes back. While the entity is in memory it does not stand still either: it goes on from
// where it was, until the machine's clock has come up to it. Else whatever the entity tries again after a pause would
// wait for hours.

// clock is that of an entity. Only the worker that runs the entity touches it.
type clock struct {
	told int64         // the latest time that the entity was told, in ns since 1970
	at   time.Duration // when that was, on the clock of timers, since the runtime began
}

// now is the entity's time. ahead says that the machine's clock is behind it.
func (k *keeping) now() (now time.Time, ahead bool) {
	rt := k.cell.shard.rt
	wall, steady := rt.cfg.Wall().Round(0), time.Since(rt.began)
	if c := &k.clock; c.told != 0 {
		now = time.Unix(0, c.told).Add(steady - c.at).In(wall.Location())
	}
	ahead = now.Sub(wall) > setBy
	if now.Before(wall) {
		now = wall
	}
	k.clock = clock{now.UnixNano(), steady}
	return now, ahead
}

// awaitClock keeps a node that has started with a wrong clock from running a turn on it.
func (k *keeping) awaitClock() {
	if await := k.cell.shard.rt.cfg.AwaitClock; await != nil {
		await()
	}
}

// resetClock lets an operator's request see the machine's time, even if the entity has been told a later one.
func (k *keeping) resetClock(payload []byte) {
	if keeper.ResetsClock(payload) {
		k.clock = clock{}
	}
}

// setBy is from which difference on a clock was set: less makes no alarm late that anybody would miss.
const setBy = 500 * time.Millisecond

// resetTimers sets the timers of all shards again, if the machine's clock was set since the last Sweep.
func (r *Runtime) resetTimers() {
	if !r.cfg.Kind.Keeps() {
		return
	}
	offset := r.cfg.Wall().Sub(r.began.Round(0)) - time.Since(r.began)
	if change := offset - r.offset; change.Abs() < setBy {
		return
	}
	r.offset = offset
	for _, s := range r.shards.all() {
		s.storage.ResetTimer()
	}
}
