package membership

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The network can fail between just two nodes. If one of them leads, the other sees no leader although there is one,
// and the rest see a member that is not registered. Neither can tell that from its own view. So a node without a
// leader asks the other Raft servers whom they follow, and every node tracks how long a live member has been
// unregistered.

// partitionHint is the next step when two nodes cannot reach each other.
const partitionHint = "check that the two nodes can reach each other's transport address: routes, firewalls, " +
	"transport.advertise"

// unheardFor is how long a member may be unknown to the coordinator; it is longer than joining takes.
const unheardFor = 5 * time.Second

// connectivity tracks what this node learns about connections between other nodes. The zero value is ready for
// concurrent use.
type connectivity struct {
	mu      sync.Mutex
	heard   time.Time // when there was a leader last, as this node sees it; at first when it started
	other   followedLeader
	unheard map[sharding.Member]time.Time // since when the coordinator does not know members that are up
	told    map[sharding.Member]bool      // the members in unheard that were logged
}

// followedLeader is a leader that this node does not hear from, and a node that follows it.
type followedLeader struct{ Leader, By sharding.NodeID }

// IsZero says that there is none.
func (f followedLeader) IsZero() bool { return f == followedLeader{} }

func (f followedLeader) String() string {
	if f.Leader == f.By {
		return fmt.Sprintf("node %s is the leader and is reachable, but this node receives no heartbeats "+
			"from it", f.Leader)
	}
	return fmt.Sprintf("node %s leads, and node %s follows it: this node does not reach it, or is not reached by it",
		f.Leader, f.By)
}

// observation is what a node sees at one moment.
type observation struct {
	At         time.Time
	Self       sharding.Member
	Leader     sharding.Member // zero: this node hears of none
	Members    []gossip.Member
	Registered []protocol.MemberRecord // by the coordinator
}

// Note records an observation. On the leader it returns warnings about members that have become unreachable.
func (o *connectivity) Note(s observation) (news []string) {
	registered := map[sharding.Member]bool{}
	for _, m := range s.Registered {
		registered[m.Member] = true
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !s.Leader.IsZero() || o.heard.IsZero() {
		o.heard = s.At
	}
	before, told := o.unheard, o.told
	o.unheard, o.told = map[sharding.Member]time.Time{}, map[sharding.Member]bool{}
	if s.Leader.IsZero() || !registered[s.Self] { // what this node knows of the coordinator may be old
		o.told = told
		return nil
	}
	for _, m := range s.Members {
		id := m.Identity()
		if m.Status != gossip.Up || registered[id] {
			continue
		}
		since, known := before[id]
		if !known {
			since = s.At
		}
		o.unheard[id], o.told[id] = since, told[id]
		if silent := s.At.Sub(since); s.Leader == s.Self && silent >= unheardFor && !told[id] {
			o.told[id] = true
			news = append(news, unheardText(id.Node, s.Self.Node, silent))
		}
	}
	return news
}

// Unheard warns of the members that the others see and the coordinator does not hear.
func (o *connectivity) Unheard(leader sharding.NodeID, at time.Time) (warnings []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, since := range o.unheard { // unordered: sorted below
		if silent := at.Sub(since); silent >= unheardFor {
			warnings = append(warnings, unheardText(id.Node, leader, silent))
		}
	}
	slices.Sort(warnings)
	return warnings
}

func unheardText(who, leader sharding.NodeID, silent time.Duration) string {
	if who == leader {
		return fmt.Sprintf("node %s is the leader, but has not been registered as a host for %s: its GET /readyz "+
			"says why",
			who, silent.Round(time.Second))
	}
	return fmt.Sprintf("node %s is up, and the coordinator, node %s, has not heard from it for %s: "+
		"one of the two does not reach the other or rejects its certificate, and node %s has no shards meanwhile",
		who, leader, silent.Round(time.Second), who)
}

// SetOther records a leader that other nodes follow while this node has none. Zero means that none is known.
func (o *connectivity) SetOther(f followedLeader) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.other = f
}

// Other gives that leader.
func (o *connectivity) Other() followedLeader {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.other
}

// LeaderlessFor is how long this node has heard of no leader.
func (o *connectivity) LeaderlessFor(at time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.heard.IsZero() {
		return 0
	}
	return at.Sub(o.heard)
}
