package admin

import (
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/data/dataplane"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
	"github.com/droverhq/drover/sharding/protocol"
)

// A node that starts with an empty disk may replace one that is gone, under any name. Whoever replaces machines goes on
// to the next as soon as it is ready. So it is not ready before the lost replicas and the lost vote are restored.

// shardsToRebuild lists the shards that have lost a replica and have a host for another. last says that one of them is
// down to a single replica.
func shardsToRebuild(shardMap ShardMap, regions []protocol.RegionInfo, p *peers.Peers) (
	places []copies.Place, last bool,
) {
	running := p.RunningVolumes()
	for _, r := range regions {
		if !r.Hosts || r.Standby == 0 {
			continue
		}
		hosts := hostStores(r.Type, p.Registered())
		shards, _ := shardMap.Records(r.Type)
		for s := range dataplane.Allocated(shards) {
			if needsRebuild(s, int(r.Standby), hosts, running) {
				places, last = append(places, copies.Place{Type: r.Type, Shard: s.Shard}), last || running.InSync(s) == 1
			}
		}
	}
	return places, last
}

// needsRebuild counts only running replicas: the set of an idle shard names a lost one for a while.
func needsRebuild(s *protocol.ShardRecord, standby int, hosts []sharding.Incarnation, running peers.Volumes) bool {
	c, left := s.Copies, running.InSync(s)
	return c != nil && left > 0 && left <= standby && (left < len(c.Set) || len(c.Former) > 0) &&
		slices.ContainsFunc(hosts, func(store sharding.Incarnation) bool { return running[store] != "" && !c.Has(store) })
}

// voteGate keeps a new coordinator unready while a voter is down whose vote it can take. Like catchUpGate, it stays
// open, and opens after a timeout.
type voteGate struct {
	server  sharding.Incarnation
	voters  func() ([]sharding.Incarnation, error)
	countUp func([]sharding.Incarnation) int

	mu    sync.Mutex
	open  bool
	since time.Time
}

// waitsFor returns why the gate is closed, or "". Call it only once the node has joined.
func (g *voteGate) waitsFor() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open {
		return ""
	}
	if g.since.IsZero() {
		g.since = time.Now()
	}
	voters, err := g.voters()
	switch {
	case time.Since(g.since) >= catchUpStallTimeout:
	case err != nil || len(voters) == 0:
		return "this coordinator has not received the Raft log yet"
	case g.countUp(voters) < len(voters) && (!slices.Contains(voters, g.server) || len(voters)%2 == 0):
		return "a voter is down, and this coordinator has not replaced it yet"
	}
	g.open = true
	return ""
}
