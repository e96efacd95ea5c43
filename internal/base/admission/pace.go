package admission

import (
	"cmp"
	"time"
)

// Pace estimates what the calls of one entity cost, to bound its turns in a call. They run in sequence, so too many of
// them would miss their timeout, or delay the entities that share the service. But if a call has a fixed cost, such as
// that of a large state, fewer turns only lower the throughput. The zero value belongs to an entity without a call.
type Pace struct {
	single  float32 // the seconds that a call with one turn takes
	perTurn float32 // the seconds for each turn of the last call
	calls   uint8
	batched bool // a call has had several turns
	linear  bool // more turns in a call have failed to add throughput
}

// probeEvery is how often an entity that is held to one turn tries two.
const probeEvery = 16

// callHeadroom is the target duration of an entity's call, in calls with one turn.
const callHeadroom = 12

// Turns returns how many of an entity's messages may share its call of the service, up to most. left is the time that
// the first has left. keepsUp reports that there is no evidence for refusing the entity's messages.
func (f *Flow[T]) Turns(p *Pace, messages, most int, left time.Duration) (turns int, keepsUp bool) {
	l, r := f.Service, &f.Service.round
	single := cmp.Or(float64(p.single), l.recent, negligible)
	perTurn := cmp.Or(float64(p.perTurn), single)
	timeout := cmp.Or(l.last.timeout, seconds(left))
	wait := float64(messages) * perTurn / timeout // in timeouts
	contends := l.last.shared && l.saturated
	r.light = r.light || messages == 1

	target := min(callHeadroom*single, 0.9*l.callTimeout)
	switch {
	case p.linear && contends:
		target = 0
	case l.saturated, p.linear && l.held > 1:
		target = min(target, max(0.45*timeout, 1.2*single))
	case timeout < 32*single: // there is no time for small steps
		target = never
	}
	turns = int(min(max(target, negligible)/perTurn+0.5, float64(most)))
	costly := perTurn > single/40 // otherwise fewer turns would hardly shorten the call
	if costly {
		turns = min(turns, l.share(f.waiting))
	}
	turns = max(turns, 1)
	if (p.calls%probeEvery == 0 || !p.batched) && 2*perTurn < l.callTimeout {
		turns = min(max(turns, 2), most)
	}
	if turns >= messages {
		return turns, true
	}
	// The messages that stay behind are part of the limit's backlog.
	r.binding, r.mail = true, max(r.mail, messages-turns)
	r.waiting.skewed = r.waiting.skewed || contends && (p.linear || costly)
	r.late = r.late || p.batched && seconds(left) < min(float64(turns)*perTurn, timeout/2)
	return turns, !l.saturated || wait < 0.4
}

// share returns the most units that one entity may take while so many others wait.
func (l *Limit) share(waiting int) int {
	switch {
	case l.saturated && l.last.shared:
		return l.round.size / (max(2*l.floor, l.callers) + waiting)
	case l.saturated:
		return l.size
	// Several entities with a backlog could together fill the service beyond the timeouts of those without one.
	case l.held > l.callers && l.last.light && l.last.timeout > callHeadroom*l.unloaded:
		return max((l.size-l.held)/8, l.size/(1+l.callers+waiting))
	}
	return l.ceiling
}

func (p *Pace) observe(c Call) {
	took, turns := float32(max(c.Took.Seconds(), 1e-6)), float32(c.Turns)
	expected := turns * p.perTurn
	if c.Turns > 1 && p.single > 0 {
		p.batched, p.linear = true, took > 0.75*turns*p.single && (p.linear || took < 1.5*expected)
	}
	if took > 4*expected { // the cost has changed
		p.batched, p.linear = false, false
	}
	if !p.linear || c.Turns == 1 { // what the further turns do not explain is a fixed cost
		p.single = max(p.single, took-(turns-1)*p.perTurn)
	}
	p.single = min(p.single, took)
	p.perTurn, p.calls = took/turns, p.calls+1
}
