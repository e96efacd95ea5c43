package peers

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// Audience is the parts of a node that have to know of its peers. None of them may wait, in these methods, for whoever
// speaks to Peers: the session, for one, cannot answer while it tells whom the coordinator has registered.
type Audience struct {
	Transport interface {
		SetPeers([]transport.Target)
	}
	Regions interface {
		MembershipChanged()
		Gone(sharding.Member)
	}
	Routers interface {
		SetMembers([]router.Member)
		Gone(sharding.Member)
	}
	// Coordinator is the node's own; nil without that role.
	Coordinator interface {
		Post(coordinator.Event)
		SetKnown([]consensus.Server)
	}
	// Voters selects the coordinators that should vote.
	Voters selector.Selector
	// Coordinate gives a member's network coordinate.
	Coordinate func(sharding.NodeID) (gossip.Coordinate, bool)
}

// news is what has changed, by those who have to hear of it.
type news uint8

const (
	addresses  news = 1 << iota // to the transport: where the others are
	statuses                    // to the coordinator: who is up, and how far away
	servers                     // to raft's reconciler: which coordinators there are
	membership                  // to the regions: register again, somebody may have missed it
	routees                     // to the routers: who may be sent messages, and who answers no more

	everything = addresses | statuses | servers | membership | routees
)

// TellTo begins to pass on what is known, and first tells all of it.
func (p *Peers) TellTo(a Audience) {
	p.telling.Lock()
	p.audience = &a
	p.telling.Unlock()
	p.tell(everything)
}

// TellServers tells raft's reconciler again: how long a server has been away counts there.
func (p *Peers) TellServers() { p.tell(servers) }

// TellStatuses tells the coordinator again: network coordinates change without any other sign.
func (p *Peers) TellStatuses() { p.tell(statuses) }

// tell passes on what is known now. Addresses come first, so that whoever hears of a member can reach it.
func (p *Peers) tell(n news) {
	p.telling.Lock()
	defer p.telling.Unlock()
	a := p.audience
	if a == nil {
		return // TellTo makes up for it
	}
	var gone []sharding.Member
	if n&routees != 0 {
		gone = p.loseDeparted()
	}
	if n&addresses != 0 || len(gone) > 0 {
		a.Transport.SetPeers(p.targets())
	}
	if n&statuses != 0 && a.Coordinator != nil {
		for _, m := range p.Members() {
			a.Coordinator.Post(coordinator.MemberSeen{
				Member: m.Identity(),
				Status: statusOf(m.Status),
				Coord:  coordOf(a.Coordinate(m.Name)),
			})
		}
	}
	if n&servers != 0 && a.Coordinator != nil {
		a.Coordinator.SetKnown(p.servers(a.Voters))
	}
	if n&membership != 0 {
		a.Regions.MembershipChanged()
	}
	if n&routees != 0 {
		a.Routers.SetMembers(p.routees())
	}
	for _, m := range gone { // once the routers know who is left: an ask may go to another node
		a.Routers.Gone(m)
		a.Regions.Gone(m)
	}
}

// loseDeparted forgets the departed nodes that have ended, and gives them. One that ends in order is up, then leaving,
// then left, and still answers what it was asked. It has ended when it fails, or when no data stream is left from or
// to it.
func (p *Peers) loseDeparted() (gone []sharding.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen := p.seen()
	for m := range p.departed { // unordered: each by itself
		status, known := seen[m]
		if _, linked := p.streams[m]; known && status != gossip.Failed && linked {
			continue
		}
		delete(p.departed, m)
		gone = append(gone, m)
	}
	return gone
}

// seen is what gossip says of each process; mu is held.
func (p *Peers) seen() map[sharding.Member]gossip.Status {
	seen := make(map[sharding.Member]gossip.Status, len(p.members))
	for _, m := range p.members {
		seen[m.Identity()] = m.Status
	}
	return seen
}

