package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Limit bounds the units of work that are inside a resource, and adapts that bound to the resource's latency.
//
// The target latency is the baseline, which is the latency without queueing, plus queueingDelay. By Little's law, a
// resource that completes a load of n units in the time t meets the target with a load of n × target / t. That is the
// next size. It is exact for a saturated resource, and a lower bound for any other.
//
// The baseline is the lowest latency seen. It rises only while the load is at the floor, where little can be queueing.
//
// A place expires if it is held for much longer than others are, so that work which hangs cannot block the resource.
type Limit struct {
	floor, ceiling int
	size           int
	opens          bool // see NewStoreLimit

	held       [2][classes]int // by the parity of the generation
	total      int
	generation uint32
	age        time.Duration // of the generation
	blocked    bool          // work has waited for a place since the last tick
	silence    time.Duration // for which work has waited since the last sample

	measured          bool
	baseline, latency time.Duration
	window            window
	pinnedSince       sharding.Instant // since when work has waited with the size at the floor; 0: it does not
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
	minHold       = 100 * time.Millisecond // a place expires after one to two holds

	// Other nodes may keep a shared resource busy, and their queueing would then pass for its baseline. So while work
	// waits, the baseline rises above maxBusyBaseline only after the size has been at the floor for pinnedPatience.
	maxBusyBaseline = 250 * time.Millisecond
	pinnedPatience  = 10 * time.Second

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
	return &Limit{floor: calls, size: calls, ceiling: max(min(2*calls*callTurns, 4096), calls)}
}

// NewStoreLimit returns the limit for uncommitted records. It admits everything once nothing has committed for
// storeOutage, because the waiting entities may only want to read.
func NewStoreLimit() *Limit {
	return &Limit{floor: storeFloor, size: floorFactor * storeFloor, ceiling: storeCeiling, opens: true}
}

// Place is what one piece of work holds of a Limit. The zero value holds nothing.
type Place struct {
	units, load int32 // load includes units
	generation  uint32
	class       Class
}

// Size returns the number of units that the limit admits.
func (l *Limit) Size() int { return l.size }

// Held returns the number of units whose places have not been released and have not expired.
func (l *Limit) Held() int { return l.total }

// Take takes a place, even beyond the size: the Queue has already admitted the work.
func (l *Limit) Take(class Class, units int) Place {
	l.held[l.generation%2][class] += units
	l.total += units
	return Place{units: int32(units), load: int32(l.total), generation: l.generation, class: class}
}

// Release gives a place back.
func (l *Limit) Release(p Place) {
	if l.generation-p.generation < 2 {
		l.held[p.generation%2][p.class] -= int(p.units)
		l.total -= int(p.units)
	}
}

// Observe records that the work of a place has succeeded after a latency. Failures and timeouts must not be recorded.
func (l *Limit) Observe(now sharding.Instant, p Place, latency time.Duration) {
	w, units := &l.window, float64(max(p.units, 1))
	if !l.measured {
		l.measured, l.baseline = true, latency
	}
	if w.units == 0 {
		w.began = now
	}
	target := l.target()
	w.units += units
	w.load += units * float64(p.load)
	w.latency += units * float64(min(latency, 4*max(target, l.latency))) // an outlier must not outweigh the others
	w.peak = max(w.peak, int(p.load))
	l.silence = 0
	if now.Sub(w.began) >= windowLength {
		l.endWindow(now)
	} else if l.latency < target-queueingDelay/2 && l.size < l.maxSize() { // far from saturation: grow at once
		l.size = max(l.size, l.fit())
	}
}

func (l *Limit) target() time.Duration {
	return min(l.baseline+max(queueingDelay, l.baseline/2), maxTarget)
}

func (l *Limit) maxSize() int {
	return min(max(peakFactor*l.window.peak, floorFactor*l.floor), l.ceiling)
}

// fit returns the size that would have met the target in the present window.
func (l *Limit) fit() int {
	size := l.window.load * float64(l.target()) / max(l.window.latency, 1)
	return max(int(min(size+0.5, float64(l.maxSize()))), l.floor)
}

func (l *Limit) endWindow(now sharding.Instant) {
	w := &l.window
	l.latency = time.Duration(w.latency / w.units)
	if pinned := l.size == l.floor && w.blocked; !pinned {
		l.pinnedSince = 0
	} else if l.pinnedSince == 0 {
		l.pinnedSince = now
	}
	switch {
	case l.latency < l.baseline, w.peak <= l.floor && !w.blocked,
		l.pinnedSince != 0 && now.Sub(l.pinnedSince) >= pinnedPatience:
		l.baseline = l.latency
	case l.size == l.floor && l.latency > l.target():
		l.baseline = max(l.baseline, min(l.latency, maxBusyBaseline))
	}
	if l.latency > l.target() {
		l.size = min(l.size, l.fit())
	} else {
		l.size = max(l.size/2, l.fit())
	}
	*w = window{}
}

// admits reports whether waiting work of a class may take a place. Callers always get the floor, so that background
// work cannot keep them out.
func (l *Limit) admits(class Class) bool {
	if l.total < l.size || class == Caller && !l.opens && l.held[0][Caller]+l.held[1][Caller] < l.floor {
		return true
	}
	l.blocked, l.window.blocked = true, true
	return l.opens && l.silence >= storeOutage
}

// turns returns how many turns an entity may take along while so many other entities wait.
func (l *Limit) turns(waiting int) int {
	return max(l.size/l.floor, (l.size-l.total)/(waiting+1), 1)
}

func (l *Limit) hold() time.Duration { return max(minHold, 2*l.latency, 2*l.baseline) }

// stalled reports whether work waits for a resource that has stopped completing any.
func (l *Limit) stalled() bool { return l.silence > l.hold() }

func (l *Limit) tick(elapsed time.Duration) {
	if l.blocked {
		l.silence, l.blocked = l.silence+elapsed, false
	}
	if l.age += elapsed; l.age < l.hold() {
		return
	}
	l.generation, l.age = l.generation+1, 0
	expired := &l.held[l.generation%2]
	for class, units := range expired {
		l.total, expired[class] = l.total-units, 0
	}
}
