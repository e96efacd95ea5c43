package admission

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// These tests put the model into situations in which other adaptive limits are known to have failed.

func flows() map[string]func() *Flow[*entity] {
	return map[string]func() *Flow[*entity]{"service": service, "store": stored}
}

// A time of quick answers, as from a cache, leaves a baseline that the resource never reaches again.
func TestLowBaselineDoesNotPinTheLimit(t *testing.T) {
	for name, flow := range flows() {
		for _, delay := range []time.Duration{55 * ms, 100 * ms, 300 * ms} {
			t.Run(fmt.Sprint(name, delay), func(t *testing.T) {
				m, r := newModel(10), &resource{servers: 1, jitter: 0.5, cost: ms / 5, delay: ms}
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
		m, r := newModel(11), &resource{servers: 1, jitter: 0.5, cost: ms / 10}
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
		n := m.node(&resource{servers: 1, jitter: 0.5, cost: 5 * ms, delay: 20 * ms})
		s := m.source(n, flow(), Caller, 400)
		m.run(5 * time.Minute)
		m.run(10 * time.Second)
		assert.Less(t, cmp.Or(s.flow.Service, n.store).Stay(), 400*ms, name)
		assert.Greater(t, s.inTime, 1800, name)
	}
}

func TestNodeTakesOverTheCapacityThatOthersLeave(t *testing.T) {
	m, r := newModel(13), &resource{servers: 1, jitter: 0.5, cost: ms, delay: 20 * ms}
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
				m, r := newModel(14), &resource{servers: 1, jitter: 0.5, cost: ms / 2, delay: ms}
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
		s := m.source(m.node(&resource{servers: 1, jitter: 0.5, cost: 5 * ms}), flow(), Caller, 5)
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
	n := m.node(&resource{servers: 1, jitter: 0.5, cost: ms, delay: 3 * ms})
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
			m, f, r := newModel(17), service(), &resource{servers: 1, jitter: 0.5, cost: cost}
			n := m.node(r)
			callers, background := m.source(n, f, Caller, 3*r.capacity()), m.source(n, f, Background, r.capacity())
			callers.timeout, background.timeout = 10*time.Second, time.Hour
			m.run(20 * time.Second)
			m.run(time.Minute)
			assert.Greater(t, float64(background.inTime), 0.08*60*r.capacity())
		})
	}
}

func TestGoodputHoldsAndRecovers(t *testing.T) {
	for name, c := range map[string]struct {
		resource resource
		flow     func() *Flow[*entity]
	}{
		"a slow service":    {resource{servers: 1, jitter: 0.5, cost: 10 * ms}, service},
		"a fast service":    {resource{servers: 1, jitter: 0.5, cost: ms / 2, delay: ms}, service},
		"a distant service": {resource{servers: 1, jitter: 0.5, cost: 2 * ms, delay: 120 * ms}, service},
		"a waiting service": {resource{servers: 64, jitter: 0.5, cost: 200 * ms}, service},
		"a store":           {resource{servers: 1, jitter: 0.5, cost: ms, delay: 3 * ms}, stored},
		"a slow disk":       {resource{servers: 1, jitter: 0.5, cost: ms / 2, delay: 150 * ms}, stored},
	} {
		for _, load := range []float64{1.2, 2, 10} {
			t.Run(fmt.Sprint(name, " at ", load), func(t *testing.T) {
				m, capacity := newModel(1), c.resource.capacity()
				r := c.resource
				s := m.source(m.node(&r), c.flow(), Caller, 0.7*capacity)
				m.run(10 * time.Second)
				assert.Zero(t, s.refused+s.expired+s.late, "below the capacity")
				s.rate = load * capacity
				// Nothing is refused before the queue is as long as the timeout.
				m.run(5*time.Second + time.Duration(float64(s.timeout)/(load-1)))
				m.run(10 * time.Second)
				assert.Greater(t, float64(s.inTime), 0.9*10*capacity, "%+v", s.tally)
				assert.Less(t, s.late, s.inTime/50, "work is wasted: %+v", s.tally)
				assert.Less(t, s.expired, s.inTime/10, "refusals come late: %+v", s.tally)
				s.rate = 0.7 * capacity
				m.run(2 * time.Second)
				m.run(5 * time.Second)
				assert.Zero(t, s.refused+s.expired+s.late, "afterwards")
			})
		}
	}
}

