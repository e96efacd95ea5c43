package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

// phase says when the shards are inspected, which decides whether one without an owner counts as down.
type phase uint8

const (
	atOnce phase = iota // a shard without stored state is about to be allocated, if any node accepts it
	recovered
	withoutQuorum
)

// inspect lists the shards of each type that have a problem.
func (s *simulation) inspect(when phase) map[sharding.TypeName]*spec.PlanShardsView {
	views, accepted := map[sharding.TypeName]*spec.PlanShardsView{}, map[sharding.TypeName]bool{}
	members := s.State.Members()
	belowCount := map[sharding.TypeName]func([]*model.Node) bool{}
	for _, t := range s.State.Types() {
		views[t], belowCount[t] = &spec.PlanShardsView{}, s.countCheck(t)
		accepted[t] = slices.ContainsFunc(members, func(m protocol.MemberRecord) bool { return m.Accepts(t) })
		if s.Types[t].Workers {
			accepted[t] = len(s.Accepting(t)) > 0 || slices.Contains(s.resized, t)
		}
	}
	forbidden := map[*model.Node][]sharding.TypeName{}
	for _, m := range members {
		forbidden[s.ByMember[m.Member]] = m.Forbidden
	}
	for _, w := range filter(s.Workers, s.IsForbidden) {
		forbidden[w] = []sharding.TypeName{w.WorksOn}
	}
	var holders []*model.Node
	hasWorker := s.classCheck()
	for t, r := range s.allShards {
		v, sh, named := views[t.Name], t.Shard(r.Shard), s.NamedType(t.Name)
		holders = s.Holders(holders[:0], r)
		switch {
		case !sh.Exists, named != nil && !named.Wanted(uint32(r.Shard)):
			continue
		case when == atOnce && t.Workers && s.isStuck(t.Name, r):
			v.Down.Add(r.Shard)
			continue
		case when == atOnce && r.State == protocol.Unassigned && accepted[t.Name] && hasWorker(named, r.Shard):
			continue
		case when == withoutQuorum || r.Owner.IsZero() || len(holders) == 0:
			v.Down.Add(r.Shard)
			continue
		}
		if r.Copies != nil && len(holders) < int(r.Copies.Min) {
			v.Blocked.Add(r.Shard)
		}
		if len(holders) < t.Replicas {
			v.UnderReplicated.Add(r.Shard)
		}
		if model.ZonesOf(holders) < min(sh.Zones, t.Replicas) {
			v.FewerZones.Add(r.Shard)
		}
		if belowCount[t.Name](holders) ||
			slices.ContainsFunc(holders, func(n *model.Node) bool { return slices.Contains(forbidden[n], t.Name) }) {
			v.AgainstRule.Add(r.Shard)
		}
	}
	for _, t := range s.State.Types() {
		named := s.NamedType(t)
		for _, list := range []*spec.ShardList{&views[t].Down, &views[t].AgainstRule} {
			for k := 0; named != nil && k < len(list.First); k++ {
				list.Names = append(list.Names, named.Item(uint32(list.First[k])).Name)
			}
		}
	}
	return views
}

// isStuck reports whether a shard of a worker type is down, although a simulated worker would run it at once.
func (s *simulation) isStuck(t sharding.TypeName, r *protocol.ShardRecord) bool {
	_, down := slices.BinarySearch(s.from.Types[t].Down, r.Shard)
	return down || r.Owner.IsZero() && s.State.Type(t).Reason(uint32(r.Shard)) == metadata.ReasonQuarantined
}

// allShards is Shards, and also yields those of worker types that have never had an owner.
func (s *simulation) allShards(yield func(*model.Type, *protocol.ShardRecord) bool) {
	var r protocol.ShardRecord
	for _, name := range s.State.Types() {
		count, _ := s.State.NumShards(name)
		for i := range sharding.ShardID(count) {
			r, _ = s.State.Shard(name, i)
			if t := s.Types[name]; (r.Epoch != 0 || t.Workers) && !yield(t, &r) {
				return
			}
		}
	}
}

// classCheck returns a function that reports whether the rule of a shard's name, if any, permits a worker that may get
// shards.
func (s *simulation) classCheck() func(named *metadata.Type, shard sharding.ShardID) bool {
	known := map[*metadata.Class]bool{}
	return func(named *metadata.Type, shard sharding.ShardID) bool {
		if named == nil {
			return true
		}
		k := named.ClassOf(uint32(shard))
		class := &named.Classes()[k]
		if _, is := known[class]; !is {
			known[class] = slices.ContainsFunc(s.Accepting(named.Name()), func(w *model.Node) bool {
				return named.NodeOf(w.Member).InClass(k)
			})
		}
		return known[class]
	}
}

// countCheck returns a function that reports whether a shard's replicas fall short of the atleast in a type's require.
func (s *simulation) countCheck(t sharding.TypeName) func(holders []*model.Node) bool {
	rules := s.State.Rules(t)
	require, _ := selector.ParseRequire(cmp.Or(rules.Require, rules.InheritedRequire)) // it was checked when set
	least, of := require.Count()
	counts := func(n *model.Node) bool { return of.Matches(n.Labels()) }
	return func(holders []*model.Node) bool {
		return least > 0 && s.Types[t].Replicas > 0 && len(filter(holders, counts)) < least
	}
}

type findings []spec.PlanFinding

func (f *findings) add(verdict, kind, format string, args ...any) {
	*f = append(*f, spec.PlanFinding{Kind: kind, Verdict: verdict, Message: fmt.Sprintf(format, args...)})
}

