package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	workerLease = 10 * time.Second
	workerTick  = 100 * time.Millisecond
	creation    = 1_800_000_000_000 // ms
)

// workerRig has a leader, the node "a", the worker type "t", and workers that do at once what they are told.
type workerRig struct {
	*rig
	settings protocol.WorkerSettings
	workers  []*testWorker
	started  int
	entries  int                 // of kind UpdateWorkers
	passes   int                 // entries of kind BeginPass
	asked    []int               // how many shards each allocation had
	calls    int                 // of workers
	input    *pluginapi.Snapshot // of the last strategy call
	notes    []Note

	figureEntries int // of kind StoreFigures

	stoppedClock bool // the time of day stands still
	digests      bool // workers send them where they can
}

type testWorker struct {
	typ    sharding.TypeName
	call   workerapi.Call
	reply  workerapi.Reply
	nextAt sharding.Instant

	silent bool
	fails  func(shard uint32) bool
	hangs  bool                       // its starts and stops never end
	load   func(shard uint32) float64 // of the metric "cost"

	names  map[workerapi.Grant]workerapi.Description // of all grants that it has been told of
	starts int

	loadTime  time.Duration // of a preparation
	loadFails bool
	loading   map[workerapi.Grant]sharding.Instant // when each preparation began
}

func newWorkerRig(t testing.TB, shards uint32, edit func(*protocol.WorkerSettings)) *workerRig {
	r := &workerRig{rig: newRig(t, Config{}), settings: protocol.WorkerSettings{
		Lease: workerLease.Milliseconds(), Timeout: 30_000, MaxShards: workerapi.MaxShards,
	}}
	if edit != nil {
		edit(&r.settings)
	}
	r.at = sharding.Instant(time.Hour)
	r.lead(1)
	r.step(Ticked{Wall: creation})
	r.ask(CreateCluster{Body: protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: protocol.MaxLeaseTTL},
		Version: protocol.Version,
	}})
	r.file(r.workerType("t", shards))
	return r
}

func (r *workerRig) workerType(name sharding.TypeName, shards uint32) protocol.RegionInfo {
	return protocol.RegionInfo{Type: name, NumShards: shards, Strategy: specOf("leastshard"), Workers: new(r.settings)}
}

// file registers the node, applies the settings of its workers, and returns what is refused.
func (r *workerRig) file(regions ...protocol.RegionInfo) []protocol.Refusal {
	for k := range regions {
		regions[k].Strategy.MovesPass = 0
	}
	msg := &protocol.Register{Info: protocol.NodeInfo{MaxWire: protocol.Version}, Regions: regions}
	refused := sent[*protocol.RegisterAck](r.do(Received{From: who("a"), Message: msg}))[0].Refused
	for _, g := range regions {
		if g.Workers == nil || len(refused) > 0 {
			continue
		}
		for _, key := range []string{"worker.lease", "worker.keep_for", "worker.start_rate", "load.metrics"} {
			set := protocol.SetWorkerSetting{Type: g.Type, Key: key, From: *g.Workers}
			r.do(Requested{Request: SetWorkerSetting{Body: set}})
		}
	}
	return refused
}

// do takes an event, and all that follows from it.
func (r *workerRig) do(ev Event) []Command {
	all := r.answer(r.commit(r.step(ev)))
	for _, p := range of[Propose](all) {
		if p.Entry.UpdateWorkers != nil {
			r.entries++
		}
		if p.Entry.BeginPass != nil {
			r.passes++
		}
		if p.Entry.StoreFigures != nil {
			r.figureEntries++
		}
	}
	for _, ask := range of[AskStrategy](all) {
		r.input = ask.Input
		if ask.Op == pluginapi.OpAllocate {
			r.asked = append(r.asked, len(ask.Shards))
		}
	}
	r.notes = append(r.notes, of[Note](all)...)
	return all
}

func (r *workerRig) ask(q Request) Answer { return of[Answer](r.do(Requested{ID: 1, Request: q}))[0] }

// add starts a process. The empty name stands for a new one.
func (r *workerRig) add(name string) *testWorker {
	r.started++
	w := &testWorker{typ: "t", call: workerapi.Call{
		Name: cmp.Or(name, fmt.Sprintf("w%04d", r.started)), ID: fmt.Sprintf("process-%08d", r.started),
		Names: true,
	}}
	w.names, w.loading = map[workerapi.Grant]workerapi.Description{}, map[workerapi.Grant]sharding.Instant{}
	r.workers = append(r.workers, w)
	return w
}

// establish starts workers, and runs until they are established and the shards are balanced.
func (r *workerRig) establish(n int) (added []*testWorker) {
	for range n {
		added = append(added, r.add(""))
	}
	r.run(2 * workerLease)
	return added
}

func (r *workerRig) run(d time.Duration) {
	for end := r.at.Add(d); r.at < end; {
		r.tick()
	}
}

// until runs until a condition holds, and returns how long that took.
func (r *workerRig) until(condition func() bool) time.Duration {
	r.Helper()
	began := r.at
	for !condition() {
		require.Less(r, r.at.Sub(began), 5*time.Minute, "the condition does not come to hold")
		r.tick()
	}
	return r.at.Sub(began)
}

func (r *workerRig) ticked() Ticked {
	if r.stoppedClock {
		return Ticked{Wall: creation}
	}
	return Ticked{Wall: creation + int64(r.at)/1e6}
}

