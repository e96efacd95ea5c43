package coordinator

import (
	"reflect"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// syncPeers keeps a peer for each registered member, and none for others.
func (m *Machine) syncPeers() {
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		if p := m.peers[who]; p == nil || !p.known {
			if p == nil {
				p = &peer{}
				m.peers[who] = p
			}
			p.known = true
			p.settleAt = m.at.Add(m.cfg.Settle)
			m.leases.Joined(who, m.at.Add(m.ttl()))
		}
	}
	for who := range m.peers { // unordered: each is judged alone
		if _, reg := m.state.Registered(who); reg != nil {
			continue
		}
		m.leases.Forget(who)
		m.loads.Forget(who)
		if p := m.peers[who]; p.registering {
			*p = peer{registering: true, asked: p.asked} // it comes back, and settles anew
		} else {
			delete(m.peers, who)
		}
	}
}

// register answers a node's Register: what is refused, what its map lacks, and what it should be serving and is not.
func (m *Machine) register(from sharding.Member, msg *protocol.Register) {
	for _, inc := range msg.Supersedes {
		old := sharding.Member{Node: from.Node, Incarnation: inc}
		if _, reg := m.state.Registered(old); reg != nil && old != from {
			m.deregister(old, nil, protocol.CauseSuperseded)
		}
	}
	if refused := m.state.CheckRegistration(from, msg); refused != nil {
		m.refuseRegistration(from, msg, refused)
		return
	}
	if m.awaitsHostsInMemory(from, msg) {
		return // the node asks again
	}
	delete(m.offers, msg.Info.Store)
	p := m.peers[from]
	if p == nil {
		p = &peer{}
		m.peers[from] = p
	}
	p.asked = msg
	if p.registering {
		return // the one under way continues with what was asked last
	}
	if _, reg := m.state.Registered(from); reg != nil && m.state.SameRegistration(from, reg, msg) {
		m.registered(from, msg)
		return
	}
	if c := msg.Count; c != nil && *c == (protocol.StoreCount{}) {
		m.emptyAt = m.at
	}
	p.registering = true
	version := m.state.Version() // the entry has only this version's fields
	m.propose(&protocol.Entry{
		Kind:     protocol.KindRegister,
		Register: &protocol.RegisterNode{Member: from, Info: msg.Info, Regions: msg.Regions, Count: msg.Count},
	},
		func(r Result) {
			p.registering = false
			switch {
			case r.Code == "" && needSameEntry(msg, p.asked) && version == m.state.Version():
				m.registered(from, p.asked)
			case r.Code == "" && p.dropping: // a further entry would undo its Deregister
			case r.Code == "": // an acknowledgement would confirm what the log lacks
				m.register(from, p.asked)
			case !undecided(r):
				bad := m.state.CheckStore(from, &msg.Info, msg.Count) // given up while the entry was on its way
				if bad == nil {
					bad = &protocol.Refusal{Code: "cluster", Detail: r.Detail}
				}
				m.registerAck(from, []protocol.Refusal{*bad})
			}
			if _, reg := m.state.Registered(from); reg == nil {
				delete(m.peers, from)
				m.leases.Forget(from)
			}
		})
}

// needSameEntry reports whether two registrations describe the same node and regions.
func needSameEntry(a, b *protocol.Register) bool {
	return reflect.DeepEqual(a.Info, b.Info) && reflect.DeepEqual(a.Regions, b.Regions)
}

// awaitsHostsInMemory reports whether a registration conflicts only with members that this leader has not heard from.
// After a stop of all nodes, those have ended but are still registered. Each soon registers, is superseded, or expires.
func (m *Machine) awaitsHostsInMemory(from sharding.Member, msg *protocol.Register) bool {
	hosts := m.state.HostsInMemory(from, msg.Regions)
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(who sharding.Member) bool {
		p := m.peers[who]
		return p != nil && p.synced && !p.dropping
	})
}

func (m *Machine) refuseRegistration(from sharding.Member, msg *protocol.Register, refused []protocol.Refusal) {
	switch refused[0].Code {
	case protocol.RefusedDiverged:
		m.refuseDiverged(from, msg)
		return
	case protocol.RefusedOldStore:
		m.offered(msg)
		m.evict(msg.Info.Store)
	case "too_large", "cluster", "superseded": // its store has passed the checks
		delete(m.offers, msg.Info.Store)
	}
	m.registerAck(from, refused)
}

