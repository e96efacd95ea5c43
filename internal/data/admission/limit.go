package admission

import (
	"cmp"
	"time"
)

// Limit bounds the units of work that are inside a resource. It measures the resource in rounds, and its law turns
// each round into the next size.
type Limit struct {
	law
	held      int
	callers   int // the units of held that callers' entities have as their first
	itemUnits int // that a waiting item is expected to take

	round   round
	recent  float64       // the latency of the last few units
	longest time.Duration // stay, in the previous round
	silence time.Duration // for which the resource has held work and completed none
}

const (
	// minOverdue is the least time after which a silent resource gets more work.
	minOverdue = 500 * time.Millisecond

	// Small records are cheap only in large group commits, so fewer of them would lower the capacity itself.
	storeFloor         = 256
	storeCeiling       = 1 << 16
	storeTargetLatency = 0.25

	// Each entity inside a service blocks a worker, so these stay well below the size of the pool.
	minServiceCeiling, maxServiceCeiling = 4096, 8192
)

// NewServiceLimit returns the limit for the turns of a service that takes so many concurrent calls, of up to callTurns
// turns each.
func NewServiceLimit(calls, callTurns int, timeout time.Duration) *Limit {
	ceiling := max(min(calls*callTurns, maxServiceCeiling), minServiceCeiling, calls)
	return &Limit{law: newLaw(calls, ceiling, seconds(timeout)/4, seconds(timeout)), itemUnits: 1}
}

// NewStoreLimit returns the limit for uncommitted records.
func NewStoreLimit() *Limit {
	return &Limit{law: newLaw(storeFloor, storeCeiling, storeTargetLatency, never), itemUnits: 1}
}

// NewWorkerLimit returns the limit for the workers of a type, of which so many are running.
func NewWorkerLimit(processors, running, most int) *Limit {
	l := &Limit{law: newLaw(processors, most, negligible, never), itemUnits: 1}
	l.size = max(running, processors)
	l.Take(running)
	return l
}

// Place is what one piece of work holds of a Limit. The zero value holds nothing.
type Place struct {
	units  int32
	round  uint32 // in which it was taken
	caller bool
}

// Size returns the number of units that the limit admits.
func (l *Limit) Size() int { return l.size }

// Held returns the number of units whose places have not been released.
func (l *Limit) Held() int { return l.held }

// Saturated reports whether more concurrency has failed to add throughput.
func (l *Limit) Saturated() bool { return l.saturated() }

// Stay returns how long work may take that is admitted now, including a wait for a free call.
func (l *Limit) Stay() time.Duration { return max(l.longest, l.round.longest) }

// Advice tells a service's batcher how to fill the call of some turns.
type Advice struct {
	// Unproven is set if many turns are admitted on the strength of quick calls. If they turn out to be expensive, the
	// limit learns that too late, so CallSizes has to keep their calls small.
	Unproven bool
	// CallTurns, unless it is 0, spreads the turns of a service with a queue evenly over its calls. One large call
	// beside small ones would take far longer than they do.
	CallTurns int
}

// Advice returns the advice for turns that begin now.
func (l *Limit) Advice() (a Advice) {
	a.Unproven = l.held > UnknownTurns && l.longest > 0 && l.longest.Seconds() < l.callTimeout/10
	if l.saturated() || l.last.binding && !l.last.drained && l.last.latency > 4*l.baseline {
		a.CallTurns = l.size/l.floor + 1
	}
	return a
}

// Take takes a place, even beyond the size: the Queue has already admitted the work.
func (l *Limit) Take(units int) Place {
	l.held += units
	l.round.peak = max(l.round.peak, l.held)
	l.round.binding = l.round.binding || units > 1 && l.held >= l.size
	return Place{units: int32(units), round: l.round.number}
}

// TakeRecord is Take for a store. The size of the record becomes the estimate for those of the waiting items.
func (l *Limit) TakeRecord(units int) Place {
	l.itemUnits = max(units, 1)
	return l.Take(units)
}

// Release gives a place back.
func (l *Limit) Release(p Place) {
	l.held -= int(p.units)
	if p.round != l.round.number {
		l.round.pending -= int(p.units)
	}
	if p.caller {
		l.callers -= int(p.units)
	}
}

// Worker stands for the place of any one worker.
var Worker = Place{units: 1}

// Observe records that the work of a place has succeeded after some time.
func (l *Limit) Observe(p Place, took time.Duration) { l.observe(int(p.units), took, took, 0) }

