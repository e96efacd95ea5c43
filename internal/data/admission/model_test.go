package admission

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sort"
	"time"
)

// This file is a discrete event simulation of nodes, and of the service or store that they share. Workers take no
// time.

const (
	ms = time.Millisecond

	callTurns, entityTurns = 256, 64
)

// resource is a queueing model. A job first takes one of the servers, and then waits without one.
type resource struct {
	servers     int
	cost, delay time.Duration
	free        []time.Duration // by server

	slow        float64       // if set, this share of the jobs has the cost, and the others a hundredth of it
	jitter      float64       // by which costs vary, as a share
	wait        time.Duration // of a job for another system, after its cost
	waiters     float64       // if set, the share of the jobs that wait
	overhead    time.Duration // that each call or commit takes of a server
	sequential  bool          // the jobs of a call run one after the other
	interleaves bool          // likewise, and the calls take turns
}

func (r *resource) capacity() float64 { return float64(r.servers) / r.cost.Seconds() }

// serve returns when a server has spent so long on something that arrives at a time.
func (r *resource) serve(at, cost time.Duration) time.Duration {
	if r.free == nil {
		r.free = make([]time.Duration, r.servers)
	}
	first := 0
	for i, free := range r.free {
		if free <= at {
			first = i
			break
		}
		if free < r.free[first] {
			first = i
		}
	}
	r.free[first] = max(r.free[first], at) + cost
	return r.free[first]
}

// finishes returns the end of a call with the jobs of some entities.
func (r *resource) finishes(now time.Duration, call []*entity) (end time.Duration) {
	if r.overhead > 0 {
		now = r.serve(now, r.overhead)
	}
	end, state := now, time.Duration(0)
	for _, e := range call {
		at := now
		if r.sequential {
			at = end
		}
		var cost, wait time.Duration
		for _, j := range e.running {
			c, w := r.needs(j)
			cost, wait = cost+c, wait+w
		}
		end, state = max(end, r.serve(at, cost)+wait), state+e.from.state
	}
	return end + state + r.delay
}

func (r *resource) needs(j *job) (cost, wait time.Duration) {
	factor := 1 + r.jitter*(2*j.size-1)
	cost = time.Duration(factor * float64(r.cost))
	if r.slow > 0 && j.kind > r.slow {
		cost /= 100
	}
	if r.waiters == 0 || j.kind < r.waiters {
		wait = time.Duration(factor * float64(r.wait))
	}
	return cost, wait
}

type job struct {
	deadline   time.Duration
	kind, size float64 // random, from 0 to 1
}

// entity has the jobs of one mailbox.
type entity struct {
	from             *source
	tenant           Tenant
	ticket           Ticket
	waiting, running []*job
	active           bool // queued or running
	backlog          Backlog
	started          uint32

	began       time.Duration
	first, rest Place
	advice      Advice
	pace        Pace
}

// source offers jobs at a rate, whatever becomes of them.
type source struct {
	node       *node
	flow       *Flow[*entity]
	class      Class
	rate       float64
	timeout    time.Duration
	tenant     Tenant
	keys       int           // if set, the jobs belong to so many tenants in turn
	skewed     bool          // but most of them to one
	hot        []*entity     // get all jobs in turn; if empty, each job has its own entity
	state      time.Duration // that a call needs to carry the state of an entity
	closedLoop bool          // each job that ends is followed by one of any source
	units      int           // of a record, if set
	random     *rand.Rand
	tally
}

type tally struct{ offered, inTime, late, refused, expired int }

func (t tally) failed() int { return t.refused + t.expired + t.late }

type node struct {
	queue    Queue[*entity]
	store    *Limit
	resource *resource

	// The calls of a service, or the group commits of a store. With 0 calls, each entity makes its own at once.
	calls, open int
	callTimeout time.Duration
	queued      []*entity
	sizes       CallSizes
	gather      time.Duration // of the latest advice
	gathering   bool          // free calls wait for more turns
}

type event struct {
	at time.Duration
	do func()
}

type model struct {
	now     time.Duration
	events  []event // the next one last
	random  *rand.Rand
	sources []*source
	// unlimited leaves admission out: nothing is refused, and all work goes to the resource at once.
	unlimited bool
}

func newModel(seed uint64) *model {
	return &model{now: time.Hour, random: rand.New(rand.NewPCG(seed, 0))}
}

// at schedules an event, behind others of the same time.
func (m *model) at(at time.Duration, do func()) {
	i := sort.Search(len(m.events), func(i int) bool { return m.events[i].at <= at })
	m.events = slices.Insert(m.events, i, event{at, do})
}

