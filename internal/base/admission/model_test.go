package admission

import (
	"cmp"
	"math/rand/v2"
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

func (r *resource) needs(j job) (cost, wait time.Duration) {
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
	waiting, running []job
	only             [1]job // backs waiting, unless the entity is hot
	active           bool   // queued or running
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
	queued      fifo[*entity]
	sizes       CallSizes
	gather      time.Duration // of the latest advice
	gathering   bool          // free calls wait for more turns
}

// openCall is a call of a service, or a group commit.
type openCall struct {
	node     *node
	entities []*entity
	turns    int
	took     time.Duration
	answered bool
	end      func() // calls model.endCall
}

type model struct {
	now     time.Duration
	events  eventQueue
	random  *rand.Rand
	sources []*source
	// unlimited leaves admission out: nothing is refused, and all work goes to the resource at once.
	unlimited bool
	// With stopIfLate, the first late job sets stopped, and nothing happens from then on.
	stopIfLate, stopped bool

	freeEntities freeList[entity]
	freeCalls    freeList[openCall]
}

func newModel(seed uint64) *model {
	return &model{now: time.Hour, random: rand.New(rand.NewPCG(seed, 0))}
}

// at schedules an event, behind others of the same time.
func (m *model) at(at time.Duration, do func()) { m.events.addTimer(at, do) }

// vary calls change every period.
func (m *model) vary(period time.Duration, change func()) {
	var repeat func()
	repeat = func() {
		change()
		m.at(m.now+period, repeat)
	}
	repeat()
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
	arrive := func() {
		m.offer(s)
		plan()
	}
	plan = func() {
		pause := s.random.ExpFloat64() / s.rate
		if pause > 0.1 {
			m.at(m.now+100*ms, plan)
			return
		}
		m.at(m.now+time.Duration(pause*1e9), arrive)
	}
	plan()
	return s
}

func (m *model) millis() Millis { return Millis(m.now / ms) }

func (m *model) offer(s *source) {
	s.offered++
	j := job{m.now + s.timeout, s.random.Float64(), s.random.Float64()}
	var e *entity
	var wait time.Duration
	tenant := s.tenant
	switch {
	case len(s.hot) > 0:
		e = s.hot[s.offered%len(s.hot)]
		tenant = e.tenant
		if pending := len(e.waiting) + max(len(e.running)-1, 0); pending > 0 {
			wait = e.backlog.Wait(m.millis(), pending, e.started, s.flow.Service.Stay(), s.timeout)
		} else {
			e.backlog = Backlog{}
		}
	case s.skewed && s.offered%7 > 0:
		tenant = 1
	case s.keys > 0:
		tenant = Tenant(1 + s.offered%s.keys)
	}
	work := Work{Tenant: tenant, Timeout: s.timeout}
	if !m.unlimited && (s.flow.Refuses(s.class, work) || Refuses(wait, s.timeout)) {
		s.refused++
		return
	}
	if e == nil {
		e = m.freeEntities.get()
		*e = entity{}
		e.from, e.tenant, e.waiting = s, tenant, e.only[:0]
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

func (m *model) deactivate(e *entity) {
	e.running, e.active = nil, false
	if len(e.from.hot) == 0 {
		m.freeEntities.put(e)
	} else {
		m.activate(e)
	}
}

func (m *model) dispatch(n *node) {
	for n.queue.Len() > 0 {
		g, ok := n.queue.Pop()
		if !ok {
			return
		}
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
			m.deactivate(e)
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
	n.queued.push(e)
	m.call(n)
}

// call makes calls now or, if they gather turns, a little later.
func (m *model) call(n *node) {
	switch {
	case n.gathering:
	case n.gather == 0 || n.calls == 0:
		m.startCalls(n)
	case n.queued.len() > 0 && n.open < n.calls:
		n.gathering = true
		m.at(m.now+n.gather, func() {
			n.gathering = false
			m.startCalls(n)
		})
	}
}

// startCalls makes calls while one is free. A call lasts as long as its slowest job.
func (m *model) startCalls(n *node) {
	for n.queued.len() > 0 && (n.calls == 0 || n.open < n.calls) {
		c := m.freeCalls.get()
		if c.end == nil {
			c.end = func() { m.endCall(c) }
		}
		c.node = n
		c.entities, c.turns = m.fill(n, c.entities[:0])
		if len(c.entities) == 0 {
			return
		}
		n.open++
		if n.resource.interleaves {
			m.interleave(c)
			continue
		}
		c.took = n.resource.finishes(m.now, c.entities) - m.now
		c.answered = c.took <= n.callTimeout || c.entities[0].from.flow.Service == nil || n.calls == 0
		if !c.answered {
			c.took = n.callTimeout
		}
		m.events.addCall(m.now+c.took, c.end)
	}
}

// interleave runs a call whose jobs take turns with those of the other calls. It never times out.
func (m *model) interleave(c *openCall) {
	n, began, left := c.node, m.now, c.turns
	var next func()
	next = func() {
		if left == 0 {
			c.took, c.answered = m.now-began, true
			m.endCall(c)
			return
		}
		left--
		m.events.addCall(n.resource.serve(m.now, n.resource.cost), next)
	}
	next()
}

func (m *model) endCall(c *openCall) {
	n := c.node
	n.open--
	// With 0 calls, no two entities share one, so its size does not matter.
	if c.answered && c.entities[0].from.flow.Service != nil && !m.unlimited && n.calls > 0 {
		n.sizes.Learn(map[string]int{"work": c.turns}, c.took, n.callTimeout)
	}
	m.call(n)
	for _, e := range c.entities {
		m.end(e, c.took, c.answered)
	}
	m.freeCalls.put(c)
	m.dispatch(n)
}

// fill moves entities from the queue to an empty call.
func (m *model) fill(n *node, call []*entity) (_ []*entity, turns int) {
	full := 0.0
	for n.queued.len() > 0 {
		e := n.queued.items[n.queued.head]
		isService, left := e.from.flow.Service != nil, e.running[0].deadline-m.now
		if e.advice.Unproven {
			full += float64(len(e.running)) * n.sizes.Share("work", max(left, 1))
		}
		most := min(callTurns, cmp.Or(e.advice.CallTurns, callTurns))
		if len(call) > 0 && isService && (turns+len(e.running) > most || full > 1.001) {
			break
		}
		n.queued.pop()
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
			m.stopped = m.stopIfLate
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
	m.deactivate(e)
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
	for !m.stopped {
		e, ok := m.events.pop(end)
		if !ok {
			break
		}
		m.now = e.at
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
