package coordinator

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// This file has what an operator sees of a reshard: the request, its cost and its progress.

// Reshard doubles a type's shards until it has Shards, and resumes a paused reshard. 0 stands for the goal of the
// reshard in progress, or else for one doubling. A doubling cannot be undone, but a lower goal cancels later ones.
type Reshard struct {
	Type   sharding.TypeName
	Shards uint32
}

// PauseReshard lets no further split of a type begin. Those in progress finish.
type PauseReshard struct{ Type sharding.TypeName }

func (Reshard) request()      {}
func (PauseReshard) request() {}

func (m *Machine) reshard(q Reshard) (*protocol.Entry, Result) {
	plan, r := m.PlanReshard(q)
	if r.Code != "" {
		return nil, r
	}
	// A reshard in progress is not refused: each of its splits waits for space.
	if short := slices.IndexFunc(plan.Disks, DiskNeed.Lacks); short >= 0 && !m.state.Type(q.Type).IsDoubling() {
		d := plan.Disks[short]
		return nil, refuse(CodeConflict, "node %s needs %d MiB of free disk space to split the shards of %s, and has "+
			"%d MiB above its reserve: free some space, or add a node", d.Node, (d.Needed+1<<20-1)>>20, q.Type,
			d.Available>>20)
	}
	body := &protocol.Reshard{Type: q.Type, Shards: plan.Goal}
	return &protocol.Entry{Kind: protocol.KindReshard, Reshard: body}, Result{}
}

func pauseReshardEntry(s *metadata.State, q PauseReshard) (*protocol.Entry, Result) {
	t, r := s.FindType(q.Type)
	if t == nil {
		return nil, r
	}
	if !t.IsDoubling() {
		return nil, refuse(CodeConflict, "type %s is not being resharded: it has %d shards", t.Name(), t.NumShards())
	}
	body := &protocol.Reshard{Type: q.Type, Shards: t.Goal(), Paused: true}
	return &protocol.Entry{Kind: protocol.KindReshard, Reshard: body}, Result{}
}

// ReshardPlan is the cost of a Reshard, as far as the nodes have reported the sizes of their shards.
type ReshardPlan struct {
	Goal  uint32
	Bytes uint64     // to be copied, not counting standbys
	Disks []DiskNeed // of the nodes with embedded replicas, by name
}

// DiskNeed is the disk space that a node needs while its shards are split.
type DiskNeed struct {
	Node              sharding.NodeID
	Needed, Available uint64
}

// Lacks reports whether the node has too little space.
func (d DiskNeed) Lacks() bool { return d.Needed > d.Available }

// PlanReshard checks a request, and estimates its cost. Only the leader knows the sizes.
func (m *Machine) PlanReshard(q Reshard) (plan ReshardPlan, r Result) {
	s := m.state
	t, r := s.FindType(q.Type)
	if t == nil {
		return plan, r
	}
	if plan.Goal = cmp.Or(q.Shards, 2*t.NumShards()); q.Shards == 0 && t.IsDoubling() {
		plan.Goal = t.Goal()
	}
	if q.Shards == 0 && t.Resizing() != 0 {
		plan.Goal = t.Resizing()
	}
	if r := s.CheckReshard(&protocol.Reshard{Type: q.Type, Shards: plan.Goal}); r.Code != "" {
		return plan, r
	}
	if t.HasWorkers() {
		return plan, Result{}
	}
	later := uint64(bits.Len32(plan.Goal/t.NumShards()) - 1) // doublings that have not begun
	type usage struct{ total, largest uint64 }
	byStore := map[sharding.Incarnation]usage{}
	for i := range t.NumShards() {
		half, doublings := m.loads.Shard(t, i).Bytes/2, later
		if t.IsAlias(i) {
			continue
		}
		if i < t.Parents() && t.IsDoubling() && t.IsAlias(i+t.Parents()) {
			doublings++
		}
		if plan.Bytes += half * doublings; t.StoreOf(i) == 0 || doublings == 0 {
			continue
		}
		for _, store := range t.Replicas(i).Set {
			byStore[store] = usage{byStore[store].total + half, max(byStore[store].largest, half)}
		}
	}
	for _, n := range s.Slots() {
		who, u := s.MemberAt(n), byStore[s.StoreAt(n)]
		if room := m.splitRoom(who); u.total > 0 && !math.IsInf(room, 1) {
			// The rows of a split are stored twice until its parent is cleaned.
			atOnce := uint64(splitsPerNode * (t.StandbysWanted() + 1))
			plan.Disks = append(plan.Disks, DiskNeed{who.Node, min(u.total, atOnce*u.largest), uint64(max(room, 0))})
		}
	}
	return plan, Result{}
}

// splitRoom is how many bytes the splits on a member may take. It is infinite if the member has not reported its disk.
func (m *Machine) splitRoom(who sharding.Member) float64 {
	if m.refuses(who) {
		return 0
	}
	return m.diskSpace(who)
}

// ReshardStatus is the progress of a type's reshard. Goal equals Shards and Splits is 0 if there is none.
type ReshardStatus struct {
	Initial, Shards, Goal uint32
	Splits, Finished      uint32 // in all doublings of this reshard
	Paused                bool
	Active                []ActiveSplit // by child
	Obstacle              string        // why a split has failed or cannot begin; only the leader knows
}

// ActiveSplit is a split that has begun and is not done.
type ActiveSplit struct {
	Parent, Child sharding.ShardID
	State         protocol.SplitState
	Node          sharding.NodeID // the parent's owner
}

// ReshardStatus returns false for an unknown type.
func (m *Machine) ReshardStatus(name sharding.TypeName) (ReshardStatus, bool) {
	t := m.state.Type(name)
	if t == nil {
		return ReshardStatus{}, false
	}
	status := ReshardStatus{Initial: t.Initial(), Shards: t.NumShards(), Goal: t.Goal(), Paused: t.ReshardPaused()}
	status.Goal = cmp.Or(t.Resizing(), status.Goal)
	if !t.IsDoubling() {
		return status, true
	}
	status.Splits, status.Finished = t.SplitCounts()
	for _, child := range t.ActiveSplits() {
		parent := child - t.Parents()
		if t.SplitOf(child) == protocol.SplitCleaned {
			status.Finished++
		}
		status.Active = append(status.Active, ActiveSplit{
			sharding.ShardID(parent), sharding.ShardID(child), t.SplitOf(child),
			m.state.MemberAt(t.Owner(parent)).Node,
		})
	}
	if r := m.runs[name]; r != nil && r.splitting.count == t.NumShards() {
		status.Obstacle = r.splitting.obstacle
	}
	return status, true
}