// registered follows a registration up: acknowledgement, map, strategies of its file, shards that it should start.
func (m *Machine) registered(from sharding.Member, msg *protocol.Register) {
	p := m.peers[from]
	p.synced = true
	p.sent, p.applied, p.lacks = msg.Applied, msg.Applied, m.at
	m.commitHealth(from) // before its first lease, if it was unhealthy when its last one expired
	m.registerAck(from, m.state.RefusedRegions(from, msg))
	m.publishTo(from, p)
	n, _ := m.state.Registered(from)
	for _, t := range m.state.AllTypes() {
		m.startMissing(t, n, msg.Owned)
	}
	for _, g := range msg.Regions {
		m.proposeFromFile(g)
	}
	m.joined = true
}

// startMissing has a member start the shards that it owns and does not serve.
func (m *Machine) startMissing(t *metadata.Type, n uint32, owned []protocol.TypeShards) {
	serves, mine := make(metadata.ShardSet, (t.NumShards()+63)/64), t.UnorderedShardsOf(n)
	left := len(mine)
	for _, ts := range owned {
		if ts.Type != t.Name() {
			continue
		}
		for _, se := range ts.Shards {
			if i := uint32(se.Shard); t.Owns(i, se.Epoch) && t.Owner(i) == n && !serves.Has(i) {
				serves.Add(i)
				left--
			}
		}
	}
	if left == 0 {
		return
	}
	var missing []uint32
	for i := range mine { // unordered: sorted below
		if t.Owner(i) == n && t.State(i) == protocol.Homed && !serves.Has(i) {
			missing = append(missing, i)
		}
	}
	slices.Sort(missing)
	for _, i := range missing {
		m.queueStart(m.run(t), t, i)
	}
}

func (m *Machine) registerAck(to sharding.Member, refused []protocol.Refusal) {
	id, _ := m.state.ClusterID()
	m.send(to, &protocol.RegisterAck{Term: m.term, ClusterID: id, Revision: m.state.Revision(),
		LeaseTTL: m.state.Settings().LeaseTTL, Refused: refused, Start: m.state.StoreStart(to)})
}

// stopping: the node ends some regions or all. With Drain it waits for its
// shards to be handed off (a drain is always the whole node's).
func (m *Machine) stopping(from sharding.Member, msg *protocol.Stopping) {
	if p := m.peers[from]; p != nil {
		p.recordStoreCount(msg.Count)
	}
	if !msg.Drain {
		m.deregister(from, msg.Types, protocol.CauseStopped)
		return
	}
	if _, reg := m.state.Registered(from); !reg.Draining || !reg.Ends {
		m.propose(&protocol.Entry{
			Kind:     protocol.KindSetDrain,
			SetDrain: &protocol.SetDrain{Member: from, On: true, Ends: true},
		}, func(Result) {})
	}
}

// deregister proposes to end regions. From now on the member gets no acknowledgement:
// one that committed after the entry would cover shards that have a new owner by then.
func (m *Machine) deregister(who sharding.Member, types []sharding.TypeName, cause protocol.Cause) {
	p := m.peers[who]
	if p == nil || p.dropping {
		return
	}
	p.dropping = true
	m.joined = true
	shards := m.state.ShardCount(m.state.SlotOf(who))
	m.expiring += shards
	m.propose(&protocol.Entry{
		Kind: protocol.KindDeregister,
		Deregister: &protocol.Deregister{
			Member: who, Types: types, Cause: cause, Count: m.state.UnrecordedCount(who, p.count),
		},
	},
		func(r Result) {
			p.dropping, m.expiring = false, max(m.expiring-shards, 0)
			m.overdue = m.overdue && !undecided(r) // after a failure, the next tick tries again
		})
}

