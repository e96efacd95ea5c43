package admission

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// servedInFull plays a scenario without admission, and then with it.
func servedInFull(t *testing.T, name string, play func(*model) *Limit) {
	for _, unlimited := range []bool{true, false} {
		m := newModel(1)
		m.unlimited = unlimited
		l := play(m)
		if all := m.total(); all.failed() > all.offered/100 {
			t.Errorf("%s unlimited=%v: %+v size %d saturated %v baseline %.2g unloaded %.2g",
				name, unlimited, all, l.size, l.saturated, l.baseline, l.unloaded)
		}
	}
}

func TestBurstLongAfterOneTimeout(t *testing.T) {
	for hanging := range 2 {
		servedInFull(t, fmt.Sprint("hanging ", hanging), func(m *model) *Limit {
			r := &resource{servers: 64, cost: ms, wait: time.Second}
			s := m.source(m.node(r), service(), Caller, 0)
			s.node.calls, s.timeout = 4, 5*time.Second
			s.flow.Service.Take(hanging)
			m.offer(s)
			m.run(10 * time.Second)
			r.wait = 6 * time.Second
			m.offer(s)
			m.run(10 * time.Minute)
			r.wait = time.Second
			m.run(0)
			for range 300 {
				m.offer(s)
			}
			m.pass(time.Minute)
			return s.flow.Service
		})
	}
}

// storeAfterOverload overloads a store for 30 s. Then it has its capacity back, but a longer delay.
func storeAfterOverload(t *testing.T, tick, delay time.Duration, units int, rate float64) {
	servedInFull(t, "", func(m *model) *Limit {
		r := &resource{servers: 1, cost: ms, delay: 5 * ms}
		n := &node{resource: r}
		n.store = n.queue.AddStore()
		m.vary(tick, func() { n.queue.Tick(tick); m.dispatch(n) })
		s := m.source(n, stored(), Caller, rate)
		s.units, s.timeout = units, 5*time.Second
		m.run(5 * time.Second)
		r.cost = time.Duration(3e9 / rate)
		m.run(30 * time.Second)
		r.cost, r.delay = ms, delay
		m.run(2 * time.Minute)
		m.run(time.Minute)
		return n.store
	})
}

func TestBusyStoreLeavesItsFloor(t *testing.T) { storeAfterOverload(t, 30*ms, 1500*ms, 100, 15) }
func TestSlowStoreRecovers(t *testing.T)       { storeAfterOverload(t, 10*ms, 3000*ms, 8, 125) }

// Cheap commands have left a capacity that is far too high. One large call would hide that for too long.
func TestFloodOfAServiceAfterCheapCommands(t *testing.T) {
	for seed := range uint64(8) {
		m, r := newModel(seed), &resource{servers: 5, cost: 2 * ms}
		s := m.source(m.node(r), service(), Caller, 50)
		s.node.calls = 4
		m.run(time.Second)
		r.cost = 50 * ms
		m.run(3 * time.Second)
		s.rate = 1000
		m.run(12 * time.Second)
		assert.Greater(t, s.inTime, 900, "of 1 200; seed %d: %+v", seed, s.tally)
	}
}

// The trials of more concurrency must not make calls time out.
func TestBulkLoadOfASerialService(t *testing.T) {
	for _, before := range []time.Duration{ms, 20 * ms} {
		for _, cost := range []time.Duration{10 * ms, 20 * ms, 50 * ms, 100 * ms} {
			m, r := newModel(1), &resource{servers: 1, cost: before}
			s := m.source(m.node(r), service(), Caller, 20)
			s.node.calls, s.timeout = 4, 30*time.Second
			m.run(2 * time.Second)
			r.cost, s.rate = cost, 0
			m.run(time.Second)
			for range int(40 * r.capacity()) {
				m.offer(s)
			}
			m.pass(s.timeout)
			assert.Greater(t, float64(s.inTime), 27*r.capacity(), "%v after %v: %+v", cost, before, s.tally)
		}
	}
}

// The calls are full, so the excess expires while it waits for one, and never shows in the latency.
func TestOverloadOfFullCallsIsNoticed(t *testing.T) {
	m := newModel(1)
	s := m.source(m.node(&resource{servers: 4, cost: ms, delay: 30 * ms}), service(), Caller, 8000)
	s.node.calls, s.timeout = 1, time.Second
	m.run(5 * time.Second)
	m.run(5 * time.Second)
	assert.Greater(t, s.inTime, 11_000, "of 13 600: %+v", s.tally)
}

