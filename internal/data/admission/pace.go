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

// Turns returns how many of an entity's messages may share its call of the service, up to most. left is the time that
// the first has left. keepsUp reports that there is no evidence for refusing the entity's messages.
func (f *Flow[T]) Turns(p *Pace, messages, most int, left time.Duration) (turns int, keepsUp bool) {
	l, r := f.Service, &f.Service.round
	single := cmp.Or(float64(p.single), l.recent, negligible)
	perTurn := cmp.Or(float64(p.perTurn), single)
	timeout := cmp.Or(l.last.timeout, seconds(left))
	wait := float64(messages) * perTurn / timeout // in timeouts
	contends := l.last.shared && (l.saturated || wait > 0.5)

	target := min(headroom*single, 0.9*l.callTimeout)
	switch {
	case p.linear && contends:
		target = 0
	case p.linear || l.saturated:
		target = min(target, max(0.45*timeout, 1.2*single))
	case timeout < 16*single: // there is no time for small steps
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
	r.waiting.contended = r.waiting.contended || contends && (p.linear || costly && l.saturated)
	r.late = r.late || p.batched && wait > 1 && seconds(left) < float64(turns)*perTurn
	return turns, !l.saturated || wait < 0.4
}

// share returns the most units that one entity may take while so many others wait.
func (l *Limit) share(waiting int) int {
	scarce := l.saturated || l.last.contended
	queued := l.last.binding && l.last.stay > 2*l.baseline && l.last.timeout > 16*l.baseline
	switch {
	case l.last.shared && (scarce || queued):
		return l.round.size / (max(2*l.floor, l.callers) + waiting)
	case scarce:
		return l.size
	}
	return l.ceiling
}

func (p *Pace) observe(c Call) {
	took, turns := float32(max(c.Took.Seconds(), 1e-6)), float32(c.Turns)
	expected := turns * p.perTurn
	if c.Turns > 1 && p.single > 0 {
		p.batched, p.linear = true, took > 0.75*turns*p.single && took < 1.5*expected
	}
	if took > 4*expected { // the cost has changed
		p.batched, p.linear = false, false
	}
	// What the further turns do not explain is a fixed cost.
	p.single = min(max(p.single, took-(turns-1)*p.perTurn), took)
	p.perTurn, p.calls = took/turns, p.calls+1
}