// memberSeen takes Serf's word: a hint. Leaving ends a candidate; a suspicion or failure does not, its lease does.
func (m *Machine) memberSeen(ev MemberSeen) {
	// A restart shows as another incarnation of the name alone: nobody says that the one before is gone.
	if _, known := m.seen[ev.Member]; !known {
		for who := range m.seen { // unordered: each is judged alone
			if _, reg := m.state.Registered(who); who.Node == ev.Member.Node && reg == nil {
				delete(m.seen, who)
			}
		}
	}
	m.seen[ev.Member] = gossipStatus{ev.Status, ev.Coord}
	if ev.Status == MemberLeft {
		if _, reg := m.state.Registered(ev.Member); reg == nil {
			delete(m.seen, ev.Member)
		}
	}
	m.joined = m.joined || m.active
	if p := m.peers[ev.Member]; ev.Status == MemberUp && m.active && m.state.Created() && (p == nil || !p.synced) {
		// it was not known as up when this term began, or lost the word
		m.send(ev.Member, announcement(m.state, m.term))
	}
}

// callStrangers says who leads to all that are up by Serf's word and have not registered:
// nobody else tells a plain node, and the word may have been lost with a connection.
func (m *Machine) callStrangers() {
	var strangers []sharding.Member
	for who, s := range m.seen { // unordered: sorted below
		if s.status == MemberUp && m.peers[who] == nil {
			strangers = append(strangers, who)
		}
	}
	slices.SortFunc(strangers, func(a, b sharding.Member) int {
		if a.Less(b) {
			return -1
		}
		return 1
	})
	for _, who := range strangers {
		m.send(who, announcement(m.state, m.term))
	}
}

// living gives the members that may get shards now, of the types that they host, sorted by
// name: registered, settled, lease alive, not leaving, the newest incarnation of their name.
func (m *Machine) living() []sharding.Member {
	var out []sharding.Member
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		p := m.peers[who]
		if p == nil || p.dropping || m.at < p.settleAt || m.at > m.leases.Expiry(who, m.ttl()) ||
			m.seen[who].status == MemberLeft ||
			m.state.Newest(who.Node) != n {
			continue
		}
		out = append(out, who)
	}
	return out
}

// livingFor returns the living workers of a worker type, and for another type the living nodes that it is given.
func (m *Machine) livingFor(t *metadata.Type, nodes []sharding.Member) []sharding.Member {
	if f := m.fleetOf(t); f != nil {
		return f.Living()
	}
	return nodes
}

// eager places all shards of an eager type once enough nodes are there, whether
// they host the type or not, and one that does is among them.
func (m *Machine) eager() {
	for _, t := range m.state.AllTypes() {
		r := m.run(t)
		if r.placed || !t.PlacesEagerly(len(m.live)) || len(r.scheduler.Candidates()) == 0 {
			continue
		}
		if m.effort >= maxEffort {
			m.changed = true // the next look goes on
			return
		}
		r.placed = true
		m.charge(int(t.NumShards()), costOfRecord)
		for i := range t.NumShards() {
			if t.State(i) == protocol.Unassigned && t.StoreOf(i) == 0 && !t.IsAlias(i) {
				r.scheduler.Allocate(i, protocol.CauseEager)
			}
		}
	}
}

// refuses says that a member has reported a full or faulty store. The node applies the hysteresis, which thus survives
// an election. One that has not reported to this leader counts as healthy, or every election would move shards.
func (m *Machine) refuses(who sharding.Member) bool {
	l := m.loads.Node(who)
	return l != nil && l.State != nil && l.State.Refuses
}

// watchCandidates compares each type's candidates with those of the last look. A change asks for homes and for
// a pass at once. Time alone changes who is living, so that most looks end there, however many types there are.
func (m *Machine) watchCandidates() {
	live := m.living()
	var refusing []sharding.Member
	for _, who := range live {
		if m.refuses(who) {
			refusing = append(refusing, who)
		}
	}
	if !m.changed && !m.gathering && slices.Equal(live, m.live) && slices.Equal(refusing, m.refusing) {
		return
	}
	m.changed, m.gathering, m.live, m.refusing = false, false, live, refusing
	for _, t := range m.state.AllTypes() {
		if f := m.fleetOf(t); f != nil { // an operator may have changed a drain or a rule
			f.stale = true
			continue
		}
		m.gathering = m.run(t).scheduler.UpdateCandidates(live) || m.gathering
	}
	m.eager()
}