// vary calls change every period.
func (m *model) vary(period time.Duration, change func()) {
	change()
	m.at(m.now+period, func() { m.vary(period, change) })
}

func (m *model) node(r *resource) *node {
	n := &node{resource: r, callTimeout: 5 * time.Second, sizes: CallSizes{}}
	n.store = n.queue.AddStore()
	if !m.unlimited {
		m.vary(10*ms, func() {
			n.queue.Tick(10 * ms)
			m.dispatch(n)
		})
	}
	return n
}

func service() *Flow[*entity] {
	return &Flow[*entity]{Service: NewServiceLimit(4, callTurns, 5*time.Second)}
}

func stored() *Flow[*entity] { return &Flow[*entity]{} }

func (m *model) source(n *node, f *Flow[*entity], class Class, rate float64) *source {
	s := &source{node: n, flow: f, class: class, rate: rate, timeout: 2 * time.Second}
	s.random = rand.New(rand.NewPCG(m.random.Uint64(), 0))
	if f.Service == nil {
		f.Store = n.store
	}
	m.sources = append(m.sources, s)
	// The rate may change, so no arrival is planned far ahead.
	var plan func()
	plan = func() {
		pause := s.random.ExpFloat64() / s.rate
		if pause > 0.1 {
			m.at(m.now+100*ms, plan)
			return
		}
		m.at(m.now+time.Duration(pause*1e9), func() {
			m.offer(s)
			plan()
		})
	}
	plan()
	return s
}

func (m *model) millis() Millis { return Millis(m.now / ms) }

func (m *model) offer(s *source) {
	s.offered++
	j := &job{m.now + s.timeout, s.random.Float64(), s.random.Float64()}
	var e *entity
	if len(s.hot) > 0 {
		e = s.hot[s.offered%len(s.hot)]
	} else {
		e = &entity{from: s, tenant: s.tenant}
		if s.keys > 0 {
			e.tenant = Tenant(1 + s.offered%s.keys)
		}
		if s.skewed && s.offered%7 > 0 {
			e.tenant = 1
		}
	}
	var wait time.Duration
	if pending := len(e.waiting) + max(len(e.running)-1, 0); pending > 0 {
		wait = e.backlog.Wait(m.millis(), pending, e.started, s.flow.Service.Stay(), s.timeout)
	} else {
		e.backlog = Backlog{}
	}
	work := Work{Tenant: e.tenant, Timeout: s.timeout}
	if !m.unlimited && (s.flow.Refuses(s.class, work) || Refuses(wait, s.timeout)) {
		s.refused++
		return
	}
	e.waiting = append(e.waiting, j)
	m.activate(e)
	m.dispatch(s.node)
}

func (m *model) activate(e *entity) {
	if e.active || len(e.waiting) == 0 {
		return
	}
	s := e.from
	e.active = true
	if m.unlimited {
		m.begin(e, entityTurns)
		return
	}
	youngest := e.waiting[len(e.waiting)-1]
	left := youngest.deadline - m.now
	s.node.queue.Push(s.flow, e, &e.ticket, s.class, Work{e.tenant, max(left, ms), left < s.timeout})
}

func (m *model) dispatch(n *node) {
	for g, ok := n.queue.Pop(); ok; g, ok = n.queue.Pop() {
		e, f := g.Item, g.Flow
		for len(e.waiting) > 0 && m.now+g.Margin > e.waiting[0].deadline {
			e.from.expired++
			e.backlog.Skipped()
			e.waiting, e.started = e.waiting[1:], e.started+1
		}
		e.first = g.Place
		switch {
		case len(e.waiting) == 0:
			f.Wasted(g.Class)
			e.active = false
			if f.Service != nil {
				f.Service.Release(g.Place)
			}
		case f.Service == nil:
			e.rest = f.Store.TakeRecord(cmp.Or(e.from.units, 8)) // a document of a few kB
			m.begin(e, 1)
		default:
			turns, keepsUp := f.Turns(&e.pace, len(e.waiting), entityTurns, max(e.waiting[0].deadline-m.now, ms))
			turns = min(turns, len(e.waiting))
			if keepsUp {
				e.backlog = Backlog{}
			}
			e.rest = f.Service.Take(turns - 1)
			e.advice = f.Service.Advice()
			n.gather = e.advice.Gather
			m.begin(e, turns)
		}
	}
}