func (r *workerRig) tick() {
	r.at = r.at.Add(workerTick)
	r.do(r.ticked())
	for _, name := range r.m.state.Types() {
		var due []*testWorker
		var calls []workerapi.Call
		for _, w := range r.workers {
			if w.typ == name && !w.silent && (r.at >= w.nextAt || r.hasNews(w)) {
				due, calls = append(due, w), append(calls, r.nextCall(w))
			}
		}
		if len(due) == 0 {
			continue
		}
		for k, reply := range r.call(name, calls...).Replies {
			if reply.Digest != "" && reply.Digest == calls[k].Digest {
				due[k].call.Seen, due[k].nextAt = reply.Revision, r.at.Add(workerLease/3)
			} else {
				due[k].follow(r.at, reply)
			}
		}
	}
}

func (r *workerRig) nextCall(w *testWorker) workerapi.Call {
	c := w.call
	if r.digests && w.reply.Digest != "" && c.State == "" && len(c.Running) == len(w.reply.Run) {
		c.Digest, c.Running = w.reply.Digest, nil
	}
	return c
}

// hasNews stands for a worker's wait.
func (r *workerRig) hasNews(w *testWorker) bool {
	t := r.m.state.Type(w.typ)
	n, _ := t.Worker(w.call.Member(w.typ))
	return t.ChangedAt() > w.call.Seen && slices.ContainsFunc(t.ShardsOf(n), func(i uint32) bool {
		return t.ShardChangedAt(i) > w.call.Seen
	})
}

// call relays a batch, and lets time pass if its round has to wait.
func (r *workerRig) call(t sharding.TypeName, calls ...workerapi.Call) WorkersAnswered {
	r.calls += len(calls)
	answers := of[WorkersAnswered](r.do(WorkersCalled{ID: 1, Type: t, Calls: calls}))
	for len(answers) == 0 {
		r.at = r.at.Add(10 * time.Millisecond)
		answers = of[WorkersAnswered](r.do(Ticked{Wall: r.m.wall}))
	}
	return answers[0]
}

func (w *testWorker) follow(now sharding.Instant, reply workerapi.Reply) {
	c := &w.call
	w.reply, w.nextAt = reply, 0
	if reply.LeaseMS == 0 {
		w.silent = reply.State == workerapi.Gone || reply.State == workerapi.Replaced
		return
	}
	before := slices.Concat(c.Running, c.Busy)
	wasRunning := c.Running
	c.Seen, c.Running, c.Busy, c.Failed, c.Error = reply.Revision, nil, nil, nil, "no database"
	for _, d := range reply.Names {
		w.names[d.Grant] = d
	}
	settled := w.prepare(now, reply)
	for _, g := range reply.Run {
		_, runs := slices.BinarySearchFunc(wasRunning, g, workerapi.Compare)
		switch {
		case reply.Named && w.names[g].Name == "":
			settled = false
		case w.fails != nil && w.fails(g.Shard()):
			c.Failed = append(c.Failed, g)
		case w.hangs && !runs:
			c.Busy = append(c.Busy, g)
		default:
			c.Running = append(c.Running, g)
			if !runs {
				w.starts++
			}
		}
	}
	for _, g := range before {
		if w.hangs && !slices.Contains(reply.Run, g) {
			c.Busy = append(c.Busy, g)
		}
	}
	if w.load != nil {
		c.Load = map[string][]float64{"cost": {}}
		for _, g := range c.Running {
			c.Load["cost"] = append(c.Load["cost"], w.load(g.Shard()))
		}
	}
	ends := c.State == workerapi.Leaving || reply.State == workerapi.Replaced
	switch {
	case ends && len(reply.Run)+len(reply.Stop) == 0:
		c.State = workerapi.Gone
	case !settled:
	case reply.State != workerapi.Joining && len(c.Failed)+len(reply.Stop) == 0 && slices.Equal(wasRunning, c.Running):
		w.nextAt = now.Add(workerLease / 3)
	}
}

// prepare reports whether the worker has no news about preparations.
func (w *testWorker) prepare(now sharding.Instant, reply workerapi.Reply) bool {
	c, before := &w.call, w.loading
	wasPrepared := c.Prepared
	c.Preparing, c.Prepared, w.loading = nil, nil, map[workerapi.Grant]sharding.Instant{}
	for _, g := range reply.Prepare {
		w.loading[g] = cmp.Or(before[g], now)
		switch {
		case now.Sub(w.loading[g]) < w.loadTime:
			c.Preparing = append(c.Preparing, g)
		case w.loadFails:
			c.Failed = append(c.Failed, g)
		default:
			c.Prepared = append(c.Prepared, g)
		}
	}
	return len(c.Preparing) == 0 && slices.Equal(wasPrepared, c.Prepared)
}

func (w *testWorker) leave() { w.call.State, w.nextAt = workerapi.Leaving, 0 }

func (w *testWorker) shards() int { return len(w.call.Running) }

// running counts the shards that live workers run.
func (r *workerRig) running() (n int) {
	for _, w := range r.workers {
		if !w.silent && w.typ == "t" {
			n += w.shards()
		}
	}
	return n
}

func (r *workerRig) record(shard int) protocol.ShardRecord {
	return r.m.state.Type("t").Record(uint32(shard))
}

func (r *workerRig) registered(w *testWorker) bool {
	_, reg := r.m.state.Registered(w.call.Member(w.typ))
	return reg != nil
}

// failOver has another server lead, from a snapshot.
func (r *workerRig) failOver() {
	snapshot, err := r.m.Snapshot()
	require.NoError(r, err)
	r.m = New(Config{Self: who("y")})
	if r.modules != nil {
		r.m.ReadTerms()
	}
	require.NoError(r, r.m.Restore(snapshot))
	r.step(r.ticked())
	r.answer(r.lead(r.term + 1))
}
