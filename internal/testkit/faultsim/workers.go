package faultsim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// With Options.workers the cluster also has a worker type. Each worker runs the library's own
// state machine, on a clock of its own. Its calls are lost, delayed and repeated on their way through a node to the
// leader. worker_faults.go has its faults, and checks I38 to I40. worker_last_fault.go checks I43 and I44.
// With Options.prepare, most workers prepare shards. I38 then also shows that this grants nothing (I47).

const workerType sharding.TypeName = "poller"

// sizeMetric is the metric in which workers report the sizes of their shards.
const sizeMetric = "level"

type worldWorkers struct {
	settings protocol.WorkerSettings
	strategy string    // in the nodes' files
	all      []*worker // that are running
	extra    int       // how many more than usual are to run
	started  int       // processes, ever
	answers  map[uint64]func(coordinator.WorkersAnswered)

	owners   []protocol.ShardRecord // as of the newest entry
	lastHold map[uint32]hold        // by shard
	settleBy int64                  // see awaitsWorkers
	counts   workerCounts

	deadly      uint32 // see poison
	deadlyUntil int64
	last        lastFault
}

// worker is one process.
type worker struct {
	w         *world
	member    sharding.Member
	zone      string
	clock     clock
	holder    *holder.Holder
	shards    map[workerapi.Grant]bool  // those that have been started and have not ended; true while they are stopping
	preparing map[uint32]holder.Prepare // those of them that have no grant yet
	sizes     map[uint32]int            // of the latest start of each shard

	alive       bool
	leaving     bool // it has been asked to
	pausedUntil int64
	tickAt      int64
	cutUntil    int64 // its calls are lost
	deafUntil   int64 // their replies are
	slowUntil   int64 // both take up to two leases
	fadeUntil   int64 // replies take as long as the worker waits for them, and then its calls are lost
	brokenUntil int64 // its starts fail
	stuckUntil  int64 // its starts and stops hang

	wait holder.Wait // the latest
}

// fileWorkers returns the region of the worker type in every node's file.
func (w *world) fileWorkers() protocol.RegionInfo {
	return protocol.RegionInfo{
		Type: workerType, NumShards: 8, Strategy: w.spec(w.workers.strategy), Workers: new(w.workers.settings),
	}
}

func (w *world) startWorker(name sharding.NodeID) {
	x := &w.workers
	x.started++
	identity := workerapi.Call{
		Name: string(name), ID: fmt.Sprintf("process-%08d", x.started), Zone: []string{"a", "b"}[w.rng.IntN(2)],
	}
	if w.opts.mixed != 0 && w.rng.IntN(3) > 0 {
		identity.Tags = map[string]string{"region": "eu"}
	}
	k := &worker{
		w: w, member: identity.Member(workerType), alive: true, shards: map[workerapi.Grant]bool{},
		zone: identity.Zone, preparing: map[uint32]holder.Prepare{}, sizes: map[uint32]int{},
		// Most clocks are as fast or as slow as they may be.
		clock: clock{offset: w.rng.Int64N(int64(time.Hour)), rate: 1 + maxDrift*float64(w.rng.IntN(3)-1)},
		holder: holder.New(holder.Config{
			Identity: identity, Nodes: len(w.nodes), Home: w.rng.IntN(len(w.nodes)), LeaveTimeout: 3 * time.Second,
			Mutations: w.opts.holder, Prepare: w.opts.prepare && w.rng.IntN(5) > 0,
		}),
	}
	x.all = append(x.all, k)
	w.logf("worker", nil, "%v starts", k.member)
	k.post(0, holder.Tick{})
}

func (k *worker) now() sharding.Instant { return k.clock.at(k.w.now) }

// post gives the worker an event after a delay, or after its pause.
func (k *worker) post(delay time.Duration, ev holder.Event) {
	k.w.schedule(k.w.now+int64(delay), nil, func() {
		switch {
		case !k.alive:
		case k.w.now < k.pausedUntil:
			k.post(time.Duration(k.pausedUntil-k.w.now)+k.w.upTo(time.Millisecond), ev)
		default:
			k.step(ev)
		}
	})
}