// begin hands up to so many jobs of an entity to the resource.
func (m *model) begin(e *entity, turns int) {
	n := e.from.node
	turns = min(turns, len(e.waiting))
	e.running, e.waiting, e.began = e.waiting[:turns], e.waiting[turns:], m.now
	e.started++
	e.from.flow.Charge(20 * time.Microsecond)
	n.queued = append(n.queued, e)
	m.call(n)
}

// call makes calls now or, if they gather turns, a little later.
func (m *model) call(n *node) {
	switch {
	case n.gathering:
	case n.gather == 0 || n.calls == 0:
		m.startCalls(n)
	case len(n.queued) > 0 && n.open < n.calls:
		n.gathering = true
		m.at(m.now+n.gather, func() {
			n.gathering = false
			m.startCalls(n)
		})
	}
}

// startCalls makes calls while one is free. A call lasts as long as its slowest job.
func (m *model) startCalls(n *node) {
	for len(n.queued) > 0 && (n.calls == 0 || n.open < n.calls) {
		call, turns := m.fill(n)
		if len(call) == 0 {
			return
		}
		n.open++
		if n.resource.interleaves {
			m.interleave(n, call, turns)
			continue
		}
		took := n.resource.finishes(m.now, call) - m.now
		answered := took <= n.callTimeout || call[0].from.flow.Service == nil || n.calls == 0
		if !answered {
			took = n.callTimeout
		}
		m.at(m.now+took, func() { m.endCall(n, call, turns, took, answered) })
	}
}

// interleave runs a call whose jobs take turns with those of the other calls. It never times out.
func (m *model) interleave(n *node, call []*entity, turns int) {
	began, left := m.now, turns
	var next func()
	next = func() {
		if left == 0 {
			m.endCall(n, call, turns, m.now-began, true)
			return
		}
		left--
		m.at(n.resource.serve(m.now, n.resource.cost), next)
	}
	next()
}

func (m *model) endCall(n *node, call []*entity, turns int, took time.Duration, answered bool) {
	n.open--
	if answered && call[0].from.flow.Service != nil && !m.unlimited {
		n.sizes.Learn(map[string]int{"work": turns}, took, n.callTimeout)
	}
	m.call(n)
	for _, e := range call {
		m.end(e, took, answered)
	}
	m.dispatch(n)
}

// fill removes the entities for one call from the queue.
func (m *model) fill(n *node) (call []*entity, turns int) {
	full := 0.0
	for len(n.queued) > 0 {
		e := n.queued[0]
		isService, left := e.from.flow.Service != nil, e.running[0].deadline-m.now
		if e.advice.Unproven {
			full += float64(len(e.running)) * n.sizes.Share("work", max(left, 1))
		}
		most := min(callTurns, cmp.Or(e.advice.CallTurns, callTurns))
		if call != nil && isService && (turns+len(e.running) > most || full > 1.001) {
			break
		}
		n.queued = n.queued[1:]
		if isService && !m.unlimited && left < 0 {
			m.at(m.now, func() { m.end(e, 0, false) })
			continue
		}
		call, turns = append(call, e), turns+len(e.running)
	}
	return call, turns
}

func (m *model) end(e *entity, took time.Duration, answered bool) {
	s := e.from
	for _, j := range e.running {
		if answered && m.now <= j.deadline {
			s.inTime++
		} else {
			s.late++
		}
	}
	e.started += uint32(len(e.running) - 1)
	switch stay, l := m.now-e.began, s.flow.Service; {
	case m.unlimited:
	case l == nil:
		s.flow.Store.Observe(e.rest, stay)
		s.flow.Store.Release(e.rest)
	default:
		call := Call{len(e.running), answered, s.class == Background, took, stay, s.timeout}
		l.EndCall(e.rest, call, &e.pace)
		l.Release(e.first)
		l.Release(e.rest)
	}
	e.running, e.active = nil, false
	m.activate(e)
	if s.closedLoop {
		m.at(m.now+ms, func() { m.offer(m.sources[m.random.IntN(len(m.sources))]) })
	}
}

// run resets the tallies, and lets time pass.
func (m *model) run(d time.Duration) {
	for _, s := range m.sources {
		s.tally = tally{}
	}
	m.pass(d)
}

func (m *model) pass(d time.Duration) {
	end := m.now + d
	for m.events[len(m.events)-1].at < end {
		e := m.events[len(m.events)-1]
		m.now, m.events = e.at, m.events[:len(m.events)-1]
		e.do()
	}
	m.now = end
}

func (m *model) total() (t tally) {
	for _, s := range m.sources {
		t = tally{
			t.offered + s.offered, t.inTime + s.inTime, t.late + s.late, t.refused + s.refused, t.expired + s.expired,
		}
	}
	return t
}