// targets says where the others are: those that gossip knows, and those that the coordinator has registered, for a
// shard may be on a node that gossip has not told of yet. One that has left, and may still answer, stays: its
// connection ends with it.
func (p *Peers) targets() (targets []transport.Target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	registered := map[sharding.Member]bool{}
	for _, r := range p.registered {
		registered[r.Member] = true
	}
	known := map[sharding.Member]bool{}
	for _, m := range p.members {
		id := m.Identity()
		known[id] = true
		answers := m.Status != gossip.Left || registered[id] || p.departed[id]
		if m.Name != p.self.Node && m.Transport != "" && answers {
			targets = append(targets, transport.Target{Member: id, Addr: m.Transport})
		}
	}
	for _, r := range p.registered {
		if !known[r.Member] && r.Member.Node != p.self.Node && r.Info.Address != "" {
			targets = append(targets, transport.Target{Member: r.Member, Addr: r.Info.Address})
		}
	}
	return targets
}

// servers lists the nodes that can be coordinators. Gossip says who is up, and may say that a server leaves. Which
// server a node runs, and where, counts only as the node registered it over an authenticated connection.
func (p *Peers) servers(voters selector.Selector) (list []consensus.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	registered, reached := map[sharding.Member]protocol.MemberRecord{}, map[sharding.Member]bool{}
	for _, r := range p.registered {
		registered[r.Member] = r
		reached[r.Member] = !slices.ContainsFunc(r.Conditions, cannotVote)
	}
	unreached := map[sharding.Member]time.Time{}
	defer func() { p.unreached = unreached }()
	for _, m := range p.members {
		id := m.Identity()
		s := consensus.Server{
			ID:      m.Server,
			Address: m.Transport,
			Zone:    m.Zone,
			Up:      m.Status == gossip.Up,
			Left:    m.Status == gossip.Left || m.Status == gossip.Leaving,
			Ending:  p.ending[id],
			Leaving: p.leaving[id] || m.Server.IsZero(),
		}
		labels := selector.Labels{Name: string(m.Name), Zone: m.Zone, Tags: m.Tags}
		if r := registered[id]; !r.Info.Server.IsZero() {
			s.ID, s.Address, s.Zone, s.Registered = r.Info.Server, r.Info.Address, r.Info.Zone, true
			labels, s.Forbidden, s.HoldsNothing = LabelsOf(&r), len(r.Forbidden), HoldsNothing(&r)
		}
		s.Excluded = !voters.Matches(labels)
		if s.ID.IsZero() {
			continue
		}
		if since, ok := p.away[m.Name]; ok {
			s.Gone = time.Since(since)
		}
		if s.Up && !reached[id] {
			now := time.Now()
			unreached[id] = cmp.Or(p.unreached[id], now)
			s.CutOff = now.Sub(unreached[id])
		}
		list = append(list, s)
	}
	return list
}

// cannotVote reports whether a condition keeps the leader's entries from a node's log.
func cannotVote(c protocol.Condition) bool { return c.FromLeader || c.OfLog }

// routees lists the nodes that messages for routees may go to: those that the coordinator has registered, and that
// neither drain nor leave. Who drains gets nothing new, and handles what it was sent.
func (p *Peers) routees() (list []router.Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen := p.seen()
	for _, r := range p.registered {
		status, known := seen[r.Member]
		isSelf := r.Member == p.self
		stays := known && status != gossip.Leaving && status != gossip.Left
		if isSelf {
			stays = !p.retired
		}
		if r.Draining || !stays {
			continue
		}
		list = append(list, router.Member{
			Member:  r.Member,
			Roles:   r.Info.Roles,
			Suspect: !isSelf && (status == gossip.Failed || !r.Conditions.Connected() || r.Conditions.Unresponsive()),
		})
	}
	return list
}

func statusOf(s gossip.Status) coordinator.MemberStatus {
	switch s {
	case gossip.Up, gossip.Leaving:
		return coordinator.MemberUp
	case gossip.Left:
		return coordinator.MemberLeft
	}
	return coordinator.MemberFailed
}

func coordOf(c gossip.Coordinate, known bool) pluginapi.Coord {
	if !known {
		return pluginapi.Coord{}
	}
	return pluginapi.Coord{Vec: c.Vec, Error: c.Error, Adjustment: c.Adjustment, Height: c.Height}
}
