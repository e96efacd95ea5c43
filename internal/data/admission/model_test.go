package admission

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

const ms = time.Millisecond

// resource is a queueing model: so many servers take cost for each job, and the answer then takes delay.
type resource struct {
	servers     int
	cost, delay time.Duration
	free        []time.Duration // by server

	slow float64 // if set, this share of the jobs has the cost, and the others a hundredth of it

	calls  int      // if set, jobs share so many concurrent calls, each as slow as its slowest job
	open   int      // of those
	queued []func() // jobs that wait for a call
}

// submit runs a job, and calls done at its end.
func (r *resource) submit(m *model, done func()) {
	if r.calls == 0 {
		m.at(r.finishes(m.now, m.random), done)
		return
	}
	r.queued = append(r.queued, done)
	r.call(m)
}

func (r *resource) call(m *model) {
	n := min(len(r.queued), 256)
	if n == 0 || r.open == r.calls {
		return
	}
	batch, end := r.queued[:n], m.now
	r.queued, r.open = r.queued[n:], r.open+1
	for range batch {
		end = max(end, r.finishes(m.now, m.random))
	}
	m.at(end, func() {
		r.open--
		r.call(m)
		for _, done := range batch {
			done()
		}
	})
}

func (r *resource) capacity() float64 { return float64(r.servers) / r.cost.Seconds() }

func (r *resource) finishes(now time.Duration, random *rand.Rand) time.Duration {
	if r.free == nil {
		r.free = make([]time.Duration, r.servers)
	}
	first := 0
	for i, at := range r.free {
		if at < r.free[first] {
			first = i
		}
	}
	cost := r.cost
	if r.slow > 0 && random.Float64() > r.slow {
		cost /= 100
	}
	r.free[first] = max(r.free[first], now) + cost/2 + time.Duration(random.Int64N(int64(cost)))
	return r.free[first] + r.delay
}

type job struct {
	ticket            Ticket
	from              *source
	arrived, deadline time.Duration
}

// source offers jobs at a rate, whatever becomes of them.
type source struct {
	node    *node
	flow    *Flow[*job]
	class   Class
	rate    float64
	timeout time.Duration
	tally
}

type tally struct{ offered, inTime, late, refused, expired int }

type node struct {
	queue    Queue[*job]
	store    *Limit
	resource *resource
}

type event struct {
	at time.Duration
	do func()
}

// model is a discrete event simulation of nodes whose workers take no time.
type model struct {
	now     time.Duration
	events  []event
	random  *rand.Rand
	sources []*source
}

func (m *model) Len() int           { return len(m.events) }
func (m *model) Less(i, j int) bool { return m.events[i].at < m.events[j].at }
func (m *model) Swap(i, j int)      { m.events[i], m.events[j] = m.events[j], m.events[i] }
func (m *model) Push(e any)         { m.events = append(m.events, e.(event)) }

func (m *model) Pop() any {
	e := m.events[len(m.events)-1]
	m.events = m.events[:len(m.events)-1]
	return e
}

func newModel(seed uint64) *model {
	return &model{now: time.Hour, random: rand.New(rand.NewPCG(seed, 0))}
}

func (m *model) at(at time.Duration, do func()) { heap.Push(m, event{at, do}) }

func (m *model) node(r *resource) *node {
	n := &node{resource: r}
	n.store = n.queue.AddStore()
	var tick func()
	tick = func() {
		n.queue.Tick(10 * ms)
		m.dispatch(n)
		m.at(m.now+10*ms, tick)
	}
	tick()
	return n
}

func service() *Flow[*job] { return &Flow[*job]{Service: NewServiceLimit(4, 256)} }
func stored() *Flow[*job]  { return &Flow[*job]{} }

func (m *model) source(n *node, f *Flow[*job], class Class, rate float64) *source {
	s := &source{node: n, flow: f, class: class, rate: rate, timeout: 2 * time.Second}
	if f.Service == nil {
		f.Store = n.store
	}
	m.sources = append(m.sources, s)
	var arrive func()
	arrive = func() {
		m.offer(s)
		m.at(m.now+time.Duration(m.random.ExpFloat64()/s.rate*1e9), arrive)
	}
	arrive()
	return s
}

func (m *model) offer(s *source) {
	s.offered++
	if Refuses(s.node.queue.Wait(s.flow, s.class), s.timeout*9/10) {
		s.refused++
		return
	}
	j := &job{from: s, arrived: m.now, deadline: m.now + s.timeout*9/10}
	s.node.queue.Push(s.flow, j, &j.ticket, s.class)
	m.dispatch(s.node)
}

