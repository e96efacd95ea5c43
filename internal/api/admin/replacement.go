package admin

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A node that starts with an empty disk may replace one that is gone, under any name. Whoever replaces machines goes on
// to the next as soon as it is ready. So it is not ready before the lost replicas and the lost vote are restored.

// replacement looks for those losses.
type replacement struct {
	shardMap ShardMap
	regions  []protocol.RegionInfo
	peers    *peers.Peers
	roll     *rollCall
}

func newReplacement(c Config) *replacement {
	call := func(m sharding.Member) error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*rpc.QueryTimeout)
		defer cancel()
		return c.Calls.Query(ctx, m, callMailboxes, nil, new(uint64)) // any cheap call would do
	}
	return &replacement{c.ShardMap, c.Regions(), c.Peers,
		&rollCall{call: call, answers: map[sharding.Member]*rollCallAnswer{}}}
}

// resumeReplacement reports whether the node has started empty and has not been ready since. A file carries that over
// a restart, and finish removes it.
func resumeReplacement(path string, empty bool, log *slog.Logger) (replaces bool, finish func()) {
	if _, err := os.Stat(path); err != nil {
		if !empty {
			return false, func() {}
		}
		if err := datadir.WriteFile(path, nil); err != nil {
			log.Warn("if this node restarts, it may report ready before its replicas are rebuilt", "error", err)
		}
	}
	return true, sync.OnceFunc(func() { _ = os.Remove(path) }) // if it stays, the next start checks again
}

// shardsToRebuild lists the shards that have lost a replica and have a host for another. last says that one of them is
// down to a single replica.
func (r *replacement) shardsToRebuild() (places []replication.Place, last bool) {
	running := r.peers.RunningVolumes()
	present := sync.OnceValue(func() peers.Volumes { return r.presentVolumes(running) })
	for _, g := range r.regions {
		if !g.Hosts || g.MostStandbys() == 0 {
			continue
		}
		hosts := hostStores(g.Type, r.peers.Registered())
		shards, _ := r.shardMap.Records(g.Type)
		for s := range session.Allocated(shards) {
			if s.Copies != nil && needsRebuild(s, g.MostStandbys(), hosts, running, present()) {
				places = append(places, replication.Place{Type: g.Type, Shard: s.Shard})
				last = last || present().InSync(s) <= 1
			}
		}
	}
	return places, last
}

// presentVolumes returns those of the running volumes whose nodes have answered.
func (r *replacement) presentVolumes(running peers.Volumes) peers.Volumes {
	stores := map[sharding.Member]sharding.Incarnation{}
	for _, m := range r.peers.Registered() {
		if running[m.Info.Store] != "" {
			stores[m.Member] = m.Info.Store
		}
	}
	present := peers.Volumes{}
	for m := range r.roll.present(slices.Collect(maps.Keys(stores))) {
		present[stores[m]] = m.Node
	}
	return present
}

// needsRebuild counts only replicas that are present: the set of an idle shard names a lost one for a while.
func needsRebuild(s *protocol.ShardRecord, standby int, hosts []sharding.Incarnation,
	running, present peers.Volumes) bool {
	c, left := s.Copies, present.InSync(s)
	isSpare := func(store sharding.Incarnation) bool { return running[store] != "" && !c.Has(store) }
	return running.InSync(s) > 0 && left <= standby && (left < len(c.Set) || len(c.Former) > 0) &&
		slices.ContainsFunc(hosts, isSpare)
}

// countPresent counts the Raft servers whose nodes are up and have answered.
func (r *replacement) countPresent(servers []sharding.Incarnation) int {
	var members []sharding.Member
	for _, server := range servers {
		if m, known := r.peers.Running(server); known && r.peers.IsUp(m.Identity()) {
			members = append(members, m.Identity())
		}
	}
	return len(r.roll.present(members))
}

// voteGate keeps a new coordinator unready while a voter is down whose vote it can take, and while the cluster has
// fewer voters than its running servers allow. Like catchUpGate, it stays open, and opens after a timeout.
type voteGate struct {
	server  sharding.Incarnation
	voters  func() ([]sharding.Incarnation, error)
	servers func() ([]sharding.Incarnation, error) // voters and spares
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
	servers, errServers := g.servers()
	switch {
	case time.Since(g.since) >= catchUpStallTimeout:
	case err != nil || errServers != nil || len(voters) == 0:
		return "this coordinator has not received the Raft log yet"
	case (!slices.Contains(voters, g.server) || len(voters)%2 == 0) && g.countUp(voters) < len(voters):
		return "a voter is down, and this coordinator has not replaced it yet"
	case len(voters) < consensus.VotersFor(g.countUp(servers)): // as after the removal of a lost voter
		return "the cluster has too few voters, and a spare has not been promoted yet"
	}
	g.open = true
	return ""
}
