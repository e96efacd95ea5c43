package search

import (
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/protocol/finding"
)

// shrinkWork limits the shrinking of one finding to a few seconds, in the unit of outcome.work.
const shrinkWork = 4_000_000

type shrinker struct {
	*searcher
	best  *history
	found finding.Finding
	work  int // that is left
}

// shrink simplifies a history for as long as it has a finding of the same name.
func (s *searcher) shrink(h *history, f finding.Finding) (*history, finding.Finding) {
	z := &shrinker{s, h, f, shrinkWork}
	for before := (*history)(nil); before != z.best; {
		before = z.best
		z.dropEvents()
		z.simplify()
		z.dropNodes()
		z.dropShards()
	}
	return z.best, z.found
}

// try keeps a change if the finding remains. A change may make the history invalid, which only rejects it.
func (z *shrinker) try(change func(h *history)) bool {
	h := *z.best
	h.nodes, h.steps = slices.Clone(h.nodes), slices.Clone(h.steps)
	change(&h)
	if z.work <= 0 || len(h.nodes)*len(h.steps) == 0 || h.scenario("", "") == z.best.scenario("", "") {
		return false
	}
	others := slices.DeleteFunc(finding.Names(), func(name finding.Name) bool { return name == z.found.Name })
	out := z.play(&h, others)
	z.work -= out.work
	if out.err != nil || len(out.hits) == 0 {
		return false
	}
	z.best, z.found = out.hits[0].history, out.hits[0].Finding
	return true
}

// editEvents lets a function change each event, and drops those for which it returns false.
func (h *history) editEvents(edit func(e *event) (keep bool)) {
	for k, s := range h.steps {
		h.steps[k].events = nil
		for _, e := range s.events {
			keep := edit(&e)
			if keep {
				h.steps[k].events = append(h.steps[k].events, e)
			}
		}
	}
}

// setShards changes the number of shards, and drops the pins of those beyond it.
func (h *history) setShards(shards int) {
	h.shards = shards
	h.editEvents(func(e *event) bool {
		e.shards = slices.DeleteFunc(slices.Clone(e.shards), func(shard int) bool { return shard >= shards })
		return true
	})
}

// editNodes changes the nodes of the start, and those that join.
func (h *history) editNodes(edit func(*node)) {
	for k := range h.nodes {
		edit(&h.nodes[k])
	}
	h.editEvents(func(e *event) bool {
		if e.kind == lab.Join {
			edit(&e.node)
		}
		return true
	})
}

// dropEvents drops what only makes sense together, then whole steps, and then single events. A part of an upgrade
// cannot go alone, because no placement is judged while versions are mixed.
func (z *shrinker) dropEvents() {
	z.try(func(h *history) {
		h.editEvents(func(e *event) bool {
			e.node.version = ""
			return e.kind != lab.Upgrade
		})
	})
	z.try(func(h *history) {
		away := map[string]bool{}
		h.editEvents(func(e *event) bool {
			away[e.node.name] = away[e.node.name] || e.kind == lab.Away
			return e.kind != lab.Away && (e.kind != lab.Up || !away[e.node.name])
		})
	})
	for k := len(z.best.steps) - 1; k >= 0; k = min(k, len(z.best.steps)) - 1 {
		z.try(func(h *history) { h.steps = slices.Delete(h.steps, k, k+1) })
	}
	for k, s := range z.best.steps {
		for i := range slices.Backward(s.events) {
			z.try(func(h *history) {
				if k < len(h.steps) { // the finding may have moved to an earlier step
					h.steps[k].events = slices.Delete(slices.Clone(h.steps[k].events), i, i+1)
				}
			})
		}
	}
}

// simplify removes one property of the cluster at a time. What remains is what the finding depends on.
func (z *shrinker) simplify() {
	z.try(func(h *history) { h.load, h.rate = &workload{preset: "uniform", seed: 1}, busyRate })
	z.try(func(h *history) { h.editNodes(func(n *node) { n.like = nil }) })
	z.try(func(h *history) { h.start = inTurn })
	z.try(func(h *history) { h.handoff = 0 })
	z.try(func(h *history) { h.reconnect = 0 })
	z.try(func(h *history) { h.metricSkew = 0 })
	z.try(func(h *history) { h.metricMean = 0 })
	z.try(func(h *history) { h.stoppable = false })
	z.try(func(h *history) { h.standbys = 0 })
	z.try(func(h *history) { h.standbys = min(h.standbys, 1) })
	z.try(func(h *history) { h.rules = rules{} })
	z.try(func(h *history) { h.maxMoves = 0 })
	z.try(func(h *history) { h.now = 0 })
	z.try(func(h *history) { h.editNodes(func(n *node) { n.weight = 0 }) })
	z.try(func(h *history) { h.editNodes(func(n *node) { n.other = otherLoad{} }) })
	if len(z.best.clusters) == 0 { // otherwise the strategy may need its labels
		z.try(func(h *history) { h.editNodes(func(n *node) { n.zone = "" }) })
		z.try(func(h *history) { h.editNodes(func(n *node) { n.tags = nil }) })
	}
}

func (z *shrinker) dropNodes() {
	for size := len(z.best.nodes) / 2; size > 0; size /= 2 {
		for end := len(z.best.nodes); end >= size; end -= size {
			z.try(func(h *history) {
				gone := slices.Clone(h.nodes[end-size : end])
				h.nodes = slices.Delete(h.nodes, end-size, end)
				h.editEvents(func(e *event) bool {
					return !slices.ContainsFunc(gone, func(n node) bool { return n.name == e.node.name })
				})
			})
		}
	}
}

// dropShards bisects to within 2 %, which also finds the size at which a strategy runs out of fuel.
func (z *shrinker) dropShards() {
	for passes := 0; z.best.shards-passes > max(1, z.best.shards/50); {
		shards := (passes + z.best.shards) / 2
		kept := z.try(func(h *history) { h.setShards(shards) })
		if !kept {
			passes = shards
		}
	}
}
