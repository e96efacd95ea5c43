package admission

import (
	"cmp"
	"math"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Limit bounds the units of work that are inside a resource, and adapts that bound to the resource's latency.
//
// By Little's law, a resource that completes a load of n units in the time t meets a target latency with a load of
// n × target / t. That is the next size. It is exact for a saturated resource, and a lower bound for any other. A
// small constant is added, so that the nodes which share a resource converge to equal shares. In a service, callers
// overtake background work, so the load of a sample is only what has completed during its stay.
//
// The target is the baseline, which is the lowest latency seen, plus as much again or queueingDelay. The baseline rises
// when it can be measured anew: while the load is low, or when even the floor misses the target. In the latter case the
// cause may be the queueing of other nodes, and each would outbid the others. So the target then stays within
// maxBusyTarget, or just above the latency. A saturated limit with a higher target pauses now and then, so that all
// nodes see whether the latency falls.
//
// A service whose turns wait, for a database or another API, needs more than that. A call lasts as long as its slowest
// turn, and a turn may have to wait for a whole call, so batching alone multiplies the latency. Its target is therefore
// at least soloFactor times the latency of a turn that runs alone, and what a trial has found to pay. Both may include
// the queueing of other nodes, so this part of the target is bounded by half of the requests' timeout.
//
// A place expires if it is held for much longer than others are, so that work which hangs cannot block the resource.
type Limit struct {
	floor, ceiling int
	size           float64
	isStore        bool // see NewStoreLimit

	held       [2][classes]int // by the parity of the generation
	total      int
	generation uint32
	completed  uint32        // units; wraps around
	age        time.Duration // of the generation
	probe      time.Duration // for which it has been saturated with a high target; while below 0, it pauses
	blocked    bool          // work has waited for a place since the last tick
	silence    time.Duration // for which work has waited since the last sample

	baseline, target time.Duration // target is 0 before the first sample
	baseTarget       time.Duration // the part of the target that follows from the baseline
	solo, timeLeft   time.Duration // of a service: the mean latency of a turn that runs alone, and see Expect
	latency          time.Duration // in the last window
	growing          bool          // work has waited in that window, although the resource had room
	ramping          bool          // and the size has grown since the window before
	lastSize         float64
	window           window
	trial            trial
	missed           int // windows in a row in which a small, saturated limit has missed the target
}

// window sums up samples, weighted by their units.
type window struct {
	began                sharding.Instant
	units, load, latency float64
	peak                 int
	blocked              bool
}

const (
	queueingDelay = 50 * time.Millisecond
	maxTarget     = 2 * time.Second
	windowLength  = 100 * time.Millisecond
	// A place expires after one to two holds. Those of a service last longer, since one slow turn delays a whole call.
	minHold, minServiceHold = 100 * time.Millisecond, 500 * time.Millisecond

	maxBusyTarget = 375 * time.Millisecond
	// A target is missed by a latency that is missedBy times as long. busySlack is less, so that nobody is outbid.
	missedBy, busySlack = 1.15, 1.1
	// probeEvery is after how many targets such a limit pauses for half of one.
	probeEvery = 15

	soloFactor = 4
	// Half of maxTimeLeft leaves a margin to the default timeout of a call.
	maxTimeLeft = 6 * time.Second

	// A size is at most so many times the load that was seen, or the floor, because the next work may cost more.
	peakFactor  = 8
	floorFactor = 16

	// Small records are cheap only in large group commits, so fewer of them would lower the capacity itself.
	storeFloor   = 256
	storeCeiling = 1 << 16
	storeOutage  = 2 * time.Second
)

// NewServiceLimit returns the limit for the turns of a service that takes so many concurrent calls, of up to callTurns
// turns each.
func NewServiceLimit(calls, callTurns int) *Limit {
	return &Limit{floor: calls, size: float64(calls), ceiling: max(min(2*calls*callTurns, 4096), calls)}
}

// NewStoreLimit returns the limit for uncommitted records. It admits everything once nothing has committed for
// storeOutage, because the waiting entities may only want to read.
func NewStoreLimit() *Limit {
	return &Limit{floor: storeFloor, size: 4 * storeFloor, ceiling: storeCeiling, isStore: true}
}

// Place is what one piece of work holds of a Limit. The zero value holds nothing.
type Place struct {
	units, load           int32 // load includes units
	generation, completed uint32
	class                 Class
}

// Size returns the number of units that the limit admits.
func (l *Limit) Size() int { return int(l.size) }

// Held returns the number of units whose places have not been released and have not expired.
func (l *Limit) Held() int { return l.total }

// Take takes a place, even beyond the size: the Queue has already admitted the work.
func (l *Limit) Take(class Class, units int) Place {
	l.held[l.generation%2][class] += units
	l.total += units
	return Place{
		units: int32(units), load: int32(l.total), generation: l.generation, completed: l.completed, class: class,
	}
}

// Release gives a place back.
func (l *Limit) Release(p Place) {
	if l.generation-p.generation < 2 {
		l.held[p.generation%2][p.class] -= int(p.units)
		l.total -= int(p.units)
	}
}

// Expect records the timeout of a request that is handed to a service, or 0 if it has none.
func (l *Limit) Expect(left time.Duration) {
	if left == 0 || left > maxTimeLeft {
		left = maxTimeLeft
	}
	if l.timeLeft == 0 {
		l.timeLeft = left
	}
	l.timeLeft += (left - l.timeLeft) / 8
}

// Observe records that the work of a place has succeeded after a latency. Failures and timeouts must not be recorded.
// extra counts the units that the same work holds through another place.
func (l *Limit) Observe(now sharding.Instant, p Place, extra int, latency time.Duration) {
	w, units, load := &l.window, float64(int(p.units)+extra), float64(p.load)
	if l.completed += uint32(units); !l.isStore {
		load = min(load, float64(l.completed-p.completed))
	}
	if l.target == 0 {
		l.solo = latency
		l.rebase(latency, w.blocked)
		l.setTarget()
	}
	capped := min(latency, 4*max(l.target, l.latency)) // an outlier must not outweigh the others
	if load <= 1 && !w.blocked {
		l.solo += (capped - l.solo) / 8
	}
	if w.units == 0 {
		w.began = now
	}
	w.units += units
	w.load += units * load
	w.latency += units * float64(capped)
	w.peak = max(w.peak, int(p.load))
	l.silence = 0
	if elapsed := now.Sub(w.began); elapsed >= windowLength && (l.sampled() || elapsed >= l.target) {
		l.endWindow(now)
	} else if l.sampled() && l.hasRoom() && l.size < l.maxSize() {
		l.size = max(l.size, l.fit())
	}
}

// sampled reports whether the window's samples are enough to set the size. A service returns its small calls first, so
// their latency counts only once half of the mean load has completed.
func (l *Limit) sampled() bool { return l.isStore || 2*l.window.units >= l.window.load/l.window.units }

// rebase adopts a baseline, which was measured while work was waiting if busy is set.
func (l *Limit) rebase(baseline time.Duration, busy bool) {
	l.baseline, l.baseTarget = baseline, min(baseline+max(queueingDelay, baseline), maxTarget)
	if busy {
		most := min(time.Duration(busySlack*float64(baseline)), cmp.Or(l.affordable(), maxTarget))
		l.baseTarget = min(l.baseTarget, max(maxBusyTarget, most))
	}
}

func (l *Limit) setTarget() {
	l.target = max(l.baseTarget, min(max(soloFactor*l.solo, l.trial.target), l.affordable()))
}

// affordable returns about half of the requests' timeout, or 0 for a store. It is rounded down to a coarse step,
// because among nodes that share a service, the one with the highest target would get nearly all of it.
func (l *Limit) affordable() time.Duration {
	const step = 400 * time.Millisecond
	if half := l.timeLeft / 2; half < step {
		return half
	}
	return (l.timeLeft / 2).Truncate(step)
}

// expectedLatency returns a cautious estimate for the next turn of a saturated service, whose latency varies widely.
func (l *Limit) expectedLatency() time.Duration {
	return max(l.latency, min(2*max(l.latency, l.target), l.timeLeft/2))
}

// hasRoom reports whether the latency is nearer to the baseline than to the target.
func (l *Limit) hasRoom() bool { return l.latency < (l.baseline+l.target)/2 }

func (l *Limit) maxSize() float64 {
	return float64(min(max(peakFactor*l.window.peak, floorFactor*l.floor), l.ceiling))
}

// fit returns the size that would have met the target in the present window.
func (l *Limit) fit() float64 {
	floor := float64(l.floor)
	target := l.target
	if l.growing { // a target just above the baseline would take long to find the capacity
		target = max(target, l.baseline*3/2)
	}
	size := l.window.load*float64(target)/max(l.window.latency, 1) + floor/8
	return max(min(size, l.maxSize()), floor)
}

func (l *Limit) endWindow(now sharding.Instant) {
	w := &l.window
	switch l.latency = time.Duration(w.latency / w.units); {
	case w.peak <= l.floor && !w.blocked:
		l.rebase(l.latency, false)
	case l.latency < l.baseline:
		before := l.baseTarget
		l.rebase(l.latency, w.blocked)
		l.baseTarget = min(l.baseTarget, before)
	case l.Size() == l.floor && float64(l.latency) > missedBy*float64(l.target):
		l.rebase(l.latency, true)
	}
	if !l.isStore {
		l.trial.observe(now, w, l.target, l.latency)
	}
	if l.solo > 2*l.latency {
		l.solo = l.latency * 3 / 2
	}
	l.setTarget()
	l.growing = w.blocked && l.hasRoom() && l.Size() < l.ceiling
	size := l.fit() + l.size - float64(l.Size()) // loads are whole numbers, so the fraction has to be carried over
	if l.latency <= l.target {
		size = max(size, l.size/2)
	}
	l.size = min(size, float64(l.ceiling))
	l.remeasure()
	l.ramping, l.lastSize = l.growing && l.size > 1.2*l.lastSize && !l.trial.running || l.trial.gaining, l.size
	*w = window{}
}

// remeasure holds a small size at the floor for two windows once it keeps missing the target, and adopts the latency of
// the second. An outdated target that is missed only narrowly would otherwise hold the size just above the floor.
func (l *Limit) remeasure() {
	const after = 10 // windows
	switch l.missed++; {
	case l.missed == after+2:
		l.rebase(l.latency, true)
		l.missed = 0
	case l.missed >= after:
		l.size = float64(l.floor)
	case l.isStore || !l.window.blocked || l.latency <= l.target || l.Size() >= 4*l.floor:
		l.missed = 0
	}
}

// admits reports whether waiting work of a class may take a place. Callers always get the floor, so that background
// work cannot keep them out.
func (l *Limit) admits(class Class) bool {
	callers := l.held[0][Caller] + l.held[1][Caller]
	if l.total < l.Size() && l.probe >= 0 || class == Caller && !l.isStore && callers < l.floor {
		return true
	}
	l.blocked, l.window.blocked = true, true
	return l.isStore && l.silence >= storeOutage
}

// turns returns how many turns an entity may take along while so many other entities wait.
func (l *Limit) turns(waiting int) int {
	return max(l.Size()/l.floor, (l.Size()-l.total)/(waiting+1), 1)
}

// TurnsAfter returns the most turns that an entity should have in a call, after one with so many turns has taken so
// long. An entity whose turns are expensive would otherwise take far more time than the others.
func (l *Limit) TurnsAfter(turns int, took time.Duration) int {
	fit := float64(turns) * float64(l.baseTarget) / float64(max(took, time.Microsecond))
	if took > 2*queueingDelay*time.Duration(turns) { // one turn too many would be felt
		return max(int(fit), 1)
	}
	return max(int(math.Ceil(fit)), 1)
}

// overdue returns the time after which work has taken much longer than other work does.
func (l *Limit) overdue() time.Duration { return max(minHold, 2*l.latency, 2*l.baseline) }

// hold returns how long a place lasts at least. It covers the target, or work that is on time would no longer count.
func (l *Limit) hold() time.Duration { return max(l.overdue(), l.target) }

// stalled reports whether work waits for a resource that has stopped completing any.
func (l *Limit) stalled() bool { return l.silence > l.overdue() }

// settling reports whether the size is catching up with the resource, so that the rate of admissions says little.
func (l *Limit) settling() bool { return l.ramping || float64(l.total) > 1.5*l.size }

func (l *Limit) tick(elapsed time.Duration) {
	if l.probe < 0 || l.blocked && l.target > maxBusyTarget && !l.hasRoom() {
		if l.probe += elapsed; l.probe > probeEvery*l.target {
			l.probe = -l.target / 2
		}
	}
	if l.blocked {
		l.silence, l.blocked = l.silence+elapsed, false
	}
	if l.age += elapsed; l.age < l.hold() || !l.isStore && l.age < minServiceHold {
		return
	}
	l.generation, l.age = l.generation+1, 0
	expired := &l.held[l.generation%2]
	for class, units := range expired {
		l.total, expired[class] = l.total-units, 0
	}
}
