package model

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/insync"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// idleDetection is about how long after a lease has expired the owner of a shard without writes misses that replica.
const idleDetection = 10 * time.Second

// copyOverhead is what a copy of any size costs its sender and its receiver in round trips and syncs. It was measured
// in a drain of nearly empty shards, with the default migration.max_at_once.
const copyOverhead = 6 * time.Millisecond

// replicate does the owners' part after some shards have changed. Splits take no simulated time, and copies
// only MoveRounds. Their bytes are counted, and a plan converts them to a duration at the end.
func (m *Model) replicate(shards []metadata.TypeShard) {
	var changes batches[protocol.SetChange]
	var steps batches[protocol.SplitStep]
	seen := make(map[*Shard]bool, len(shards))
	for _, ts := range shards {
		t := m.Types[ts.Type]
		r, _ := m.State.Shard(ts.Type, ts.Shard)
		owner, sh := m.ByMember[r.Owner], t.Shard(ts.Shard)
		if !owner.IsUp() || seen[sh] {
			continue
		}
		seen[sh] = true
		if r.Split >= protocol.SplitFilling && r.Split < protocol.SplitCleaned {
			m.advanceSplit(t, &r, &steps)
		}
		if r.Copies == nil {
			continue
		}
		if to := m.byStore[r.Copies.Joiner()]; to.IsUp() && sh.copiedFor != r.Copies.Task {
			sh.copiedFor = r.Copies.Task
			m.countCopy(owner, to, sh.Bytes)
			m.observeCopy(ts, r.Copies, to)
		}
		if r.Copies.Joiner().IsZero() {
			sh.isNew = sh.isNew && len(r.Copies.Set) < 2
		} else if m.round < sh.copiedIn {
			m.stalled = append(m.stalled, ts)
			continue
		}
		unaware := sh.Write == 0 && r.Granted <= m.startIndex && m.now < start.Add(idleDetection)
		change, differs := m.wantedSet(&r, owner, unaware)
		if differs {
			changes.add(owner, ts.Type, change)
		}
		if slices.ContainsFunc(change.Set, func(store sharding.Incarnation) bool { return !m.byStore[store].IsUp() }) {
			m.stalled = append(m.stalled, ts)
		}
	}
	for _, k := range changes.keys {
		m.receive(k.from, &protocol.ChangeSets{Type: k.typ, Changes: changes.items[k]})
	}
	for _, k := range steps.keys {
		m.receive(k.from, &protocol.AdvanceSplits{Type: k.typ, Steps: steps.items[k]})
	}
}

func (m *Model) countCopy(from, to *Node, bytes uint64) {
	from.sent += bytes
	from.copiesOut++
	to.copiesIn++
	m.Copied += bytes
}

// CopySeconds estimates for how long the node is busy with copies. A rate of 0 is unlimited.
func (n *Node) CopySeconds(rate int64) float64 {
	sending := float64(n.copiesOut) * copyOverhead.Seconds()
	if rate > 0 {
		sending += float64(n.sent) / float64(rate)
	}
	return max(sending, float64(n.copiesIn)*copyOverhead.Seconds())
}

// wantedSet returns the request of an owner whose copy is complete. An unaware owner takes its set for healthy.
func (m *Model) wantedSet(r *protocol.ShardRecord, owner *Node, unaware bool) (protocol.SetChange, bool) {
	replicas := make([]insync.Replica, 0, protocol.MaxStandbys+2)
	for _, store := range r.Copies.Set {
		switch {
		case store == owner.Info.Store:
		case unaware || m.byStore[store].IsUp():
			replicas = append(replicas, insync.Replica{Store: store})
		default:
			replicas = append(replicas, insync.Replica{Store: store, Status: insync.Stalled, Absent: true})
		}
	}
	if joiner := r.Copies.Joiner(); m.byStore[joiner].IsUp() {
		replicas = append(replicas, insync.Replica{Store: joiner, Status: insync.CaughtUp})
	} else if !joiner.IsZero() {
		replicas = append(replicas, insync.Replica{Store: joiner, Status: insync.Lost, Absent: true})
	}
	want, differs := insync.Wanted(r.Copies, owner.Info.Store, replicas, insync.Policy{})
	want.Shard, want.Epoch = r.Shard, r.Epoch
	return want, differs
}

// advanceSplit requests the next step of a split. The child gets half of its parent's load and bytes.
func (m *Model) advanceSplit(t *Type, child *protocol.ShardRecord, steps *batches[protocol.SplitStep]) {
	count, _ := m.State.NumShards(t.Name)
	parent, _ := m.State.Shard(t.Name, child.Shard-sharding.ShardID(count/2))
	by := child
	if child.Split == protocol.SplitLive {
		by = &parent
	}
	owner := m.ByMember[by.Owner]
	if !owner.IsUp() {
		return
	}
	if c, p := t.Shard(child.Shard), t.Shard(parent.Shard); child.Split == protocol.SplitSwitched && !c.Exists {
		p.Scale(0.5)
		p.Entities, p.Bytes = p.Entities/2, p.Bytes/2
		c.CapturedLoad, c.Zones, c.Exists = p.CapturedLoad, p.Zones, true
		c.metrics = slices.Clone(p.metrics)
		m.countCopy(owner, owner, c.Bytes)
	}
	steps.add(owner, t.Name, protocol.SplitStep{Child: child.Shard, Epoch: by.Epoch, To: child.Split + 1})
}
