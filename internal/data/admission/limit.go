package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Limit bounds the units of work that are inside a resource, and adapts that bound to the resource's latency.
//
// By Little's law, a resource that completes a load of n units in the time t meets a target latency with a load of
// n × target / t. That is the next size. It is exact for a saturated resource, and a lower bound for any other. A small
// constant is added, so that the nodes which share a resource converge to equal shares. In a service, callers overtake
// background work, so the load of a sample is only what has completed during its stay.
//
// The target is the baseline, which is the lowest latency seen, plus as much again or queueingDelay. The baseline rises
// when it can be measured anew: while the load is low, or when even the floor misses the target. In the latter case the
// cause may be the queueing of other nodes, and each would outbid the others. So the target then stays within
// maxBusyTarget, or just above the latency. A saturated limit with a higher target pauses now and then, so that all
// nodes see whether the latency falls.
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
	latency          time.Duration // in the last window
	growing          bool          // work has waited in that window, although the resource had room
	ramping          bool          // and the size has grown since the window before
	lastSize         float64
	window           window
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

	// A size is at most so many times the load that was seen, or the floor, because the next work may cost more.
	peakFactor  = 8
	floorFactor = 16

	storeFloor   = 32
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
	return Place{units: int32(units), load: int32(l.total), generation: l.generation, completed: l.completed, class: class}
}

// Release gives a place back.
func (l *Limit) Release(p Place) {
	if l.generation-p.generation < 2 {
		l.held[p.generation%2][p.class] -= int(p.units)
		l.total -= int(p.units)
	}
}

// Observe records that the work of a place has succeeded after a latency. Failures and timeouts must not be recorded.
// extra counts the units that the same work holds through another place.
func (l *Limit) Observe(now sharding.Instant, p Place, extra int, latency time.Duration) {
	w, units, load := &l.window, float64(int(p.units)+extra), float64(p.load)
	if l.completed += uint32(units); !l.isStore {
		load = min(load, float64(l.completed-p.completed))
	}
	if l.target == 0 {
		l.rebase(latency, w.blocked)
	}
	if w.units == 0 {
		w.began = now
	}
	w.units += units
	w.load += units * load
	w.latency += units * float64(min(latency, 4*max(l.target, l.latency))) // an outlier must not outweigh the others
	w.peak = max(w.peak, int(p.load))
	l.silence = 0
	if now.Sub(w.began) >= windowLength {
		l.endWindow()
	} else if l.hasRoom() && l.size < l.maxSize() {
		l.size = max(l.size, l.fit())
	}
}

// rebase adopts a baseline, which was measured while work was waiting if busy is set.
func (l *Limit) rebase(baseline time.Duration, busy bool) {
	l.baseline, l.target = baseline, min(baseline+max(queueingDelay, baseline), maxTarget)
	if busy {
		l.target = min(l.target, max(maxBusyTarget, time.Duration(busySlack*float64(baseline))))
	}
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

func (l *Limit) endWindow() {
	w := &l.window
	switch l.latency = time.Duration(w.latency / w.units); {
	case w.peak <= l.floor && !w.blocked:
		l.rebase(l.latency, false)
	case l.latency < l.baseline:
		before := l.target
		l.rebase(l.latency, w.blocked)
		l.target = min(l.target, before)
	case l.Size() == l.floor && float64(l.latency) > missedBy*float64(l.target):
		l.rebase(l.latency, true)
	}
	l.growing = w.blocked && l.hasRoom() && l.Size() < l.ceiling
	size := l.fit() + l.size - float64(l.Size()) // loads are whole numbers, so the fraction has to be carried over
	if l.latency <= l.target {
		size = max(size, l.size/2)
	}
	l.size = min(size, float64(l.ceiling))
	l.remeasure()
	l.ramping, l.lastSize = l.growing && l.size > 1.2*l.lastSize, l.size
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
	if l.total < l.Size() && l.probe >= 0 || class == Caller && !l.isStore && l.held[0][Caller]+l.held[1][Caller] < l.floor {
		return true
	}
	l.blocked, l.window.blocked = true, true
	return l.isStore && l.silence >= storeOutage
}

// turns returns how many turns an entity may take along while so many other entities wait.
func (l *Limit) turns(waiting int) int {
	return max(l.Size()/l.floor, (l.Size()-l.total)/(waiting+1), 1)
}

func (l *Limit) hold() time.Duration { return max(minHold, 2*l.latency, 2*l.baseline) }

// stalled reports whether work waits for a resource that has stopped completing any.
func (l *Limit) stalled() bool { return l.silence > l.hold() }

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