func (k *worker) step(ev holder.Event) {
	w := k.w
	w.steps++
	if ended, is := ev.(holder.Ended); is {
		delete(k.shards, ended.Grant)
		if k.preparing[ended.Grant.Shard()].Grant == ended.Grant {
			delete(k.preparing, ended.Grant.Shard())
		}
	}
	if _, is := ev.(holder.LeaveRequested); is {
		k.leaving = true
	}
	commands := k.holder.Step(k.now(), ev)
	if _, tick := ev.(holder.Tick); w.opts.Trace != nil && (len(commands) > 0 || !tick) {
		w.logf("worker", nil, "%s", fmt.Sprintf("%v: %T%+v -> %+v", k.member, ev, ev, commands))
	}
	for _, c := range commands {
		if w.opts.record != nil {
			w.opts.record(w.now, k.member, "worker", c)
		}
		k.execute(c)
	}
	w.judgeHolds()
	if next := k.holder.Next(); next != holder.Never {
		delay := k.clock.span(next.Sub(k.now())) + 1000
		if k.tickAt <= w.now || w.now+delay < k.tickAt {
			k.tickAt = w.now + delay
			k.post(time.Duration(delay), holder.Tick{})
		}
	}
}

var errStart = errors.New("simulated")

func (k *worker) execute(c holder.Command) {
	w := k.w
	work := w.upTo(30*time.Millisecond) + time.Duration(max(k.stuckUntil-w.now, 0))
	switch c := c.(type) {
	case holder.Send:
		k.call(c)
	case holder.Wait:
		k.wait = c
		k.post(c.Timeout, holder.WaitEnded{Seq: c.Seq})
	case holder.Start:
		w.judgeStart(k, c)
		k.load(c)
		k.dieOf(c.Grant.Shard())
		if w.now < k.brokenUntil {
			k.end(0, c.Grant, errStart)
		} else {
			k.post(work, holder.Started{Grant: c.Grant})
		}
	case holder.Prepare:
		k.load(holder.Start(c))
		k.preparing[c.Grant.Shard()] = c
		k.dieOf(c.Grant.Shard())
		if w.now < k.brokenUntil {
			k.end(0, c.Grant, errStart)
		} else {
			k.post(work+w.upTo(w.workerLease()/2), holder.Prepared{Grant: c.Grant})
		}
	case holder.Promote:
		k.promote(c.Grant, work)
	case holder.Stop:
		if w.declares() && w.rng.IntN(3) == 0 { // it keeps its room meanwhile
			work += w.upTo(w.workerLease())
		}
		k.end(work, c.Grant, nil)
	case holder.Exit:
		k.kill()
		if errors.Is(c.Err, holder.ErrReplaced) {
			w.workers.counts.replaced++
		}
	}
}

// promote gives a grant to the code that has prepared its shard.
func (k *worker) promote(g workerapi.Grant, work time.Duration) {
	c := k.preparing[g.Shard()]
	ending := k.shards[c.Grant]
	delete(k.preparing, g.Shard())
	delete(k.shards, c.Grant)
	c.Grant, k.shards[g] = g, false
	k.w.judgeStart(k, holder.Start(c))
	k.w.workers.counts.prepared++
	k.w.noteFeature(workerType, featurePrepare)
	if ending {
		k.end(0, g, errStart)
	} else {
		k.post(work, holder.Started{Grant: g})
	}
}

// end has the code of a shard return, unless it is about to.
func (k *worker) end(after time.Duration, g workerapi.Grant, err error) {
	if ending, runs := k.shards[g]; runs && !ending {
		k.shards[g] = true
		k.post(after, holder.Ended{Grant: g, Err: err})
	}
}

