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
	callers   int  // the units of held that callers' entities have as their first
	draining  bool // the round has work from before the limit existed, so it says nothing about the size
	fullCalls int  // the turns that fill all calls of a service
	itemUnits int  // that a waiting item is expected to take

	round   round
	last    sample        // of the previous round
	recent  float64       // the latency of the last few units
	silence time.Duration // for which the resource has held work and completed none
	silent  int           // the units inside when that began
}

const (
	// minOverdue is the least time after which a silent resource gets more work.
	minOverdue = 500 * time.Millisecond

	// Small records are cheap only in large group commits, so fewer of them would lower the capacity itself.
	storeFloor   = 256
	storeCeiling = 1 << 16

	storeMinTarget, serviceMinTarget = 0.25, 0.1

	// Each entity inside a service blocks a worker, so these stay well below the size of the pool.
	minServiceCeiling, maxServiceCeiling = 4096, 8192
)

// NewServiceLimit returns the limit for the turns of a service that takes so many concurrent calls, of up to callTurns
// turns each.
func NewServiceLimit(calls, callTurns int, timeout time.Duration) *Limit {
	ceiling := max(min(calls*callTurns, maxServiceCeiling), minServiceCeiling, calls)
	l := newLimit(calls, ceiling, serviceMinTarget, seconds(timeout))
	l.fullCalls = calls * callTurns
	return l
}

// NewStoreLimit returns the limit for uncommitted records.
func NewStoreLimit() *Limit {
	return newLimit(storeFloor, storeCeiling, storeMinTarget, never)
}

// NewWorkerLimit returns the limit for the workers of a type, of which so many are running. The pool adds a few
// workers before it notices that they compute, so the limit starts below their number.
func NewWorkerLimit(processors, running, most int) *Limit {
	l := newLimit(processors, most, negligible, never)
	l.size = max(running-8*processors, processors)
	l.draining = running > l.size
	l.Take(running)
	l.round.number, l.round.start, l.round.pending = 1, running, running
	return l
}

func newLimit(floor, ceiling int, minTarget, callTimeout float64) *Limit {
	return &Limit{
		law:       law{floor: floor, ceiling: ceiling, minTarget: minTarget, callTimeout: callTimeout, size: floor},
		itemUnits: 1,
	}
}

// Place is what one piece of work holds of a Limit. The zero value holds nothing.
type Place struct {
	units  int32
	load   int32  // the units that were inside, including these; 0: not known
	round  uint32 // in which it was taken
	caller bool
}

// Size returns the number of units that the limit admits.
func (l *Limit) Size() int { return l.size }

// Held returns the number of units whose places have not been released.
func (l *Limit) Held() int { return l.held }

// Saturated reports whether there is evidence for refusing requests.
func (l *Limit) Saturated() bool { return l.saturated }

// Stay returns how long work may take that is admitted now, including a wait for a free call.
func (l *Limit) Stay() time.Duration {
	return max(time.Duration(l.last.latency*float64(time.Second)), l.round.longest)
}

