// Package outlook judges connections that are not the node's own, and what a loss of voters means. It asks nobody:
// what a node sees and hears is told to it.
//
// A network can fail between two nodes alone. Where one of them leads, the other hears of no leader while there is
// one, and the rest see a member that nobody has registered. Neither can tell that from what it sees itself. So a node
// that hears of no leader asks the other raft servers whom they follow, and each node notes how long a member that
// gossip has as up has been unknown to the coordinator.
package outlook

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// BetweenTwo is the next step where two nodes do not reach each other.
const BetweenTwo = "see whether each of the two reaches the other's transport: routes, firewalls, transport.advertise"

// unheardFor is how long a member may be unknown to the coordinator; it is longer than joining takes.
const unheardFor = 5 * time.Second

// Outlook is what a node finds out about connections that are not its own. The zero value is ready for use, by any
// goroutine.
type Outlook struct {
	mu      sync.Mutex
	heard   time.Time // when there was a leader last, as this node sees it; at first when it started
	other   Followed
	unheard map[sharding.Member]time.Time // since when the coordinator does not know members that are up
	told    map[sharding.Member]bool      // those of unheard that the log has been told of
}

// Followed is a leader that this node does not hear, and a node that follows it.
type Followed struct{ Leader, By sharding.NodeID }

// IsZero says that there is none.
func (f Followed) IsZero() bool { return f == Followed{} }

func (f Followed) String() string {
	if f.Leader == f.By {
		return fmt.Sprintf("node %s leads and answers, and yet this node hears nothing of it as the leader", f.Leader)
	}
	return fmt.Sprintf("node %s leads, and node %s follows it: this node does not reach it, or is not reached by it",
		f.Leader, f.By)
}

// Sight is what a node sees at one moment.
type Sight struct {
	At         time.Time
	Self       sharding.Member
	Leader     sharding.Member // zero: this node hears of none
	Members    []cluster.Member
	Registered []protocol.MemberRecord // by the coordinator
}

// Note takes what this node sees. On the leader it gives what the log is to be told of members that are not heard.
func (o *Outlook) Note(s Sight) (news []string) {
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
		if m.Status != cluster.Up || registered[id] {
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
func (o *Outlook) Unheard(leader sharding.NodeID, at time.Time) (warnings []string) {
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
		return fmt.Sprintf("node %s coordinates, and has not been let in as a host for %s: its GET /readyz says why",
			who, silent.Round(time.Second))
	}
	return fmt.Sprintf("node %s is up, and the coordinator, node %s, has not heard from it for %s: "+
		"one of the two does not reach the other, and node %s has no shards meanwhile",
		who, leader, silent.Round(time.Second), who)
}

// SetOther notes a leader that others follow while this node hears of none; zero: nobody has told of one.
func (o *Outlook) SetOther(f Followed) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.other = f
}

// Other gives that leader.
func (o *Outlook) Other() Followed {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.other
}

// LeaderlessFor is how long this node has heard of no leader.
func (o *Outlook) LeaderlessFor(at time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.heard.IsZero() {
		return 0
	}
	return at.Sub(o.heard)
}
