package plan

import (
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

// unknown records something that the plan cannot judge, so that its verdict is not safe.
func (f *findings) unknown(format string, args ...any) {
	f.add(spec.PlanUnknown, "unjudged", format, args...)
}

// checkFigures reports what the state lacks to judge a request. It must precede the change.
func (s *simulation) checkFigures(f *findings, r *spec.PlanRequest, nodeRate float64) {
	isSilent := func(n *model.Node) bool { return n.IsUp() && n.Report == nil }
	if r.Workers == "" && slices.ContainsFunc(s.Nodes, isSilent) {
		f.unknown("some nodes have not reported to this leader yet, so their load and disks are not judged: " +
			"plan again in a moment")
	}
	onNodes := false
	for _, name := range s.State.Types() {
		onNodes = onNodes || !s.Types[name].Workers
		if n := s.from.Types[name].Failing; n > 0 {
			f.unknown("%s of %s failed lately, and may not start as the plan assumes: see drover cluster events",
				scheduler.Count(n, "shard"), name)
		}
	}
	switch {
	case r.LoadFactor <= 1 || r.Workers != "" || !onNodes:
	case !slices.ContainsFunc(s.Nodes, func(n *model.Node) bool { return n.Reported.Rate > 0 }):
		f.unknown("the load of the nodes is not judged, because they have no traffic to multiply")
	case nodeRate == 0:
		f.unknown("the load of the nodes is not judged, because they are too idle to estimate how much traffic one " +
			"can handle: state it with --node-rate")
	}
}

// checkWorkerHealth reports the shards that end up on unhealthy workers. Simulated ones run them in any case.
func (s *simulation) checkWorkerHealth(f *findings, name sharding.TypeName) {
	t, n := s.State.Type(name), 0
	for _, slot := range t.Owners() {
		if slot != 0 && len(s.State.ConditionsAt(slot)) > 0 {
			n++
		}
	}
	if n > 0 {
		f.unknown("%s of %s would be on unhealthy workers, and may not run there: see drover cluster workers "+
			"--problems", scheduler.Count(n, "shard"), name)
	}
}

// checkZones reports the survivors that state no zone, and would be lost if they were in one that is.
func (s *simulation) checkZones(f *findings, r *spec.PlanRequest) {
	members := s.selectable(r.Workers, true)
	zones := map[string]bool{}
	for _, n := range members {
		zones[n.Info.Zone] = zones[n.Info.Zone] || !n.IsUp()
	}
	selectors := filter(r.Lose, IsSelector)
	doubtful := filter(members, func(n *model.Node) bool {
		if !n.IsUp() || n.Info.Zone != "" || n.Change == model.Added {
			return false
		}
		var placed []selector.Labels
		for zone, lost := range zones { // unordered: any match will do
			if lost {
				placed = append(placed, selector.Labels{Name: string(n.Member.Node), Zone: zone, Tags: n.Info.Tags})
			}
		}
		matched, _ := Select(placed, selectors) // the error says that one of them matches nothing
		return len(matched) > 0
	})
	if len(doubtful) > 0 {
		f.unknown("the plan cannot tell whether nodes and workers without a zone are lost too, such as %s: "+
			"give each its zone", doubtful[0].Member.Node)
	}
}
