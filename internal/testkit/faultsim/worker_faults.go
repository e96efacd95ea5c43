package faultsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

const (
	leastWorkers = 3
	// workersSettle is how long after the faults every shard must be held. It covers the leader's patience with a fleet
	// that has fallen silent, and the backoff of a shard that has failed.
	workersSettle = 80 * time.Second
)

// workerCounts shows what a run has covered.
type workerCounts struct {
	changes, fenced, failed, replaced, resized, quarantined, outages, prepared, digests int
	recalled, recalledAfterRestart, slowStarts                                          int // see noteElection
}

// hold is a start of a shard.
type hold struct {
	by    sharding.Member
	epoch sharding.Epoch
}

func (w *world) useWorkers() {
	lease := 1000 + w.rng.Int64N(2000)
	w.workers = worldWorkers{
		settings: protocol.WorkerSettings{
			Lease: lease, Timeout: 1000 + w.rng.Int64N(1000), KeepFor: []int64{0, 0, 1000}[w.rng.IntN(3)],
			MaxShards: []uint32{5, 100}[w.rng.IntN(2)], StartEvery: []int64{0, 0, 50_000}[w.rng.IntN(3)],
			Metrics: []string{sizeMetric},
		},
		strategy: w.types[0].strategy,
		answers:  map[uint64]func(coordinator.WorkersAnswered){}, lastHold: map[uint32]hold{},
	}
	if w.opts.names {
		w.workers.settings.MaxNames = simNames
	}
	if w.opts.prepare {
		w.workers.settings.PrepareTimeout = lease
	}
}

func (w *world) planWorkers() {
	w.superviseWorkers()
	if w.opts.names {
		w.planNames()
	}
	for range 50 {
		w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, w.disturbWorkers)
	}
}

// superviseWorkers replaces the workers that have ended, under old names and new ones.
func (w *world) superviseWorkers() {
	x := &w.workers
	if len(x.all) < leastWorkers+int(w.opts.Seed%2)+x.extra {
		name := sharding.NodeID(fmt.Sprintf("n%d", w.rng.IntN(5))) // those of nodes too
		if w.rng.IntN(2) == 0 || slices.ContainsFunc(x.all, func(k *worker) bool { return k.member.Node == name }) {
			name = sharding.NodeID(fmt.Sprintf("pod-%d", x.started))
		}
		w.startWorker(name)
	}
	w.schedule(w.now+int64(w.upTo(600*time.Millisecond)), nil, w.superviseWorkers)
}

func (k *worker) kill() {
	k.alive = false
	k.w.workers.all = slices.DeleteFunc(k.w.workers.all, func(other *worker) bool { return other == k })
}

// These kinds of disturbWorkers belong to features.
const (
	faultPin    = 18
	faultDeadly = 24
)

