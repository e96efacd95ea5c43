package events

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// tellShards makes one event of all shards of a type that an entry has done the same to. The shards of an owner
// that has resigned already have theirs.
func (n *Narrator) tellShards(touched []metadata.TypeShard, resigned map[metadata.TypeShard]bool) {
	if len(touched) == 0 {
		return
	}
	byType := map[sharding.TypeName][]sharding.ShardID{}
	for _, ts := range touched {
		byType[ts.Type] = append(byType[ts.Type], ts.Shard)
	}
	for _, t := range n.State().Types() {
		if shards := byType[t]; shards != nil && n.workerType(t) == nil {
			slices.Sort(shards)
			n.tellType(n.placesOf(t), slices.Compact(shards), resigned)
		}
	}
}

// group is an event that still gathers its shards.
type group struct {
	Event
	decision protocol.Decision
	source   string
}

func (n *Narrator) tellType(p *places, shards []sharding.ShardID, resigned map[metadata.TypeShard]bool) {
	before := p.shares(n.members)
	var groups []group
	for _, shard := range shards {
		x, _ := n.State().Explain(p.name, shard)
		kind, step := p.change(x, n.next.Index)
		if arrived := p.follow(x); arrived != nil {
			groups = append(groups, group{Event: *arrived})
		}
		if kind == "" || resigned[metadata.TypeShard{Type: p.name, Shard: shard}] {
			continue
		}
		source := scheduler.SourceOf(x.Decision.Cause, x.Reason) // from the stored cause, as shard explain has it
		if kind == ShardsHomed {
			x.Decision.Cause = causeOfHome(x.Decision.Cause, step)
		}
		i := slices.IndexFunc(groups, func(g group) bool {
			return g.Kind == kind && g.decision == x.Decision && g.source == source
		})
		if i < 0 {
			i, groups = len(groups), append(groups, group{Event{Kind: kind, Type: p.name}, x.Decision, source})
		}
		groups[i].add(step)
	}

	for _, g := range groups {
		slices.SortFunc(g.Flows, func(a, b Flow) int {
			return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
		})
		if g.Kind == ShardsHomed || g.Kind == ShardsMoving {
			g.Decision = n.decision(p.name, g.decision, before)
			g.Decision.Source = g.source
		}
		g.Text, g.Why = whatShardsDo(&g.Event), whyShardsDo(&g.Event, g.decision.Cause)
		if g.decision.Cause == protocol.CauseHealth { // such an entry concerns one owner
			g.Why += n.whyUnhealthy(g.Flows[0].From)
		}
		n.tell(g.Event)
	}
}

// causeOfHome says why a shard has got its home. The state keeps one cause an entry. If an entry ends a home and gives
// the next one at once, that cause is of the end, and the next home is where a copy of the shard's state was.
func causeOfHome(kept protocol.Cause, s Step) protocol.Cause {
	switch kept {
	case protocol.CauseLapsed, protocol.CauseStopped, protocol.CauseSuperseded, protocol.CauseTimeout,
		protocol.CauseAborted:
		if s.From == s.To {
			return protocol.CauseStore
		}
		return protocol.CauseStandby
	}
	return kept
}

func (n *Narrator) decision(t sharding.TypeName, d protocol.Decision, before []Share) *Decision {
	told := &Decision{Cause: d.Cause, Reason: d.Reason, Verdict: d.Verdict, Leader: n.leader, Before: before}
	if d.Digest != [32]byte{} {
		v, _ := n.State().Strategy(t) // only a decision of the strategy in force is applied
		told.Strategy, told.Digest = nameOf(v.Spec), digest.Digest(d.Digest).String()
	}
	if d.Record != [32]byte{} {
		told.Record = digest.Digest(d.Record).String()
	}
	return told
}

func (n *Narrator) placesOf(t sharding.TypeName) *places {
	shards, _ := n.State().NumShards(t)
	if n.types[t] == nil {
		n.types[t] = newPlaces(t)
	}
	n.types[t].grow(shards)
	return n.types[t]
}