func (m *model) dispatch(n *node) {
	for g, ok := n.queue.Pop(); ok; g, ok = n.queue.Pop() {
		j, limit, place, began := g.Item, g.Flow.Service, g.Place, m.now
		if g.Flow.Charge(20 * time.Microsecond); limit == nil {
			limit = g.Flow.Store
			place = limit.Take(Caller, 8) // a document of a few kB
		}
		if m.now+g.Margin > j.deadline {
			g.Flow.Wasted(g.Class)
			j.from.expired++
			limit.Release(place)
			continue
		}
		if g.Flow.Service != nil {
			limit.Expect(j.deadline - j.arrived)
		}
		n.resource.submit(m, func() {
			limit.Release(place)
			limit.Observe(sharding.Instant(m.now), place, 0, m.now-began)
			if m.now-j.arrived <= j.from.timeout {
				j.from.inTime++
			} else {
				j.from.late++
			}
			m.dispatch(n)
		})
	}
}

// run resets the tallies, and lets time pass.
func (m *model) run(d time.Duration) {
	for _, s := range m.sources {
		s.tally = tally{}
	}
	for end := m.now + d; m.events[0].at < end; {
		e := heap.Pop(m).(event)
		m.now = e.at
		e.do()
	}
}

func TestGoodputHoldsAndRecovers(t *testing.T) {
	for name, c := range map[string]struct {
		resource resource
		flow     func() *Flow[*job]
	}{
		"a slow service":    {resource{servers: 1, cost: 10 * ms}, service},
		"a fast service":    {resource{servers: 1, cost: ms / 2, delay: ms}, service},
		"a distant service": {resource{servers: 1, cost: 2 * ms, delay: 120 * ms}, service},
		"a waiting service": {resource{servers: 64, cost: 200 * ms}, service},
		"a store":           {resource{servers: 1, cost: ms, delay: 3 * ms}, stored},
		"a slow disk":       {resource{servers: 1, cost: ms / 2, delay: 150 * ms}, stored},
	} {
		for _, load := range []float64{1.2, 2, 10} {
			t.Run(fmt.Sprint(name, " at ", load), func(t *testing.T) {
				m, capacity := newModel(1), c.resource.capacity()
				r := c.resource
				s := m.source(m.node(&r), c.flow(), Caller, 0.7*capacity)
				m.run(10 * time.Second)
				assert.Zero(t, s.refused+s.expired+s.late, "below the capacity")
				s.rate = load * capacity
				m.run(5 * time.Second)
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
			r := &resource{servers: 600, cost: c.cost, slow: c.slow, calls: 4}
			s := m.source(m.node(r), service(), Caller, c.rate)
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
	s := m.source(m.node(&resource{servers: 1, cost: ms, delay: ms}), stored(), Caller, 0.001)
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
	s := m.source(m.node(&resource{servers: 1, cost: ms / 20, delay: ms}), service(), Caller, 1)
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
	for _, flow := range []*Flow[*job]{service(), stored()} {
		m, r := newModel(3), &resource{servers: 1, cost: ms / 5, delay: ms}
		s := m.source(m.node(r), flow, Caller, 1000)
		s.timeout = 5 * time.Second
		m.run(5 * time.Second)
		r.free[0] = m.now + 2*time.Second
		m.run(5 * time.Second)
		assert.Zero(t, s.refused+s.expired+s.late, "%+v", s.tally)
	}
}

func TestLimitFollowsAResourceThatChanges(t *testing.T) {
	m, r := newModel(4), &resource{servers: 1, cost: ms, delay: ms}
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
	n := m.node(&resource{servers: 1, cost: 10 * ms})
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

// Callers that overtake a long queue are quick, which must not look like room for more.
func TestOvertakingIsNoSpareCapacity(t *testing.T) {
	l, now := NewServiceLimit(4, 256), sharding.Instant(time.Hour)
	l.Take(Background, 50)
	for range 100 {
		p := l.Take(Caller, 1)
		now = now.Add(30 * ms)
		l.Release(p)
		l.Observe(now, p, 0, 30*ms)
	}
	assert.Less(t, l.Size(), 10)
}

func TestLightTypeIsServedBesideAFlood(t *testing.T) {
	m := newModel(6)
	n := m.node(&resource{servers: 1, cost: ms, delay: 3 * ms})
	flood, light := m.source(n, stored(), Caller, 5000), m.source(n, stored(), Caller, 300)
	m.run(20 * time.Second)
	assert.Zero(t, light.refused+light.expired+light.late)
	assert.InDelta(t, 20*700, flood.inTime, 700)
}

// Each node takes the queueing that the others cause for the resource's own latency. That must not feed on itself.
func TestNodesShareAResource(t *testing.T) {
	m, r := newModel(7), &resource{servers: 1, cost: 2 * ms, delay: ms}
	for range 5 {
		m.source(m.node(r), service(), Caller, 600)
		m.run(5 * time.Second)
	}
	m.run(2 * time.Minute)
	m.run(10 * time.Second)
	all := 0
	for _, s := range m.sources {
		all += s.inTime
		assert.Less(t, s.flow.Service.latency, 1100*ms)
		assert.Greater(t, s.inTime, 100, "an equal share is 1 000, and the floor would give 50")
	}
	assert.Greater(t, float64(all), 0.95*10*r.capacity())
}
