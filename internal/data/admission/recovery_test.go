package admission

import (
	"fmt"
	"testing"
	"time"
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