// The turns wait for another API, so the service can run hundreds at once, but batching multiplies their latency.
func TestSlowTurnsAreNotOverload(t *testing.T) {
	for _, c := range []struct {
		cost, timeout time.Duration
		slow, rate    float64
	}{
		{100 * ms, 2 * time.Second, 0, 200}, {300 * ms, 2 * time.Second, 0, 200}, {500 * ms, 5 * time.Second, 0, 200},
		{time.Second, 30 * time.Second, 0, 200}, {500 * ms, 30 * time.Second, 0, 200},
		{300 * ms, 2 * time.Second, 0.1, 600}, {300 * ms, 5 * time.Second, 0.01, 2000},
	} {
		for seed := range uint64(4) {
			m := newModel(seed)
			n := m.node(&resource{servers: 600, jitter: 0.5, cost: c.cost, slow: c.slow})
			n.calls = 4
			s := m.source(n, service(), Caller, c.rate)
			s.timeout = c.timeout
			m.run(30 * time.Second)
			m.run(30 * time.Second)
			lost := s.refused + s.expired + s.late // a mix takes a few trials
			assert.LessOrEqual(t, float64(lost), c.slow*float64(s.offered), "%v, seed %d: %+v", c, seed, s.tally)
		}
	}
}

// Each batch takes 60 % of its timeout, and the next one follows at once.
func TestBatchesInARowAreAcceptedWhole(t *testing.T) {
	m := newModel(8)
	s := m.source(m.node(&resource{servers: 1, jitter: 0.5, cost: ms, delay: ms}), stored(), Caller, 0.001)
	s.timeout = 5 * time.Second
	for range 3 {
		m.at(m.now, func() {
			for range 3000 {
				m.offer(s)
			}
		})
		m.run(3100 * ms)
		assert.Zero(t, s.refused+s.expired+s.late, "%+v", s.tally)
	}
}

func TestBurstIsAcceptedWhole(t *testing.T) {
	m := newModel(2)
	s := m.source(m.node(&resource{servers: 1, jitter: 0.5, cost: ms / 20, delay: ms}), service(), Caller, 1)
	m.run(10 * time.Second)
	m.at(m.now, func() {
		for range 20_000 {
			m.offer(s)
		}
	})
	m.run(2 * time.Second)
	assert.GreaterOrEqual(t, s.inTime, 20_000, "%+v", s.tally)
}

func TestOutageIsNotOverload(t *testing.T) {
	for _, flow := range []*Flow[*entity]{service(), stored()} {
		m, r := newModel(3), &resource{servers: 1, jitter: 0.5, cost: ms / 5, delay: ms}
		s := m.source(m.node(r), flow, Caller, 1000)
		s.timeout = 5 * time.Second
		m.run(5 * time.Second)
		r.free[0] = m.now + 2*time.Second
		m.run(5 * time.Second)
		assert.Zero(t, s.refused+s.expired+s.late, "%+v", s.tally)
	}
}

func TestLimitFollowsAResourceThatChanges(t *testing.T) {
	m, r := newModel(4), &resource{servers: 1, jitter: 0.5, cost: ms, delay: ms}
	s := m.source(m.node(r), service(), Caller, 3000)
	for _, next := range []resource{
		{cost: ms, delay: 60 * ms}, {cost: 10 * ms}, {cost: ms, delay: 400 * ms}, {cost: ms, delay: ms},
	} {
		r.cost, r.delay = next.cost, next.delay
		m.run(30 * time.Second)
		m.run(5 * time.Second)
		assert.Greater(t, float64(s.inTime), 0.85*5*r.capacity(), "%v: %+v", next, s.tally)
	}
}