// Each node's trials raise the latency of the others, which must not take that for the service's own. Nor must they
// take the queue of an earlier, patient load for it, or the first queue after cheap commands.
func TestFloodOfASharedService(t *testing.T) {
	const seeds = 40
	for _, c := range []struct {
		load, want float64
		before     string
	}{
		{2, 0.9, "light"}, {5, 0.85, "light"}, {10, 0.85, "light"},
		{2, 0.85, "busy"}, {5, 0.8, "busy"}, {10, 0.8, "busy"}, {2, 0.85, "cheap"}, {10, 0.85, "cheap"},
	} {
		served := 0
		for seed := range uint64(seeds) {
			m, r := newModel(seed), &resource{servers: 1, cost: 5 * ms, interleaves: seed >= seeds/2}
			for range 3 {
				m.source(m.node(r), service(), Caller, 33).node.calls = 4
			}
			if c.before == "cheap" {
				r.cost = ms / 5
			}
			m.run(3 * time.Second)
			r.cost = 5 * ms
			if c.before == "busy" {
				m.runClosedLoop(64, 6*time.Second)
			}
			for _, s := range m.sources {
				s.rate, s.timeout = c.load*r.capacity()/3, 2*time.Second
			}
			m.run(10 * time.Second)
			served += m.total().inTime
		}
		assert.Greater(t, float64(served)/(seeds*2000), c.want, "%+v", c)
	}
}

// The latency rises as it does in a flood of a shared service, but the load stays the same.
func TestStepInTheLatencyIsNoFlood(t *testing.T) {
	for seed := range uint64(8) {
		m, r := newModel(seed), &resource{servers: 4, cost: 2 * ms, delay: 5 * ms}
		s := m.source(m.node(r), service(), Caller, 500)
		s.node.calls, s.timeout = 4, time.Second
		m.run(5 * time.Second)
		r.delay = 240 * ms
		m.run(10 * time.Second)
		assert.Less(t, s.failed(), s.offered/100, "seed %d: %+v", seed, s.tally)
	}
}

func TestLimitReturnsToItsFloorAfterAnOverload(t *testing.T) {
	m := newModel(1)
	f := &Flow[*entity]{Service: NewServiceLimit(64, callTurns, 5*time.Second)}
	s := m.source(m.node(&resource{servers: 1, cost: 50 * ms}), f, Caller, 100)
	s.node.calls = 64
	m.run(time.Minute)
	assert.Less(t, f.Service.Size(), 64, "one turn in each call would take longer than the timeout")
	s.rate = 0
	m.run(time.Minute)
	assert.GreaterOrEqual(t, f.Service.Size(), 64)
}

// runClosedLoop replaces the sources' rates with patient callers that wait for each answer.
func (m *model) runClosedLoop(callers int, d time.Duration) {
	for _, s := range m.sources {
		s.rate, s.closedLoop, s.timeout = 0, true, 30*time.Second
	}
	for i := range callers {
		m.offer(m.sources[i%len(m.sources)])
	}
	m.run(d)
	for _, s := range m.sources {
		s.closedLoop = false
	}
	m.run(400 * ms)
}

// The turns have no time to wait for a second call, so each call has to be filled when it begins.
func TestOverloadOfASlowServiceWithOneCall(t *testing.T) {
	m := newModel(1)
	s := m.source(m.node(&resource{servers: 4, cost: 4 * ms, wait: 700 * ms}), stored(), Caller, 600)
	s.flow.Store, s.flow.Service = nil, NewServiceLimit(1, callTurns, 5*time.Second)
	s.node.calls, s.timeout = 1, 1750*ms
	m.run(30 * time.Second)
	m.run(30 * time.Second)
	assert.Greater(t, s.inTime, 30*185, "without admission, at most 200 a second are in time: %+v", s.tally)
}

func TestQuietTenantDoesNotWaitForAPlace(t *testing.T) {
	var q Queue[int]
	f := Flow[int]{Service: NewServiceLimit(4, callTurns, 5*time.Second)}
	tickets := make([]Ticket, 101)
	drain := func() (last int) {
		for g, ok := q.Pop(); ok; g, ok = q.Pop() {
			last = g.Item
		}
		return last
	}
	for i := range 100 {
		q.Push(&f, i, &tickets[i], Caller, Work{Tenant: 1})
	}
	assert.Equal(t, 3, drain())
	f.Service.size = 40
	assert.Equal(t, 39, drain())
	q.Push(&f, 100, &tickets[100], Caller, Work{Tenant: 2})
	assert.Equal(t, 100, drain())
	assert.Equal(t, 42, f.Service.Held(), "the loud tenant has its turn first")
}