func (l *Limit) observe(units int, took, stay, timeout time.Duration) {
	latency := latencyOf(took, stay)
	l.round.add(units, latency, stay, timeout)
	l.recent += (latency - l.recent) * min(float64(units)/8, 1)
	l.silence = 0
}

// Call describes how the turns of an entity have fared in a service.
type Call struct {
	Turns                int
	Answered, Background bool
	// Took is the duration of the call itself. Stay includes the wait for a free call.
	Took, Stay time.Duration
	Timeout    time.Duration // that the entity's callers have; 0: none
}

// EndCall records a call, and adapts the entity's pace.
func (l *Limit) EndCall(c Call, pace *Pace) {
	switch {
	case c.Answered && c.Background: // it may have waited behind work that hangs for ever
		c.Stay = min(c.Stay, 8*c.Took)
	case c.Answered:
	case c.Stay.Seconds() >= l.callTimeout && !c.Background:
		c.Took = c.Stay
	default: // a failure says nothing about the load
		return
	}
	l.observe(c.Turns, c.Took, c.Stay, cmp.Or(c.Timeout, assumedTimeout))
	if pace.state != nil {
		pace.state.observe(c)
	}
}

// admits reports whether waiting work may take a place.
func (l *Limit) admits() bool {
	full := l.held >= l.size
	l.round.binding = l.round.binding || full
	return !full
}

// throttles reports whether the limit holds work back without evidence of saturation.
func (l *Limit) throttles() bool { return (l.round.binding || l.last.binding) && !l.saturated() }

// tick advances the time, and reports whether the limit needs further ticks. waiting is the work that the limit may be
// holding back.
func (l *Limit) tick(elapsed time.Duration, waiting demand) (again bool) {
	r, overdue, silence := &l.round, max(minOverdue, 2*l.Stay()), l.silence
	r.age, l.silence = r.age+elapsed, l.silence+elapsed
	if l.held == 0 {
		l.silence = 0
	}
	r.waiting.add(waiting)
	r.drained = r.drained || l.held < l.size && r.mail == 0
	if waiting.shortest.Seconds() > 2*max(l.lowest, negligible) { // nothing could save a shorter one
		r.shortest = shorter(r.shortest, waiting.shortest)
	}
	if waiting.busy && r.binding && l.recent > 1.5*l.lowest { // no experiment is needed
		l.evidence = max(l.evidence, enoughEvidence)
	}
	backlog := l.held + waiting.items*l.itemUnits
	switch {
	case backlog == 0 && r.units == 0:
		*r, l.evidence, l.last.binding = round{number: r.number + 1}, 0, false
	// A round ends with a completion, because those of a large call come together.
	case r.units > 0 && r.age > 0 && silence == 0 && r.isComplete(overdue, l.saturated()):
		l.adapt(r.sample(backlog))
		*r, l.longest = round{number: r.number + 1, start: l.held, pending: l.held, peak: l.held}, r.longest
	}
	if l.held >= l.size && r.binding {
		l.grow(backlog, waiting, l.silence/overdue > silence/overdue)
	}
	return r.peak > 0 || r.units > 0
}

// shrinkForProcessors lowers the size of a store that has slowed down while the node's processors are saturated. More
// records in flight would only delay leases and standbys. It does not once a lower size may have cost throughput.
func (l *Limit) shrinkForProcessors() {
	if l.recent > 1.5*l.lowest && !(l.last.binding && l.last.trend > flat) {
		l.size = min(l.size, max(int(l.best*max(l.usualLatency, 2*l.lowest)), l.floor))
	}
}

// grow raises the size within a round, for waiting work that would otherwise be late. If the work inside is overdue,
// it may hang, and must not block the resource.
func (l *Limit) grow(backlog int, waiting demand, overdue bool) {
	if waiting.items > 0 {
		now := l.soFar()
		now.backlog, now.timeout = backlog, waiting.timeout().Seconds()
		l.size = max(l.size, l.needed(now))
	}
	if overdue {
		l.size = max(l.size, min(l.held+l.floor, l.ceiling))
	}
}

// soFar describes the present round. Its stay is the longest, including that of work which is still inside.
func (l *Limit) soFar() sample {
	r := &l.round
	return sample{
		throughput: r.units / max(r.age, r.longest, time.Microsecond).Seconds(),
		latency:    l.recent, stay: max(l.Stay(), l.silence).Seconds(), shortest: r.shortest.Seconds(),
	}
}