func TestBackgroundGetsATenthAndAllThatIsSpare(t *testing.T) {
	m, f := newModel(5), service()
	n := m.node(&resource{servers: 1, jitter: 0.5, cost: 10 * ms})
	callers, background := m.source(n, f, Caller, 20), m.source(n, f, Background, 300)
	background.timeout = 30 * time.Second
	m.run(20 * time.Second)
	assert.Zero(t, callers.refused+callers.expired+callers.late)
	assert.InDelta(t, 20*80, background.inTime, 100)
	callers.rate = 500
	m.run(5 * time.Second)
	m.run(10 * time.Second)
	assert.InDelta(t, 10*10, background.inTime+background.expired+background.late, 20)
}

func TestLightTypeIsServedBesideAFlood(t *testing.T) {
	m := newModel(6)
	n := m.node(&resource{servers: 1, jitter: 0.5, cost: ms, delay: 3 * ms})
	flood, light := m.source(n, stored(), Caller, 5000), m.source(n, stored(), Caller, 300)
	m.run(20 * time.Second)
	assert.Zero(t, light.refused+light.expired+light.late)
	assert.InDelta(t, 20*700, flood.inTime, 700)
}

// Each node takes the queueing that the others cause for the resource's own latency. That must not feed on itself.
func TestNodesShareAResource(t *testing.T) {
	m, r := newModel(7), &resource{servers: 1, jitter: 0.5, cost: 2 * ms, delay: ms}
	for range 5 {
		m.source(m.node(r), service(), Caller, 600)
		m.run(5 * time.Second)
	}
	m.run(2 * time.Minute)
	m.run(10 * time.Second)
	all := 0
	for _, s := range m.sources {
		all += s.inTime
		assert.Less(t, s.flow.Service.Stay(), 1100*ms)
		assert.Greater(t, s.inTime, 100, "an equal share is 1 000, and the floor would give 50")
	}
	assert.Greater(t, float64(all), 0.95*10*r.capacity())
}

// A few callers' timeouts are too short for the resource, or for any queue at all.
func TestImpatientCallersCauseNoRefusalsForOthers(t *testing.T) {
	for name, flow := range flows() {
		for _, timeout := range []time.Duration{ms, 50 * ms, 300 * ms} {
			m, f := newModel(18), flow()
			n := m.node(&resource{servers: 1, jitter: 0.5, cost: ms, delay: 200 * ms})
			patient, impatient := m.source(n, f, Caller, 700), m.source(n, f, Caller, 5)
			patient.timeout, impatient.timeout = 10*time.Second, timeout
			m.run(30 * time.Second)
			assert.Zero(t, patient.failed(), "%s beside %v: %+v", name, timeout, patient.tally)
		}
	}
}

// The node's own work delays its commits, so a store cannot gain from more concurrency.
func TestSaturatedProcessorsNeedNoExperiment(t *testing.T) {
	for interval, saturated := range map[time.Duration]bool{TickEvery: false, 5 * TickEvery: true} {
		var q Queue[int]
		f := Flow[int]{Store: q.AddStore()}
		f.Store.baseline, f.Store.recent = 0.01, 0.1
		f.Store.Take(storeFloor)
		q.Push(&f, 0, &Ticket{}, Caller, Work{})
		for range 8 {
			assert.False(t, q.Ready())
			q.Tick(interval)
		}
		assert.Equal(t, saturated, f.Store.Saturated())
	}
}

// The quick commands' timeout is shorter than the slow ones take.
func TestSlowCommandsBesideImpatientQuickOnes(t *testing.T) {
	for _, class := range []Class{Caller, Background} {
		for _, quickRate := range []float64{5, 20, 200} {
			m, f := newModel(19), service()
			n := m.node(&resource{servers: 1000, cost: ms})
			slow, quick := m.source(n, f, class, 20), m.source(n, f, Caller, quickRate)
			slow.state, slow.timeout, quick.timeout = 2*time.Second, 30*time.Second, time.Second
			m.run(30 * time.Second)
			m.run(time.Minute)
			assert.Zero(t, m.total().failed(), "class %d beside %v/s: %+v", class, quickRate, m.total())
		}
	}
}

