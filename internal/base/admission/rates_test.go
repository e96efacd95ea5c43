package admission

import (
	"cmp"
	"testing"
	"time"
)

// sustains plays a scenario at a capacity of 200/s. The source that it returns must then get so many answers a second.
func sustains(t *testing.T, want int, play func(*model, *resource, *source) *source) {
	for name, flow := range flows() {
		for seed := range uint64(6) {
			m, r := newModel(seed), &resource{servers: 1, jitter: 0.5, cost: 5 * ms, delay: 5 * ms}
			s := play(m, r, m.source(m.node(r), flow(), Caller, 100))
			m.run(30 * time.Second)
			if l := cmp.Or(s.flow.Service, s.node.store); s.inTime < 30*want {
				t.Errorf("%s: want %d: %+v size %d held %d saturated %v baseline %.2g",
					name, 30*want, s.tally, l.size, l.held, l.saturated, l.baseline)
			}
		}
	}
}

func TestColdStart(t *testing.T) {
	sustains(t, 1950, func(m *model, r *resource, s *source) *source {
		r.cost, r.delay, s.rate = ms/10, 500*ms, 2000
		return s
	})
}

func TestHighBaseline(t *testing.T) {
	sustains(t, 170, func(m *model, r *resource, s *source) *source {
		r.delay = 1500 * ms
		m.run(time.Minute)
		r.delay, s.rate = ms, 600
		m.run(10 * time.Second)
		return s
	})
}

func TestHealthChecksThenWork(t *testing.T) {
	sustains(t, 92, func(m *model, r *resource, s *source) *source {
		r.cost, r.delay, s.rate = ms/100, 0, 0.2
		m.run(time.Minute)
		r.cost, r.delay, s.rate = 5*ms, 800*ms, 100
		return s
	})
}

func TestOutliersBeyondTheTimeout(t *testing.T) {
	sustains(t, 92, func(m *model, r *resource, s *source) *source {
		r.delay, r.wait, r.waiters = 100*ms, 3*time.Second, 0.02
		m.run(time.Minute)
		return s
	})
}

func TestOutliersBeyondTheTimeoutUnderOverload(t *testing.T) {
	sustains(t, 140, func(m *model, r *resource, s *source) *source {
		r.delay, r.wait, r.waiters, s.rate = 100*ms, 3*time.Second, 0.02, 400
		m.run(time.Minute)
		return s
	})
}

func TestOutliersBeyondTheTimeoutAfterOverload(t *testing.T) {
	sustains(t, 92, func(m *model, r *resource, s *source) *source {
		r.delay, r.wait, r.waiters, s.rate = 100*ms, 3*time.Second, 0.02, 400
		m.run(time.Minute)
		s.rate = 100
		m.run(time.Minute)
		return s
	})
}

func TestGradualDegradation(t *testing.T) {
	sustains(t, 92, func(m *model, r *resource, s *source) *source {
		m.vary(time.Second, func() { r.delay = min(r.delay+20*ms, 1400*ms) })
		m.run(time.Minute)
		return s
	})
}

func TestTenantsOutnumberPlaces(t *testing.T) {
	sustains(t, 2, func(m *model, r *resource, s *source) *source {
		s.rate, s.keys = 600, 50
		q := m.source(s.node, s.flow, Caller, 3)
		q.tenant = 99
		m.run(time.Minute)
		return q
	})
}

func TestBackgroundOfAnotherType(t *testing.T) {
	sustains(t, 8, func(m *model, r *resource, s *source) *source {
		s.rate = 1000
		q := m.source(s.node, &Flow[*entity]{Service: s.flow.Service}, Background, 10)
		q.timeout = 30 * time.Second
		m.run(time.Minute)
		return q
	})
}
