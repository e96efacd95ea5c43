package faultsim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// A mixed run combines a random set of features (features.go), mostly with too little capacity. It turns on the
// options that have those features, so their faults and checks are the usual ones. Only its end differs, because some
// shards rightly have no owner:
//
//  1. The faults end, last of all a deadly shard. Policies, rules and pins stay, and no shard may wait that a member
//     could take (I48).
//  2. The operator lifts all policies and pins. I48 must hold again, and now gives each shard of entities an owner.
//  3. The run closes with the usual checks.

// worldMix is the state of a mixed run.
type worldMix struct {
	sizes   []int // the true sizes of the workers' shards; see sizeOfStart
	limits  worldLimits
	restore worldRestore
	lifted  bool // step 2 has begun
}

const (
	// deadlyFor is the longest that a shard kills workers after the other faults.
	deadlyFor = 25 * time.Second
	// extraWorkers run meanwhile.
	extraWorkers = 6
)

// The hard limits of the policies. There are 3 to 12 shards for 4 to 8 nodes, and 8 to 20 for 3 or 4 workers.
var (
	nodeCountLimits   = []int{1, 2, 3}
	workerCountLimits = []int{2, 3, 5}
	sizeLimits        = []int{45, 70, 100, 150} // sizes are from 10 to 50
)

// drawFeatures returns the features of a seed.
func drawFeatures(seed uint64) features {
	rng, drawn := rand.New(rand.NewPCG(seed, 0xfea7)), featureWaiting
	for f := features(1); f < featureWaiting; f <<= 1 {
		if rng.IntN(5) < 3 {
			drawn |= f
		}
	}
	if !drawn.has(featureNames) || !drawn.has(featureSizeLimit) {
		drawn &^= featureDeclared
	}
	return drawn
}

// withFeatures sets the options that the features need.
func (o Options) withFeatures() Options {
	f := o.mixed
	o.rules, o.policy, o.colocated = f.has(featureTypeRules), f.has(policyFeatures), f.has(featureColocation)
	o.workers, o.names, o.prepare = f.has(workerFeatures), f.has(featureNames), f.has(featurePrepare)
	return o
}

func mixedPolicyName(rules, shards, size int) string {
	return fmt.Sprintf("rules%d-shards%d-size%d", rules, shards, size)
}

// mixedPolicies returns each combination of rules and limits that has some term.
func mixedPolicies() map[string]policyTerms {
	all := map[string]policyTerms{}
	for rules := range len(policyRules) + 1 {
		for _, shards := range slices.Concat([]int{0}, nodeCountLimits, workerCountLimits) {
			for _, size := range slices.Concat([]int{0}, sizeLimits) {
				terms := policyTerms{rules: policyRules[:rules], shards: shards, size: size}
				all[mixedPolicyName(rules, shards, size)] = terms
			}
		}
	}
	delete(all, mixedPolicyName(0, 0, 0))
	return all
}

// anyMixedPolicy returns a policy with most of the run's kinds of terms, so a swap may be stricter, looser or both.
func (w *world) anyMixedPolicy(t sharding.TypeName) string {
	draw := func(f features, choices []int) int {
		if w.omits(f) || w.rng.IntN(6) == 0 {
			return 0
		}
		return choices[w.rng.IntN(len(choices))]
	}
	rules, shards, size := draw(featureRequire, []int{1, 2}), 0, 0
	if t == workerType {
		shards, size = draw(featureCountLimit, workerCountLimits), draw(featureSizeLimit, sizeLimits)
	} else {
		shards = draw(featureCountLimit, nodeCountLimits)
	}
	if rules+shards+size == 0 {
		return strategyNames[w.rng.IntN(len(strategyNames))]
	}
	return mixedPolicyName(rules, shards, size)
}

// useFeatures adapts what the options have drawn.
func (w *world) useFeatures() {
	f, x := w.opts.mixed, &w.workers
	w.result.occurred = map[sharding.TypeName]features{}
	w.clientPause *= 5  // messages are costly, and matter little to placement
	w.digestEvery *= 16 // likewise snapshots
	if !w.opts.workers {
		return
	}
	for range simNames {
		w.mix.sizes = append(w.mix.sizes, 10+w.rng.IntN(41))
	}
	x.strategy = w.anyMixedPolicy(workerType)
	x.settings.MaxShards, x.settings.KeepFor = 100, 0
	if f.has(featureMaxShards) {
		x.settings.MaxShards = 2 + w.rng.Uint32N(3)
	}
	if f.has(featureKeepFor) {
		x.settings.KeepFor = 1000 + w.rng.Int64N(2000)
	}
}

