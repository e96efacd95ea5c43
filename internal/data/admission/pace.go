package admission

import (
	"math"
	"time"
)

// Pace bounds the turns of one entity in a call. They run in sequence, so too many of them would miss their timeout,
// or delay the entities that share the service. But if a call has a fixed cost, such as that of a large state, fewer
// turns only lower the throughput. So a Pace applies the law to the entity, with each call as a round.
//
// The zero value belongs to an entity whose messages have never had to wait for a further call.
type Pace struct{ state *pace }

type pace struct {
	law
	next           sample        // what is known about the call that is under way
	stay           float64       // of the last call, including the wait for a free one
	single         float64       // the latency of a call with one turn, or the lowest since
	longest        time.Duration // the longest timeout of recent calls
	calls, granted int
}

// probeEvery is how often an entity that is held to one turn tries two.
const probeEvery = 16

// Turns returns how many of an entity's messages may share its call of the service, up to most. timeout is the time
// that the first has left. keepsUp reports that the entity's speed says nothing about its capacity, because the call
// takes all messages, or a limit may have to grow.
func (f *Flow[T]) Turns(entity *Pace, messages, most int, timeout time.Duration) (turns int, keepsUp bool) {
	l, cheap := f.Service, 1
	if stay := l.Stay(); stay > 0 {
		cheap = min(max(int(negligible/stay.Seconds()), 1), most)
	}
	if entity.state == nil && messages <= cheap {
		return cheap, true
	}
	if entity.state == nil {
		entity.state = &pace{law: newLaw(1, most, l.usualLatency, l.callTimeout)}
		entity.state.size, entity.state.stay = min(2, most), l.Stay().Seconds()
	}
	p := entity.state
	needed := p.needed(sample{backlog: messages, stay: p.stay, timeout: seconds(timeout)})
	own := max(min(max(p.size, needed), p.fitsTimeout()), cheap)
	if (l.saturated() || p.saturated()) && l.round.peak > p.last.peak { // it is overloaded, and others use the service
		own = min(own, p.fitsOthers())
	}
	share := max(cheap, l.size/(l.floor+f.waiting), (l.size-l.held)/(f.waiting+1))
	now := l.soFar()
	now.timeout = seconds(max(timeout, p.longest))
	share = max(share, min(needed, l.maxStep(now)-l.held))
	turns = min(share, own)
	p.granted = turns
	late := float64(messages)/float64(turns)*p.stay > seconds(timeout)/2
	p.next = sample{backlog: messages, binding: turns < messages, refusing: late}

	// The messages that stay behind are part of the limit's backlog.
	r := &l.round
	r.waiting.refusing = r.waiting.refusing || late || p.saturated() && l.saturated()
	if turns < messages {
		r.waiting.add(Work{Timeout: max(timeout, p.longest), Waited: true}.demand(messages))
		r.mail += messages - turns
		r.binding = r.binding || share < own || l.saturated()
	}
	return turns, turns >= messages || !p.saturated() && !l.saturated()
}

// fitsTimeout returns the most turns that the service is sure to answer within the timeout of a call. It takes more
// than two turns to tell their cost from that of the call.
func (p *pace) fitsTimeout() int {
	if p.last.peak <= 2 {
		return math.MaxInt
	}
	return p.scaled(0.85 * p.callTimeout)
}

// fitsOthers returns the most turns that take less time than the call would take without them.
func (p *pace) fitsOthers() int {
	switch {
	case p.calls == 0:
		return math.MaxInt
	case p.calls%probeEvery == 0:
		return max(p.scaled(max(1.9*p.single, negligible)), 2)
	}
	return p.scaled(max(1.9*p.single, negligible))
}

// scaled returns the turns that would take so long, if they cost as much as those of the last call.
func (p *pace) scaled(latency float64) int {
	return max(int(min(float64(p.last.peak)*latency/p.last.latency, float64(p.ceiling))), 1)
}

func (p *pace) observe(c Call) {
	s := p.next
	s.binding = s.binding || c.Background && c.Turns >= p.granted // one message can have many Sends
	s.latency = max(c.Took.Seconds(), 1e-6)
	s.peak, s.stay, s.throughput = c.Turns, s.latency, float64(c.Turns)/s.latency
	s.timeout, s.shortest = c.Timeout.Seconds(), c.Timeout.Seconds()
	p.adapt(s)
	p.longest = max(c.Timeout, p.longest-p.longest/16)
	if c.Turns == 1 || p.calls == 0 || s.latency < p.single {
		p.single = s.latency
	}
	p.stay, p.calls = c.Stay.Seconds(), p.calls+1
}