// disturbWorkers causes one fault, or one request of an operator.
func (w *world) disturbWorkers() {
	x := &w.workers
	if len(x.all) == 0 {
		return
	}
	k, lasts := x.all[w.rng.IntN(len(x.all))], w.upTo(2*w.workerLease())
	until, shard := w.now+int64(lasts), sharding.ShardID(w.rng.IntN(8))
	kind := w.rng.IntN(29)
	if w.omits(featureOfWorkerFault[kind]) {
		return
	}
	w.logf("FAULT", nil, "kind %d of worker %v, for %v", kind, k.member, lasts)
	switch kind {
	case 0:
		k.kill()
	case 1, 2:
		k.post(0, holder.LeaveRequested{})
	case 3:
		w.startWorker(k.member.Node)
	case 4, 5:
		k.pausedUntil = until
	case 6, 7:
		k.cutUntil = until
	case 8, 9:
		k.deafUntil = until
	case 10, 11, 12:
		k.slowUntil = until
	case 13:
		k.brokenUntil = w.now + int64(lasts/4)
	case 14, 15:
		k.stuckUntil = until
		w.ask(coordinator.DrainType{Node: k.member.Node, Type: workerType, On: true}, nil)
		w.soon(lasts, func() { w.ask(coordinator.DrainType{Node: k.member.Node, Type: workerType}, nil) })
	case 16:
		for _, g := range k.holder.Holds(k.now()) {
			k.end(0, g, []error{nil, errStart}[w.rng.IntN(2)])
		}
	case 17:
		k.post(0, holder.HealthChecked{Unhealthy: "simulated"})
		k.post(lasts, holder.HealthChecked{})
	case faultPin:
		name := w.nameOf(uint32(shard))
		w.ask(coordinator.PinShard{Type: workerType, Shard: shard, Node: k.member.Node, Name: name}, nil)
		w.soon(lasts, func() { w.ask(coordinator.PinShard{Type: workerType, Shard: shard, Name: name}, nil) })
	case 19:
		kind := []string{protocol.RuleRequire, protocol.RulePrefer}[w.rng.IntN(2)]
		rule := protocol.SetRule{Type: workerType, Rule: kind}
		w.soon(lasts, func() { w.ask(coordinator.SetRule{Body: rule}, nil) })
		set := rule
		set.Selectors = []string{"zone=a"}
		w.ask(coordinator.SetRule{Body: set}, nil)
	case 20:
		if w.opts.Seed%3 == 0 {
			w.ask(coordinator.Reshard{Type: workerType, Shards: 1 + w.rng.Uint32N(9)}, nil)
		} else {
			set := protocol.SetWorkerSetting{Type: workerType, Key: "worker.start_rate"}
			set.From.StartEvery = 50_000 * int64(shard%2)
			w.ask(coordinator.SetWorkerSetting{Body: set}, nil)
		}
	case 21, 22:
		k.fadeUntil = until + int64(w.workerLease())
	case 23:
		if w.now+int64(5*time.Second) < int64(faultsTill) {
			w.isolate(w.leaderNode(), 5*time.Second, true, true)
		}
	case faultDeadly:
		w.poison(uint32(shard), min(until+int64(2*lasts), int64(faultsTill)))
	case 25:
		w.failAllChecks(outageSpread + lasts)
		for _, other := range x.all {
			other.brokenUntil = w.now + int64(lasts/8)
		}
	default:
		name := w.nameOf(uint32(shard))
		w.ask(coordinator.MoveShard{Type: workerType, Shard: shard, To: k.member.Node, Name: name}, nil)
	}
}

// followWorkers takes the owners from the first server that has applied an entry.
func (w *world) followWorkers(s *metadata.State, a Applied) {
	x := &w.workers
	before := x.owners
	x.owners = s.Shards(workerType)
	if len(before) != len(x.owners) && before != nil {
		x.counts.resized++
	}
	owned := map[sharding.Member]int{}
	for i, r := range x.owners {
		owned[r.Owner]++
		if !r.Owner.IsZero() && owned[r.Owner] > int(x.settings.MaxShards) {
			w.fail("max_shards", "%v has %d shards", r.Owner, owned[r.Owner])
		}
		if w.opts.mixed != 0 && len(before) == len(x.owners) {
			w.judgeWorkerGrant(s, a, Change{Key: ShardKey{workerType, r.Shard}, Before: before[i], After: r})
		}
		if len(before) != len(x.owners) || before[i].State == r.State {
			continue
		}
		if r.State == protocol.Fenced {
			x.counts.fenced++
		}
		e, _ := s.Explain(workerType, r.Shard)
		if r.Owner.IsZero() && e.Decision.Cause == protocol.CauseFailed {
			x.counts.failed++
		}
		w.judgeLastFault(e)
	}
	w.followNames(s)
	w.followLimits(s.Type(workerType), before)
	w.judgeHolds()
}

