package faultsim

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// features is a set of the things that restrict or move shards. A mixed run has some of them, and notes for each type
// those that have had an effect on it, so that a test can tell which have met.
type features uint16

const (
	featureTypeRules  features = 1 << iota // the type's require forbids a member
	featureRequire                         // the Require of a policy forbids a member
	featureCountLimit                      // a member reaches a hard limit on shards
	featurePins                            // a shard is pinned
	featureSwaps                           // an operator swaps the strategy
	featureRestores                        // a backup is restored
	featureColocation                      // a follower goes to its leading shard
	featureSizeLimit                       // a worker has no room for the largest shard under a hard limit on sizes
	featureNames                           // a name with a rule gets a worker
	featureMaxShards                       // a worker reaches worker.max_shards
	featurePrepare                         // a worker starts a shard that it has prepared
	featureKeepFor                         // a shard waits for the worker that has left
	featureDeadly                          // a shard is in quarantine, because it has killed workers
	featureDeclared                        // a name with a declared load starts under a hard limit on sizes
	featureWaiting                         // a shard rightly waits after the faults; every mixed run may have this

	policyFeatures = featureRequire | featureCountLimit | featureSizeLimit
	// workerFeatures apply only to the worker type, which cannot be co-located.
	workerFeatures = featureSizeLimit | featureNames | featureMaxShards | featurePrepare | featureKeepFor |
		featureDeadly | featureDeclared
)

// featureLabels are in the order of the bits.
var featureLabels = []string{
	"type-rules", "require", "count-limit", "pins", "swaps", "restores", "colocation", "size-limit", "names",
	"max-shards", "prepare", "keep-for", "deadly", "declared", "waiting",
}

// These are the faults that a mixed run has only with a feature.
var (
	featureOfFault = map[string]features{
		"pin": featurePins, "swap": featureSwaps, "promote": featureSwaps, "rollback": featureSwaps,
	}
	featureOfWorkerFault = map[int]features{faultPin: featurePins, faultDeadly: featureDeadly}
)

// has reports whether the set has one of some features.
func (f features) has(some features) bool { return f&some != 0 }

func (f features) String() string {
	var labels []string
	for bit, label := range featureLabels {
		if f.has(1 << bit) {
			labels = append(labels, label)
		}
	}
	return strings.Join(labels, ",")
}

// omits reports whether the run is a mixed one without a feature.
func (w *world) omits(f features) bool { return f != 0 && w.opts.mixed != 0 && !w.opts.mixed.has(f) }

// onlyWith returns n, or 0 if the run omits a feature.
func (w *world) onlyWith(f features, n int) int {
	if w.omits(f) {
		return 0
	}
	return n
}

func (w *world) noteFeature(t sharding.TypeName, f features) {
	if w.opts.mixed != 0 {
		w.result.occurred[t] |= f
	}
}

// noteGrant notes the features that have had a part in the choice of an owner.
func (w *world) noteGrant(s *metadata.State, t *metadata.Type, shard uint32, to sharding.Member) {
	if w.opts.mixed == 0 {
		return
	}
	note := func(f features, occurs bool) {
		if occurs {
			w.noteFeature(t.Name(), f)
		}
	}
	terms, held := termsInForce(t), shardsFor(s, t, to)
	for _, slot := range t.Slots() {
		note(featureTypeRules, t.Node(slot).Forbidden)
		note(featureRequire, !terms.permits(shard, s.MemberAt(slot).Node, &s.Registration(slot).Info))
	}
	note(featureCountLimit, !terms.allowsCount(to.Node, len(held)+1))
	if leading := s.Type(t.ColocateWith()); leading != nil {
		note(featureColocation, s.MemberAt(leading.Owner(shard%leading.NumShards())) == to)
	}
	if t.HasWorkers() {
		note(featureSizeLimit, !terms.allowsSize(to.Node, w.totalSize(held)+slices.Max(w.mix.sizes)))
		note(featureMaxShards, len(held) == int(w.workers.settings.MaxShards))
		note(featureNames, t.Named() && t.Item(shard).Require != "")
	}
}

// followFeatures notes the features that show in an entry, or in the state after it.
func (w *world) followFeatures(s *metadata.State, e *protocol.Entry) {
	if e.Restore != nil {
		w.followRestore(s)
	}
	if swap := e.SetStrategy; swap != nil && swap.Cause != protocol.CauseFile && !w.mix.lifted {
		w.noteFeature(swap.Type, featureSwaps)
	}
	if pin := e.PinShard; pin != nil && len(s.Pins(pin.Type)) > 0 {
		w.noteFeature(pin.Type, featurePins)
	}
	for _, r := range w.workers.owners {
		t, i := s.Type(workerType), uint32(r.Shard)
		if t.IsKept(i) {
			w.noteFeature(workerType, featureKeepFor)
		}
		if t.Reason(i) == metadata.ReasonQuarantined {
			w.noteFeature(workerType, featureDeadly)
		}
	}
}