// latency is that of a message between a worker and a node.
func (k *worker) latency() time.Duration {
	if k.w.now < k.slowUntil && k.w.rng.IntN(2) == 0 {
		return k.w.upTo(2 * k.w.workerLease())
	}
	return k.w.upTo(4 * time.Millisecond)
}

func (w *world) workerLease() time.Duration {
	return time.Duration(w.workers.settings.Lease) * time.Millisecond
}

// call sends a call to a node. Sometimes that relays it again later, as after a timeout.
func (k *worker) call(c holder.Send) {
	w, p := k.w, k.w.nodes[c.Node].proc
	c.Call.Load = map[string][]float64{sizeMetric: make([]float64, len(c.Running))}
	for i, g := range c.Running {
		c.Call.Load[sizeMetric][i] = loadOf(k.sizes[g.Shard()])
	}
	if err := c.Call.Validate(); err != nil {
		w.fail("workers", "%v makes an invalid call: %v", k.member, err)
	}
	switch {
	case w.now < k.cutUntil:
	case p == nil:
		k.post(time.Millisecond, holder.CallFailed{Seq: c.Seq})
	default:
		w.schedule(w.now+int64(k.latency()), p, func() { k.relay(p, c) })
		if !w.calm && w.rng.IntN(3) == 0 {
			w.schedule(w.now+int64(w.upTo(2*w.workerLease())), p, func() { k.relay(p, c) })
		}
	}
}

func (k *worker) relay(p *process, c holder.Send) {
	w := k.w
	reply := func(ev holder.Event) {
		if w.now < k.fadeUntil {
			k.post(w.workerLease()/8+w.upTo(w.workerLease()/3), ev)
			if _, replied := ev.(holder.Replied); replied && len(k.shards) == 0 {
				k.fadeUntil, k.cutUntil = 0, w.now+int64(2*w.workerLease())
			}
		} else if w.now >= k.deafUntil {
			k.post(k.latency(), ev)
		}
	}
	leader := w.byMember[p.following]
	if leader == nil || !leader.alive || leader.machine == nil {
		reply(holder.CallFailed{Seq: c.Seq, Status: 503})
		return
	}
	w.net.datagram(p, leader, func() {
		w.request++
		calls := []workerapi.Call{c.Call}
		w.workers.answers[w.request] = func(a coordinator.WorkersAnswered) {
			if a.Err == "" && a.Replies[0].LeaseMS > 0 && c.Call.Digest != "" {
				w.workers.counts.digests++
				if !slices.Equal(calls[0].Running, c.Running) { // rule 9
					w.fail("workers", "%v runs %v, but its digest stands for %v", k.member, c.Running, calls[0].Running)
				}
			}
			w.net.datagram(leader, p, func() {
				switch {
				case a.Err != "":
					reply(holder.CallFailed{Seq: c.Seq, Status: 503})
				case a.Replies[0].State == workerapi.Throttled:
					reply(holder.CallFailed{Seq: c.Seq, Status: 429})
				case a.Replies[0].State == workerapi.Outdated:
					reply(holder.CallFailed{Seq: c.Seq, Status: 409})
				default:
					reply(holder.Replied{Seq: c.Seq, Cluster: "sim", Reply: a.Replies[0]})
				}
			})
		}
		leader.stepMachine(coordinator.WorkersCalled{ID: w.request, Type: workerType, Calls: calls})
	})
}

func (w *world) workersAnswered(a coordinator.WorkersAnswered) {
	done := w.workers.answers[a.ID]
	if done == nil {
		w.fail("workers", "batch %d is answered twice", a.ID)
		return
	}
	delete(w.workers.answers, a.ID)
	done(a)
}

// wakeWorkers ends the waits on a node whose map has changed.
func (p *process) wakeWorkers(c session.WorkersChanged) {
	for _, k := range p.w.workers.all {
		for _, id := range c.Changed {
			if id == k.member.Incarnation && k.wait.Node == p.node.slot && k.wait.After < c.Revision {
				k.post(k.latency(), holder.WaitEnded{Seq: k.wait.Seq})
				break
			}
		}
	}
}
