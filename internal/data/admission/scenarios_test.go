package admission

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// These tests put the model into situations in which other adaptive limits are known to have failed.

func (t tally) failed() int { return t.refused + t.expired + t.late }

// vary calls change every period.
func (m *model) vary(period time.Duration, change func()) {
	change()
	m.at(m.now+period, func() { m.vary(period, change) })
}

func flows() map[string]func() *Flow[*job] {
	return map[string]func() *Flow[*job]{"service": service, "store": stored}
}

// A time of quick answers, as from a cache, leaves a baseline that the resource never reaches again.
func TestLowBaselineDoesNotPinTheLimit(t *testing.T) {
	for name, flow := range flows() {
		for _, delay := range []time.Duration{55 * ms, 100 * ms, 300 * ms} {
			t.Run(fmt.Sprint(name, delay), func(t *testing.T) {
				m, r := newModel(10), &resource{servers: 1, cost: ms / 5, delay: ms}
				s := m.source(m.node(r), flow(), Caller, 1000)
				m.run(5 * time.Second)
				r.delay = delay
				m.run(5 * time.Second)
				m.run(10 * time.Second)
				assert.Zero(t, s.failed(), "%+v", s.tally)
			})
		}
	}
}

// The store is far from its capacity, and only its latency varies.
func TestSlowCommitsAmongFastOnesAreNoOverload(t *testing.T) {
	mixes := map[float64]time.Duration{0.01: time.Second, 0.1: time.Second, 0.3: 200 * ms, 0.5: 100 * ms}
	for share, slow := range mixes {
		m, r := newModel(11), &resource{servers: 1, cost: ms / 10}
		m.vary(ms, func() {
			if r.delay = 2 * ms; m.random.Float64() < share {
				r.delay = slow
			}
		})
		s := m.source(m.node(r), stored(), Caller, 500)
		m.run(10 * time.Second)
		m.run(30 * time.Second)
		assert.Zero(t, s.failed(), "%v take %v: %+v", share, slow, s.tally)
	}
}

func TestLatencyDoesNotDriftUnderLastingOverload(t *testing.T) {
	for name, flow := range flows() {
		m := newModel(12)
		n := m.node(&resource{servers: 1, cost: 5 * ms, delay: 20 * ms})
		s := m.source(n, flow(), Caller, 400)
		m.run(5 * time.Minute)
		m.run(10 * time.Second)
		assert.Less(t, cmp.Or(s.flow.Service, n.store).latency, 400*ms, name)
		assert.Greater(t, s.inTime, 1800, name)
	}
}

func TestNodeTakesOverTheCapacityThatOthersLeave(t *testing.T) {
	m, r := newModel(13), &resource{servers: 1, cost: ms, delay: 20 * ms}
	for range 10 {
		m.source(m.node(r), service(), Caller, 200)
	}
	m.run(20 * time.Second)
	for _, s := range m.sources {
		s.rate = 0.001
	}
	s := m.sources[0]
	s.rate = 800
	m.run(3 * time.Second)
	m.run(5 * time.Second)
	assert.Zero(t, s.failed(), "%+v", s.tally)
}

// As during a garbage collection in the service, or a slow fsync.
func TestRepeatedPausesAreNoOverload(t *testing.T) {
	for name, flow := range flows() {
		for _, pause := range []time.Duration{100 * ms, 300 * ms, 700 * ms} {
			t.Run(fmt.Sprint(name, pause), func(t *testing.T) {
				m, r := newModel(14), &resource{servers: 1, cost: ms / 2, delay: ms}
				s := m.source(m.node(r), flow(), Caller, 600)
				m.run(2 * time.Second)
				m.vary(2*time.Second, func() { r.free[0] = max(r.free[0], m.now) + pause })
				m.run(30 * time.Second)
				assert.Zero(t, s.failed(), "%+v", s.tally)
			})
		}
	}
}

// A limit that has grown during a long time of light load must not let a flood in.
func TestFloodAfterLightLoad(t *testing.T) {
	for name, flow := range flows() {
		m := newModel(15)
		s := m.source(m.node(&resource{servers: 1, cost: 5 * ms}), flow(), Caller, 5)
		m.run(5 * time.Minute)
		s.rate = 2000
		m.run(5 * time.Second)
		assert.Greater(t, s.inTime, 550, "%s: %+v", name, s.tally)
		m.run(5 * time.Second)
		assert.Greater(t, s.inTime, 900, "%s: %+v", name, s.tally)
	}
}

func TestIdleTypeSavesUpNoCredit(t *testing.T) {
	m := newModel(16)
	n := m.node(&resource{servers: 1, cost: ms, delay: 3 * ms})
	first, light := m.source(n, stored(), Caller, 2000), m.source(n, stored(), Caller, 100)
	m.run(time.Minute)
	light.rate = 2000
	m.run(2 * time.Second)
	m.run(5 * time.Second)
	assert.InDelta(t, first.inTime, light.inTime, 500)
}

// Callers always get the floor of a service's limit, which must not keep background work out.
func TestBackgroundIsServedWhileTheLimitIsAtItsFloor(t *testing.T) {
	for _, cost := range []time.Duration{10 * ms, 50 * ms, 200 * ms} {
		t.Run(cost.String(), func(t *testing.T) {
			m, f, r := newModel(17), service(), &resource{servers: 1, cost: cost}
			n := m.node(r)
			callers, background := m.source(n, f, Caller, 3*r.capacity()), m.source(n, f, Background, r.capacity())
			callers.timeout, background.timeout = 10*time.Second, time.Hour
			m.run(20 * time.Second)
			m.run(time.Minute)
			assert.Greater(t, float64(background.inTime), 0.08*60*r.capacity())
		})
	}
}
