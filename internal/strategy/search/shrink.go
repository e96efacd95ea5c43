package search

import (
	"slices"

	"github.com/droverhq/drover/internal/strategy/finding"
)

// shrinkWork limits the shrinking of one finding to a few seconds, in the unit of history.work.
const shrinkWork = 4_000_000

type shrinker struct {
	*searcher
	best  *history
	found *finding.Finding
	work  int // that is left
}

// shrink simplifies a history for as long as it has a finding of the same name.
func (s *searcher) shrink(h *history, f *finding.Finding) (*history, *finding.Finding) {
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
	f, err := z.play(&h, others)
	z.work -= h.work
	if err != nil || f == nil {
		return false
	}
	z.best, z.found = &h, f
	return true
}

// mapEvents replaces each event, and drops it for nil.
func (h *history) mapEvents(replace func(step, index int, e table) table) {
	for k, s := range h.steps {
		h.steps[k].events = nil
		for i, e := range s.events {
			e = replace(k, i, e)
			if e != nil {
				h.steps[k].events = append(h.steps[k].events, e)
			}
		}
	}
}

// dropEvents drops whole steps, and then single events.
func (z *shrinker) dropEvents() {
	for k := len(z.best.steps) - 1; k >= 0; k = min(k, len(z.best.steps)) - 1 {
		z.try(func(h *history) { h.steps = slices.Delete(h.steps, k, k+1) })
	}
	for k, s := range z.best.steps {
		for i := range slices.Backward(s.events) {
			z.try(func(h *history) {
				h.mapEvents(func(step, index int, e table) table {
					if step == k && index == i {
						return nil
					}
					return e
				})
			})
		}
	}
}

// simplify removes one property of the cluster at a time. What remains is what the finding depends on.
func (z *shrinker) simplify() {
	z.try(func(h *history) { h.load, h.rate = table{"preset": "uniform", "seed": 1}, busyRate })
	z.try(func(h *history) { h.start = inTurn })
	z.try(func(h *history) { h.handoff = 0 })
	z.try(func(h *history) { h.standbys = 0 })
	z.try(func(h *history) { h.standbys = min(h.standbys, 1) })
	for _, key := range []string{"require", "prefer", "limits", "now"} {
		z.try(func(h *history) { h.extras = without(h.extras, key) })
	}
	labels := []string{"weight", "load"}
	if len(z.best.clusters) == 0 { // otherwise the strategy may need the others
		labels = append(labels, "zone", "tags")
	}
	for _, key := range labels {
		z.try(func(h *history) { h.dropLabel(key) })
	}
}

func (h *history) dropLabel(key string) {
	for k, n := range h.nodes {
		h.nodes[k] = without(n, key)
	}
	h.mapEvents(func(_, _ int, e table) table {
		if e["kind"] == "join" {
			return without(e, key)
		}
		return e
	})
}

func (z *shrinker) dropNodes() {
	for size := len(z.best.nodes) / 2; size > 0; size /= 2 {
		for end := len(z.best.nodes); end >= size; end -= size {
			z.try(func(h *history) {
				gone := slices.Clone(h.nodes[end-size : end])
				h.nodes = slices.Delete(h.nodes, end-size, end)
				h.mapEvents(func(_, _ int, e table) table {
					if slices.ContainsFunc(gone, func(n table) bool { return n["name"] == e["node"] }) {
						return nil
					}
					return e
				})
			})
		}
	}
}

// dropShards bisects to within 2 %, which also finds the size at which a strategy runs out of fuel.
func (z *shrinker) dropShards() {
	for passes := 0; z.best.shards-passes > max(1, z.best.shards/50); {
		shards := (passes + z.best.shards) / 2
		kept := z.try(func(h *history) {
			h.shards = shards
			h.mapEvents(func(_, _ int, e table) table {
				if pinned, has := e["shards"].([]any); has {
					isGone := func(shard any) bool { return shard.(int) >= shards }
					return with(e, table{"shards": slices.DeleteFunc(slices.Clone(pinned), isGone)})
				}
				return e
			})
		})
		if !kept {
			passes = shards
		}
	}
}