// judgeWorkerGrant checks the worker that an entry has chosen against the rules of the type, name and policy, and
// against the limits on shards.
func (w *world) judgeWorkerGrant(s *metadata.State, a Applied, ch Change) {
	t, to := s.Type(workerType), chosenOwner(s, a.Entry, ch)
	if to.IsZero() {
		return
	}
	w.judgeTerms(s, a, ch)
	zone, name := t.NodeOf(to).Zone, t.Item(uint32(ch.Key.Shard))
	switch {
	case !zonePermitted(s.Rules(workerType).Require, zone):
		w.fail("I33", "entry %d (%s) gives %v to %v, which its type forbids", a.Index, a.Entry.Kind, ch.Key, to)
	case name != nil && !zonePermitted(name.Require, zone):
		w.fail("I46", "entry %d (%s) gives %v to %v, which its name forbids", a.Index, a.Entry.Kind, ch.Key, to)
	case len(shardsFor(s, t, to)) > int(w.workers.settings.MaxShards):
		w.fail("max_shards", "entry %d (%s) gives %v to %v, which is full", a.Index, a.Entry.Kind, ch.Key, to)
	}
}

// zonePermitted evaluates a rule of the worker type or of a name. The simulation's rules name one zone, or are empty.
func zonePermitted(rule, zone string) bool { return rule == "" || rule == "zone="+zone }

// judgeHolds checks I38. A hold begins only in a step of its worker, and an owner changes only by an entry.
func (w *world) judgeHolds() {
	x, holders := &w.workers, map[uint32]*worker{}
	if w.opts.names {
		w.judgeNamedHolds()
	}
	for _, k := range x.all {
		for _, g := range k.holder.Holds(k.now()) {
			i := g.Shard()
			if other := holders[i]; other != nil {
				w.fail("I38", "%v and %v both hold shard %d", other.member, k.member, i)
			}
			holders[i] = k
			if int(i) >= len(x.owners) || x.owners[i].Owner != k.member || x.owners[i].Epoch != g.Epoch() {
				w.fail("I38", "%v holds %v, which the log has taken from it", k.member, g)
			}
		}
	}
}

// judgeStart checks I39.
func (w *world) judgeStart(k *worker, c holder.Start) {
	x, now := &w.workers, hold{k.member, c.Grant.Epoch()}
	last := x.lastHold[c.Grant.Shard()]
	if now != last && now.epoch <= last.epoch {
		w.fail("I39", "%v starts %v after %v had epoch %d", k.member, c.Grant, last.by, last.epoch)
	}
	if w.opts.names {
		w.judgeNamedStart(k, c)
	} else if int(c.Shards) != len(x.owners) {
		w.fail("I39", "%v starts a shard of %d, and the type has %d", k.member, c.Shards, len(x.owners))
	}
	if last.by != now.by {
		x.counts.changes++
	}
	x.lastHold[c.Grant.Shard()] = now
}

// awaitsWorkers checks I40, and reports whether the run has to go on for it.
func (w *world) awaitsWorkers() bool {
	x := &w.workers
	if !w.opts.workers {
		return false
	}
	if x.last.began {
		return w.awaitsLastFault()
	}
	if x.settleBy == 0 {
		x.settleBy = w.now + int64(workersSettle)
	}
	// The requests that should have ended these may have been lost.
	w.ask(coordinator.SetRule{Body: protocol.SetRule{Type: workerType, Rule: protocol.RuleRequire}}, nil)
	for _, k := range x.all {
		w.ask(coordinator.DrainType{Node: k.member.Node, Type: workerType}, nil)
		k.post(0, holder.HealthChecked{}) // a pause may have put the recovery before the fault
	}
	held, waiting, want := 0, 0, len(x.owners)
	for _, k := range x.all {
		held, waiting = held+len(k.holder.Holds(k.now())), waiting+len(k.preparing)
	}
	if w.opts.names {
		want = w.placeableNames()
		for i, r := range x.owners {
			w.ask(coordinator.PinShard{Type: workerType, Shard: r.Shard, Name: w.nameOf(uint32(i))}, nil)
		}
	}
	if w.opts.mixed != 0 { // I48 has judged that
		want = 0
	}
	unannounced := slices.ContainsFunc(x.owners, func(r protocol.ShardRecord) bool { return r.Starting })
	if held >= want && len(x.owners) > 0 && waiting == 0 && !unannounced {
		return !w.opts.names && w.opts.mixed == 0 && w.awaitsLastFault()
	}
	if w.now > x.settleBy {
		w.fail("I40", "%d workers hold %d of %d shards, and prepare %d: %v", len(x.all), held, want, waiting, x.owners)
	}
	return true
}
