// Package peers holds what a node knows of the members of its cluster, and passes it on to the node's parts.
//
// Three sources speak of a member. Gossip says who is there, and is a hint: anybody may take part who has its key. The
// coordinator says whom it has registered, and that counts. The transport says which streams stand. They speak from
// goroutines of their own and in any order, and so no word of one takes away what another has said.
//
// What is known is passed on in one place, tell. Two locks keep that in order. Whoever tells holds telling, and only
// then looks at what is known: so the last word that a part hears is the newest. mu guards what is known. It is held
// for a moment, and nobody is called under it; telling is taken before it.
package peers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Peers is what one node knows of the others, and of how they see it. Its methods may be called from any goroutine.
type Peers struct {
	self sharding.Member

	telling  sync.Mutex
	audience *Audience // nil until all parts of the node stand

	mu sync.Mutex
	// members are those that gossip knows, sorted by name, and registered those that the coordinator does. Both lists
	// are replaced as a whole: whoever has one may keep it.
	members    []gossip.Member
	registered []protocol.MemberRecord
	away       map[sharding.NodeID]time.Time // since when a member is not up
	unreached  map[sharding.Member]time.Time // since when a server is up, but out of the leader's reach
	departed   map[sharding.Member]bool      // who was registered, and may still answer
	streams    map[sharding.Member]streams   // the data streams that stand
	broken     map[sharding.Member]time.Time // when a connection to a member broke last
	leaving    map[sharding.Member]bool      // whose raft servers this node, as leader, takes out at their wish
	ending     map[sharding.Member]bool      // who has told this node, as leader, that it ends
	retired    bool                          // this node takes no new messages for its routees

	// cutOff has the last conditions of members that lost their registration during a network fault.
	cutOff map[sharding.Member]protocol.Conditions
}

// streams says which data streams stand between this node and a peer.
type streams struct{ in, out bool }

// New makes the peers of a node that has heard of nobody yet.
func New(self sharding.Member) *Peers {
	return &Peers{
		self:     self,
		away:     map[sharding.NodeID]time.Time{},
		departed: map[sharding.Member]bool{},
		streams:  map[sharding.Member]streams{},
		broken:   map[sharding.Member]time.Time{},
		leaving:  map[sharding.Member]bool{},
		ending:   map[sharding.Member]bool{},
		cutOff:   map[sharding.Member]protocol.Conditions{},
	}
}

// HearGossip takes all members that gossip knows, sorted by name.
func (p *Peers) HearGossip(members []gossip.Member) {
	p.mu.Lock()
	p.members = members
	known := map[sharding.NodeID]sharding.Incarnation{}
	for _, m := range members {
		known[m.Name] = m.Incarnation
		if m.Status == gossip.Up {
			delete(p.away, m.Name)
		} else if _, seen := p.away[m.Name]; !seen {
			p.away[m.Name] = time.Now()
		}
	}
	maps.DeleteFunc(p.away, func(name sharding.NodeID, _ time.Time) bool {
		_, is := known[name]
		return !is
	})
	gone := func(m sharding.Member, _ bool) bool { return known[m.Node] != m.Incarnation }
	maps.DeleteFunc(p.leaving, gone)
	maps.DeleteFunc(p.ending, gone)
	maps.DeleteFunc(p.cutOff, func(m sharding.Member, _ protocol.Conditions) bool { return gone(m, true) })
	p.mu.Unlock()
	p.tell(everything)
}

// HearCoordinator takes all members that the coordinator has registered.
func (p *Peers) HearCoordinator(registered []protocol.MemberRecord) {
	p.mu.Lock()
	for _, r := range p.registered {
		p.departed[r.Member] = true
		if !r.Conditions.Connected() {
			p.cutOff[r.Member] = r.Conditions
		}
	}
	for _, r := range registered {
		delete(p.departed, r.Member)
		delete(p.cutOff, r.Member)
	}
	p.registered = registered
	p.mu.Unlock()
	p.tell(addresses | routees)
}