// planFeatures adds the faults that the options lack, or have too seldom.
func (w *world) planFeatures() {
	at := func(f features, times int, do func()) {
		for range w.onlyWith(f, times) {
			w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() {
				w.logf("FAULT", nil, "feature %v", f)
				do()
			})
		}
	}
	at(featureRestores, 1, w.beginRestore)
	at(featureSwaps, 3, func() { w.swapAny(protocol.CauseSwap) })
	at(featurePins, 3, func() { // these stay
		k := w.anyShard()
		w.ask(coordinator.PinShard{Type: k.Type, Shard: k.Shard, Node: w.anyNode().name}, nil)
	})
	if !w.opts.workers {
		return
	}
	at(featurePins, 4, func() { w.pinToAnyWorker(false) })
	at(featureKeepFor, 2, w.restartAnyWorker)
	at(featureDeadly, 1, func() {
		w.poison(w.rng.Uint32N(8), min(w.now+int64(w.upTo(faultsTill)), int64(faultsTill)))
	})
}

// pinToAnyWorker pins a shard for good. Nothing checks a pin that is restored from a backup.
func (w *world) pinToAnyWorker(restored bool) {
	all := w.workers.all
	if len(all) == 0 {
		return
	}
	shard, k := w.rng.Uint32N(8), all[w.rng.IntN(len(all))]
	w.ask(coordinator.PinShard{
		Type: workerType, Shard: sharding.ShardID(shard), Name: w.nameOf(shard), Node: k.member.Node,
		Restored: restored,
	}, nil)
}

// restartAnyWorker has a worker leave, and return under its name with labels that may differ.
func (w *world) restartAnyWorker() {
	all := w.workers.all
	if len(all) == 0 {
		return
	}
	k := all[w.rng.IntN(len(all))]
	k.post(0, holder.LeaveRequested{})
	w.soon(w.upTo(2*time.Second), func() { w.startWorker(k.member.Node) })
}

// endMixed runs the three steps.
func (w *world) endMixed() {
	w.quiet = true
	lift := func() {
		w.logf("FAULT", nil, "the operator lifts all policies and pins")
		w.mix.lifted = true
		w.onceLifted(func() { w.onceNoShardWaits(w.rest) })
	}
	w.poisonLast()
	w.onceHarmless(func() { w.onceNoShardWaits(lift) })
}

// poisonLast makes a shard that has an owner deadly, in most runs with that feature. Among the other faults, few kill
// enough workers for a quarantine. It takes a larger fleet too, or the shard would just wait behind sound ones.
func (w *world) poisonLast() {
	i := slices.IndexFunc(w.workers.owners, func(r protocol.ShardRecord) bool { return !r.Owner.IsZero() })
	if i < 0 || w.omits(featureDeadly) || w.rng.IntN(4) == 0 {
		return
	}
	w.workers.extra = extraWorkers
	for range extraWorkers {
		w.startWorker(sharding.NodeID(fmt.Sprint("pod-", w.workers.started)))
	}
	w.poison(uint32(i), w.now+int64(deadlyFor))
}

// onceHarmless runs f when no shard is deadly, and the fleet has its size again. A quarantine ends that early.
func (w *world) onceHarmless(f func()) {
	x := &w.workers
	if w.result.occurred[workerType].has(featureDeadly) {
		x.deadlyUntil = 0
	}
	next := func() { w.onceHarmless(f) }
	switch {
	case w.now < x.deadlyUntil:
	case x.extra > 0:
		for _, k := range x.all[:min(x.extra, len(x.all))] {
			k.post(0, holder.LeaveRequested{})
		}
		x.extra = 0
	case !slices.ContainsFunc(x.all, func(k *worker) bool { return k.leaving }):
		next = f
	}
	w.schedule(w.now+int64(pollInterval), nil, next)
}

// onceLifted removes the policies and pins, and then runs f.
func (w *world) onceLifted(f func()) {
	var requests []coordinator.Request
	p, plain := w.leaderProc(), w.spec(strategyNames[0])
	for _, n := range w.nodes {
		n.modules[plain.Digest] = true
	}
	if p != nil {
		requests = liftingRequests(p.machine.State(), plain)
	}
	if p != nil && len(requests) == 0 {
		f()
		return
	}
	if w.now > int64(time.Hour) {
		w.fail("setup", "the policies and pins cannot be lifted: %v", describe(requests))
	}
	for _, r := range requests {
		w.ask(r, nil)
	}
	w.schedule(w.now+int64(pollInterval), nil, func() { w.onceLifted(f) })
}

func liftingRequests(s *metadata.State, plain protocol.StrategySpec) (requests []coordinator.Request) {
	for _, t := range s.AllTypes() {
		if policyNamed(t.StrategySpec().Digest) != "" {
			swap := coordinator.SwapStrategy{Type: t.Name(), Spec: plain, Cause: protocol.CauseSwap}
			requests = append(requests, swap)
		}
		for _, i := range t.Pinned() {
			unpin := coordinator.PinShard{Type: t.Name(), Shard: sharding.ShardID(i), Name: t.Record(i).Name}
			requests = append(requests, unpin)
		}
	}
	return requests
}