func TestOverloadIsForgotten(t *testing.T) {
	for name, flow := range flows() {
		m := newModel(20)
		s := m.source(m.node(&resource{servers: 1, jitter: 0.5, cost: 5 * ms}), flow(), Caller, 600)
		m.run(10 * time.Second)
		s.rate = 1e-9
		m.run(time.Minute)
		assert.False(t, s.flow.watched, name)
		m.run(0)
		for range 300 {
			m.offer(s)
		}
		m.pass(5 * time.Second)
		assert.Zero(t, s.failed(), "%s: %+v", name, s.tally)
	}
}

// Another type keeps the processors busy, while the store becomes slower for reasons of its own.
func TestStoreThatSlowsDownOnABusyNodeKeepsItsThroughput(t *testing.T) {
	m, r := newModel(21), &resource{servers: 100, jitter: 0.5, cost: ms / 10, delay: 5 * ms}
	n := &node{resource: r}
	n.store = n.queue.AddStore()
	m.vary(3*TickEvery, func() {
		n.queue.Tick(3 * TickEvery)
		m.dispatch(n)
	})
	s := m.source(n, stored(), Caller, 1000)
	s.timeout = 5 * time.Second
	m.run(5 * time.Second)
	r.delay = 400 * ms
	m.run(30 * time.Second)
	assert.Less(t, s.failed(), s.offered/100, "%+v", s.tally)
}

// Full calls would exceed the timeout of a call, which is only half as long again as the commands.
func TestOverloadOfCommandsNearTheCallTimeout(t *testing.T) {
	m, r := newModel(22), &resource{servers: 1, cost: 2800 * time.Microsecond, wait: 3400 * ms}
	n := m.node(r)
	n.calls = 4
	s := m.source(n, service(), Caller, 700)
	s.timeout = 8500 * ms
	m.run(2 * time.Minute)
	m.run(time.Minute)
	assert.Greater(t, s.inTime, 150*60, "%+v", s.tally)
}

// A withdrawn ask or a parked entity also starts nothing.
func TestWastedRunsDoNotProlongAnOverload(t *testing.T) {
	for name, flow := range flows() {
		m := newModel(23)
		s := m.source(m.node(&resource{servers: 1, cost: 5 * ms, delay: 200 * ms}), flow(), Caller, 600)
		s.timeout = 30 * time.Second
		m.run(time.Minute)
		s.rate = 80
		m.vary(500*ms, func() { s.flow.Wasted(Caller) })
		m.run(2 * time.Minute)
		_, saturated := s.flow.reserve()
		assert.False(t, saturated, name)
	}
}

func TestLatencyStepsAboveTheShortestTimeout(t *testing.T) {
	for name, flow := range flows() {
		m, r := newModel(1), &resource{servers: 8, cost: ms / 10, jitter: 0.2}
		n := m.node(r)
		n.calls = 4
		patient := m.source(n, flow(), Caller, 300)
		impatient, background := m.source(n, patient.flow, Caller, 1), m.source(n, patient.flow, Background, 1)
		patient.timeout, impatient.timeout, background.timeout = 30*time.Second, time.Second, 30*time.Second
		m.run(10 * time.Second)
		r.delay = 2 * time.Second
		m.run(2 * time.Minute)
		assert.Zero(t, patient.failed(), "%s: %+v", name, patient.tally)
	}
}

// The limit leaves room for the quiet tenants' short timeout, and so never sees that the service takes any load.
func TestBulkLoadOfSlowCommandsBesideImpatientTenants(t *testing.T) {
	for seed := range uint64(8) {
		m, r := newModel(seed), &resource{servers: 100, cost: ms, delay: 50 * ms}
		n := m.node(r)
		n.calls = 4
		quiet := m.source(n, service(), Caller, 10)
		bulk := m.source(n, quiet.flow, Caller, 1e-9)
		quiet.timeout, bulk.timeout, bulk.tenant = 1800*ms, 30*time.Second, 1
		m.run(5 * time.Second)
		r.delay = 500 * ms
		for range 10_000 {
			m.offer(bulk)
		}
		m.pass(bulk.timeout)
		assert.Equal(t, 10_000, bulk.inTime, "seed %d", seed)
	}
}