// HearStream takes that a data stream stands, or has ended. With its last one a departed node is gone, as when it was
// killed.
func (p *Peers) HearStream(m sharding.Member, d transport.Direction, stands bool) {
	p.mu.Lock()
	now := p.streams[m]
	if d == transport.In {
		now.in = stands
	} else {
		now.out = stands
	}
	if now == (streams{}) {
		delete(p.streams, m)
	} else {
		p.streams[m] = now
	}
	isGone := p.departed[m] && now == streams{}
	p.mu.Unlock()
	if isGone {
		p.tell(addresses | routees)
	}
}

// SetLeaving notes that raft servers of members are taken out at their own wish, or that they stay after all.
func (p *Peers) SetLeaving(members []sharding.Member, leave bool) {
	p.mu.Lock()
	for _, m := range members {
		if leave {
			p.leaving[m] = true
		} else {
			delete(p.leaving, m)
		}
	}
	p.mu.Unlock()
	p.tell(servers)
}

// SetEnding notes that a member ends.
func (p *Peers) SetEnding(m sharding.Member) {
	p.mu.Lock()
	p.ending[m] = true
	p.mu.Unlock()
	p.tell(servers)
}

// Retire sends messages for routees to other nodes from now on, as this one ends.
func (p *Peers) Retire() {
	p.mu.Lock()
	p.retired = true
	p.mu.Unlock()
	p.tell(routees)
}

// Members lists those that gossip knows, sorted by name.
func (p *Peers) Members() []gossip.Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.members
}

// Registered lists those that the coordinator has registered, as this node's shard map has them.
func (p *Peers) Registered() []protocol.MemberRecord {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.registered
}

// Conditions returns the health of a registered member.
func (p *Peers) Conditions(m sharding.Member) protocol.Conditions {
	for _, r := range p.Registered() {
		if r.Member == m {
			return r.Conditions
		}
	}
	return nil
}

// LastConditions is Conditions for operators. The log forgets a member whose lease expires. If that member had a
// network fault and is still running, its last conditions explain why it does not register again.
func (p *Peers) LastConditions(m gossip.Member) protocol.Conditions {
	p.mu.Lock()
	last := p.cutOff[m.Identity()]
	p.mu.Unlock()
	if last != nil && m.Status == gossip.Up {
		return last
	}
	return p.Conditions(m.Identity())
}

// Others lists the members that gossip has as up, without this node.
func (p *Peers) Others() (up []gossip.Member) {
	for _, m := range p.Members() {
		if m.Status == gossip.Up && m.Name != p.self.Node {
			up = append(up, m)
		}
	}
	return up
}

// Named gives the member of that name, up or not.
func (p *Peers) Named(name sharding.NodeID) (gossip.Member, bool) {
	return p.find(func(m gossip.Member) bool { return m.Name == name })
}

// Running gives the member that runs a raft server by its own word, up or not.
func (p *Peers) Running(server sharding.Incarnation) (gossip.Member, bool) {
	return p.find(func(m gossip.Member) bool { return m.Server == server })
}

func (p *Peers) find(is func(gossip.Member) bool) (gossip.Member, bool) {
	members := p.Members()
	if i := slices.IndexFunc(members, is); i >= 0 {
		return members[i], true
	}
	return gossip.Member{}, false
}

// IsUp says whether gossip has this very process as up.
func (p *Peers) IsUp(m sharding.Member) bool {
	now, known := p.Named(m.Node)
	return known && now.Identity() == m && now.Status == gossip.Up
}

// CountUp says how many of these raft servers are on members that gossip has as up.
func (p *Peers) CountUp(servers []sharding.Incarnation) (up int) {
	for _, m := range p.Members() {
		if m.Status == gossip.Up && slices.Contains(servers, m.Server) {
			up++
		}
	}
	return up
}

// LeavesRaft says that a member, by its own word, is a raft server no more.
func (p *Peers) LeavesRaft(m sharding.Member) bool {
	now, known := p.Named(m.Node)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leaving[m] || known && now.Identity() == m && now.Server.IsZero()
}