// Take takes a place, even beyond the size: the Queue has already admitted the work.
func (l *Limit) Take(units int) Place {
	l.held += units
	l.round.peak = max(l.round.peak, l.held)
	l.round.binding = l.round.binding || units > 1 && l.held >= l.size
	return Place{units: int32(units), load: int32(l.held), round: l.round.number}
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
func (l *Limit) Observe(p Place, took time.Duration) { l.observe(p, int(p.units), took, took, 0) }

func (l *Limit) observe(p Place, units int, took, stay, timeout time.Duration) {
	l.round.load = max(l.round.load, cmp.Or(int(p.load), l.held, 1))
	l.round.add(units, took, stay, timeout)
	l.recent += (stay.Seconds() - l.recent) * min(float64(units)/8, 1)
	l.silence = 0
}

// Call describes how the turns of an entity have fared in a service.
type Call struct {
	Turns                int
	Answered, Background bool
	// Took is the duration of the call itself. Stay includes the wait for a free call.
	Took, Stay time.Duration
	Timeout    time.Duration // that the entity's callers have left; 0: none
}

// EndCall records the call that has taken a place, and adapts the entity's pace.
func (l *Limit) EndCall(p Place, c Call, pace *Pace) {
	switch {
	case c.Answered && c.Background: // it may have waited behind work that hangs for ever
		c.Stay = min(c.Stay, 8*c.Took)
	case c.Answered:
	case c.Stay.Seconds() >= l.callTimeout && !c.Background:
		c.Took = c.Stay
		l.round.failed += float64(c.Turns)
	default: // a failure says nothing about the load
		return
	}
	l.observe(p, c.Turns, c.Took, c.Stay, cmp.Or(c.Timeout, assumedTimeout))
	pace.observe(c)
}

// admits reports whether waiting work may take a place. quiet is set if a tenant without a backlog waits. Then
// the limit admits more, up to and including that tenant's turn.
func (l *Limit) admits(quiet bool) bool {
	if l.held < l.size {
		return true
	}
	l.round.binding = true
	if !quiet || l.last.busy { // saturated processors would be even slower for everyone
		return false
	}
	most := l.size + l.size/4
	if l.last.stay < l.last.timeout/2 { // other nodes may have left this one a tiny share of the resource
		most = max(most, 16*l.floor)
	}
	l.round.overdrawn = true
	return l.held < most
}

// throttles reports whether the limit holds work back without evidence of saturation.
func (l *Limit) throttles() bool { return (l.round.binding || l.last.binding) && !l.saturated }

// tick advances the time, and reports whether the limit needs further ticks. waiting is the work that the limit may be
// holding back.
func (l *Limit) tick(elapsed time.Duration, waiting demand) (again bool) {
	r, overdue, silence := &l.round, max(minOverdue, 2*l.Stay()), l.silence
	r.age, l.silence = r.age+elapsed, l.silence+elapsed
	if l.held == 0 {
		l.silence = 0
	}
	if silence == 0 {
		l.silent = l.held
	}
	r.waiting.add(waiting)
	r.gap = max(r.gap, l.silence)
	if waiting.shortest.Seconds() > 2*max(l.unloaded, negligible) { // nothing could save a shorter one
		r.shortest = shorter(r.shortest, waiting.shortest)
	}
	backlog := l.held + waiting.items*l.itemUnits
	arrived := float64(backlog-l.last.backlog) + r.units
	l.demand.tick(arrived, r.age.Seconds(), l.itemUnits, l.last.binding && backlog > 0)
	// Calls that have timed out say nothing about the next burst.
	if l.last.failed && r.units == 0 && (backlog == 0 || !r.binding && l.silence > overdue) {
		l.estimate, l.last, l.behind, l.saturated, l.contended = estimate{}, sample{}, 0, false, false
	}
	switch {
	case backlog == 0 && r.units == 0 && !waiting.refusing:
		*r = round{number: r.number + 1}
		l.failures, l.behind, l.saturated, l.contended, l.last.binding = 0, 0, false, false, false
	// A round ends with a completion, because those of a large call come together.
	case r.units > 0 && r.age > 0 && silence == 0 && r.isComplete(overdue, l.saturated):
		l.endRound(backlog)
	}
	// More work would only take processor time from the resource, so this needs no trial.
	l.saturated = l.saturated || waiting.busy && r.binding && l.baseline > 0 && l.queued(l.recent)
	l.size = max(l.size, l.lowest())
	if l.held >= l.size && r.binding {
		l.grow(backlog, waiting, l.silence/overdue > silence/overdue)
	}
	return r.peak > 0 || r.units > 0 || l.saturated || l.contended || l.failures > 0
}

func (l *Limit) endRound(backlog int) {
	s := l.round.sample(backlog, &l.last)
	if l.callTimeout == never { // a store does not report when a commit begins
		s.inside -= min(s.gap, 2*l.baseline, s.inside/2)
	}
	if !l.draining {
		l.adapt(s)
	}
	l.last, l.draining = s, false
	if l.gathers() {
		l.size = min(l.size, l.fullCalls)
	}
	l.round = round{number: l.round.number + 1, size: l.size, start: l.held, pending: l.held, peak: l.held}
}

// grow raises the size within a round, for waiting work that would otherwise be late. If the work inside is overdue,
// it may hang, and must not block the resource.
func (l *Limit) grow(backlog int, waiting demand, overdue bool) {
	if waiting.items > 0 {
		r := &l.round
		now := sample{
			load: float64(r.load), latency: max(l.Stay(), l.silence).Seconds(), gap: max(l.last.gap, r.gap.Seconds()),
			quickest: cmp.Or(r.quickest.Seconds(), max(l.last.quickest, l.silence.Seconds()-2*l.last.latency)),
			timeout:  waiting.timeout().Seconds(), backlog: backlog, signals: r.waiting.signals,
		}
		own := max(l.unexplained(now.load, r.longest.Seconds()), l.unexplained(float64(l.silent), l.silence.Seconds()))
		l.size = max(l.size, l.needed(now, own))
	}
	if overdue && (!l.draining || l.silence > 4*minOverdue) {
		l.size = max(l.size, min(l.held+l.floor, l.ceiling))
	}
}