func isUnsafe(f spec.PlanFinding) bool { return f.Verdict == spec.PlanUnsafe }

// judge fills in the findings and the verdict. more are further findings, which matter only with a quorum.
func (s *simulation) judge(v *spec.PlanView, more ...spec.PlanFinding) {
	f := findings(v.Findings)
	for _, a := range s.Refusals {
		f.add(spec.PlanUnsafe, "refused", "the cluster would refuse this: %s", a.Err)
	}
	if v.Quorum {
		for i := range v.Types {
			s.judgeType(&f, &v.Types[i])
		}
		s.judgeNodes(&f, v.NodeRate)
		s.judgeWorkers(&f)
		f = append(f, more...)
	} else {
		f.add(spec.PlanUnsafe, "quorum", "%d of %s would remain, which is no majority: the whole cluster would stop",
			v.VotersUp, scheduler.Count(v.Voters, "voter"))
	}
	v.Findings, v.Verdict = f, spec.PlanSafe
	for _, verdict := range []string{spec.PlanDegraded, spec.PlanUnknown, spec.PlanUnsafe} {
		if slices.ContainsFunc(f, func(found spec.PlanFinding) bool { return found.Verdict == verdict }) {
			v.Verdict = verdict
		}
	}
}

func (s *simulation) judgeType(f *findings, t *spec.PlanTypeView) {
	shards := func(verdict, kind string, count int, what string) {
		if count > 0 {
			f.add(verdict, kind, "%s of %s would %s", scheduler.Count(count, "shard"), t.Type, what)
		}
	}
	first, last := &t.AtOnce, &t.Recovered
	why := s.whyNoNode(t.Type, last.Down.First)
	shards(spec.PlanUnsafe, "down", max(first.Down.Count, last.Down.Count), "be down"+why)
	shards(spec.PlanUnsafe, "blocked", last.Blocked.Count, "stay below min_replicas, and take no writes")
	shards(spec.PlanUnsafe, "blocked", first.Blocked.Count-last.Blocked.Count,
		"take no writes until a new replica is in sync")
	shards(spec.PlanDegraded, "replicas", last.UnderReplicated.Count,
		fmt.Sprintf("be left with fewer than %d replicas", s.Types[t.Type].Replicas))
	shards(spec.PlanDegraded, "zones", last.FewerZones.Count, "be in fewer zones than now")
	shards(spec.PlanDegraded, "rule", last.AgainstRule.Count, "break the rule require")
	if failure := s.Failures[t.Type]; failure != "" {
		f.add(spec.PlanUnsafe, "strategy", "%s", failure)
	}
	if status, _ := s.Machine.ReshardStatus(t.Type); status.Splits > 0 && !status.Paused && !s.Unsettled {
		f.add(spec.PlanUnsafe, "stuck", "the reshard of %s would not finish: %s", t.Type, status.Obstacle)
	}
}

// whyNoNode returns a clause with what explain would say of the first of some shards for which the constraints leave no
// node, or "".
func (s *simulation) whyNoNode(t sharding.TypeName, shards []sharding.ShardID) string {
	for _, shard := range shards {
		if why := s.Machine.Obstacles(t, shard).NoNode; why != "" {
			return fmt.Sprintf(" (shard %s: %s)", s.State.Type(t).Label(uint32(shard)), why)
		}
	}
	return ""
}

// whyKept is whyNoNode for the first shards of a type that a node owns.
func (s *simulation) whyKept(t sharding.TypeName, n *model.Node) string {
	const examined = 100
	var shards []sharding.ShardID
	owned := s.State.Type(t).ShardsOf(s.State.SlotOf(n.Member))
	for _, i := range owned[:min(len(owned), examined)] {
		shards = append(shards, sharding.ShardID(i))
	}
	return s.whyNoNode(t, shards)
}

// copyReserve returns the free space below which a store takes no copies, as in Tight of internal/storage/pebblestore.
func copyReserve(diskSize float64) float64 { return min(256<<20, diskSize/8) }

// judgeNodes checks drains, disks, and the load unless nodeRate is 0.
func (s *simulation) judgeNodes(f *findings, nodeRate float64) {
	usage := s.Usage()
	for _, n := range s.Nodes {
		u, name := usage[n], n.Member.Node
		if n.Change == model.Drained && u.Shards+u.Standbys > 0 {
			var why string
			for _, t := range s.State.Types() {
				why = cmp.Or(why, s.whyKept(t, n))
			}
			f.add(spec.PlanUnsafe, "stuck", "node %s would keep %s and %s that no other node takes%s", name,
				scheduler.Count(u.Shards, "shard"), scheduler.Count(u.Standbys, "standby"), why)
		}
		free, size := n.Disk(u)
		if lack := copyReserve(size) - free; size > 0 && lack > 0 && u.Bytes > n.Reported.Bytes {
			f.add(spec.PlanUnsafe, "disk", "the disk of node %s would be full: it needs %d MiB more", name,
				uint64(lack)>>20+1)
		} else if n.RefusesData() && u.Bytes > n.Reported.Bytes {
			f.add(spec.PlanUnsafe, "disk", "node %s would have to take copies, but its disk is full or faulty", name)
		}
		if limit := nodeRate * n.Weight(); limit > 0 && u.Rate > limit {
			f.add(spec.PlanUnsafe, "overload", "node %s would get %.0f messages/s, and its limit is %.0f", name,
				u.Rate, limit)
		}
	}
}
