package coordinator

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// syncPeers keeps a peer for each registered member, and none for others.
func (m *Machine) syncPeers() {
	for _, n := range m.state.members() {
		who := m.state.slots[n].member
		if p := m.peers[who]; p == nil || !p.known {
			if p == nil {
				p = &peer{}
				m.peers[who] = p
			}
			p.known = true
			p.settleAt = m.at.Add(m.cfg.Settle)
			p.lapse = max(p.lapse, m.at.Add(m.ttl())) // time to renew for the first time
		}
	}
	for who := range m.peers { // unordered: each is judged alone
		if _, reg := m.state.registered(who); reg != nil {
			continue
		}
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
		if _, reg := m.state.registered(old); reg != nil && old != from {
			m.deregister(old, nil, protocol.CauseSuperseded)
		}
	}
	if why := m.state.unreadable(&msg.Info); why != "" {
		m.registerAck(from, []protocol.Refusal{{Code: "wire_version", Detail: why}})
		return
	}
	if refused := m.state.refusedByDrop(msg); refused != nil {
		m.registerAck(from, refused)
		return
	}
	bad := m.state.badStore(from, &msg.Info, msg.Count)
	if (bad == nil || bad.Code == protocol.RefusedOldStore) && m.state.diverged(msg) {
		m.refuseDiverged(from, msg)
		return
	}
	if bad != nil {
		m.offered(msg, bad)
		if bad.Code == protocol.RefusedOldStore {
			m.evict(msg.Info.Store)
		}
		m.registerAck(from, []protocol.Refusal{*bad})
		return
	}
	delete(m.offers, msg.Info.Store)
	if why := tooLarge(msg); why != "" {
		m.registerAck(from, []protocol.Refusal{{Code: "too_large", Detail: why}})
		return
	}
	if why := m.state.badRules(msg); why != "" {
		m.registerAck(from, []protocol.Refusal{{Code: "cluster", Detail: why}})
		return
	}
	if m.state.superseded(from) {
		m.registerAck(from, []protocol.Refusal{{
			Code:   "superseded",
			Detail: from.String() + " was superseded by a later process of its node: start it again",
		}})
		return
	}
	p := m.peers[from]
	if p == nil {
		p = &peer{}
		m.peers[from] = p
	}
	p.asked = msg
	if p.registering {
		return // the one under way answers with what was asked last
	}
	if _, reg := m.state.registered(from); reg != nil && m.state.sameRegistration(from, reg, msg) {
		m.registered(from, msg)
		return
	}
	if c := msg.Count; c != nil && *c == (protocol.StoreCount{}) && m.state.hasHealth() {
		m.emptyAt = m.at
	}
	p.registering = true
	m.propose(&protocol.Entry{
		Kind:     protocol.KindRegister,
		Register: &protocol.RegisterNode{Member: from, Info: msg.Info, Regions: msg.Regions, Count: msg.Count},
	},
		func(r Result) {
			p.registering = false
			if r.Code == "" {
				m.registered(from, p.asked)
			} else if !r.isOpen() {
				bad := m.state.badStore(from, &msg.Info, msg.Count) // given up while the entry was on its way
				if bad == nil {
					bad = &protocol.Refusal{Code: "cluster", Detail: r.Detail}
				}
				m.registerAck(from, []protocol.Refusal{*bad})
			}
			if _, reg := m.state.registered(from); reg == nil {
				delete(m.peers, from)
			}
		})
}

// sameRegistration says that a Register brings nothing new: its regions,
// without those that are refused, and its info are known.
func (s *State) sameRegistration(from sharding.Member, reg *registration, msg *protocol.Register) bool {
	n := 0
	for _, g := range s.withoutWrongDatabase(msg.Regions) {
		if t := s.typeAt(g.Type); t != nil && !t.accepts(&g) || t == nil && s.noRoom(&g) != "" {
			continue
		}
		if s.keepsElsewhere(from, &g) != "" {
			continue
		}
		n++
		if !s.hasCopies() {
			g.Standby = 0 // the log does not take it yet
		}
		if !s.hasMinimum() {
			g.MinReplicas = 0
		}
		if s.version < protocol.VersionOfServices {
			g.Database = sharding.Incarnation{}
		}
		if s.version < protocol.VersionOfSplits {
			g.InitialShards = 0
		}
		if !s.hasRules() {
			g.Require, g.Prefer, g.ColocateWith = "", nil, ""
		}
		if s.version < protocol.VersionOfFindings {
			g.Findings, g.Rejection = protocol.FindingPolicy{}, protocol.Rejection{}
		}
		if old := reg.region(g.Type); old == nil || !reflect.DeepEqual(*old, g) {
			return false
		}
	}
	return n == len(reg.regions) && reflect.DeepEqual(reg.info, msg.Info)
}

// registered follows a registration up: acknowledgement, map, strategies of its file, shards that it should start.
func (m *Machine) registered(from sharding.Member, msg *protocol.Register) {
	p := m.peers[from]
	p.synced = true
	p.sent, p.applied, p.lacks = msg.Applied, msg.Applied, m.at
	m.commitHealth(from) // before its first lease, if it was unhealthy when its last one expired
	m.registerAck(from, m.state.refusals(from, msg))
	m.publishTo(from, p)
	n, _ := m.state.registered(from)
	for _, t := range m.state.types {
		m.startMissing(t, n, msg.Owned)
	}
	for _, g := range msg.Regions {
		m.proposeFromFile(g)
	}
	m.joined = true
}

// startMissing has a member start the shards that it owns and does not serve.
func (m *Machine) startMissing(t *typeState, n uint32, owned []protocol.TypeShards) {
	serves, mine := make(scheduler.ShardSet, (t.numShards+63)/64), m.state.indexOf(t).bySlot[n]
	left := len(mine)
	for _, ts := range owned {
		if ts.Type != t.name {
			continue
		}
		for _, se := range ts.Shards {
			if i := uint32(se.Shard); t.owns(i, se.Epoch) && t.owner[i] == n && !serves.Has(i) {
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
		if t.owner[i] == n && t.state[i] == protocol.Homed && !serves.Has(i) {
			missing = append(missing, i)
		}
	}
	slices.Sort(missing)
	for _, i := range missing {
		m.queueStart(m.run(t), t, i)
	}
}

// refusals lists the regions that can't be registered, and why.
func (s *State) refusals(from sharding.Member, msg *protocol.Register) []protocol.Refusal {
	if refused := s.refusedByDrop(msg); refused != nil { // the drop came just before the registration
		return refused
	}
	var out []protocol.Refusal
	for _, g := range msg.Regions {
		if why := s.keepsElsewhere(from, &g); why != "" {
			out = append(out, protocol.Refusal{Type: g.Type, Code: "persistence", Detail: why})
			continue
		}
		num, ok := s.NumShards(g.Type)
		switch {
		case ok && g.KeySeparator != s.KeySeparator(g.Type):
			out = append(out, protocol.Refusal{Type: g.Type, Code: protocol.RefusedKeySeparator,
				Detail: split.OtherSeparator(g.Type, s.KeySeparator(g.Type), g.KeySeparator)})
		case ok && g.InitialShards > 0 && !s.typeAt(g.Type).accepts(&g):
			out = append(out, protocol.Refusal{Type: g.Type, Code: "num_shards",
				Detail: fmt.Sprintf("the rows of type %s were split from %d into %d shards, but not in this cluster: "+
					"adopt the database in a new cluster of this release, with shards = %[2]d", g.Type, g.InitialShards,
					g.NumShards)})
		case ok && num < g.NumShards && split.Reaches(num, g.NumShards):
			out = append(out, protocol.Refusal{Type: g.Type, Code: "num_shards",
				Detail: fmt.Sprintf("type %s has %d shards in this cluster and %d in this node's file: set "+
					"shards = %[2]d, or first run drover cluster reshard %[1]s --shards %[3]d",
					g.Type, num, g.NumShards)})
		case ok && !s.typeAt(g.Type).hasHad(g.NumShards):
			out = append(out, protocol.Refusal{Type: g.Type, Code: "num_shards",
				Detail: fmt.Sprintf("type %s has %d shards in this cluster and %d in this node's file: set "+
					"shards = %d", g.Type, num, g.NumShards, num)})
		case !ok:
			why := s.noRoom(&g)
			if why == "" { // there is room now: with its next registration
				continue
			}
			out = append(out, protocol.Refusal{Type: g.Type, Code: "num_shards", Detail: why})
		}
	}
	return out
}

func (m *Machine) registerAck(to sharding.Member, refused []protocol.Refusal) {
	m.send(to, &protocol.RegisterAck{Term: m.term, ClusterID: m.state.clusterID, Revision: m.state.revision,
		LeaseTTL: m.state.settings.LeaseTTL, Refused: refused, Start: m.state.start(to)})
}

// stopping: the node ends some regions or all. With Drain it waits for its
// shards to be handed off (a drain is always the whole node's).
func (m *Machine) stopping(from sharding.Member, msg *protocol.Stopping) {
	if p := m.peers[from]; p != nil {
		p.hears(msg.Count)
	}
	if !msg.Drain {
		m.deregister(from, msg.Types, protocol.CauseStopped)
		return
	}
	if _, reg := m.state.registered(from); !reg.draining || m.state.hasCopies() && !reg.ends {
		m.propose(&protocol.Entry{
			Kind:     protocol.KindSetDrain,
			SetDrain: &protocol.SetDrain{Member: from, On: true, Ends: m.state.hasCopies()},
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
	shards := m.state.slots[m.state.lookup[who]].shards
	m.expiring += shards
	m.propose(&protocol.Entry{
		Kind:       protocol.KindDeregister,
		Deregister: &protocol.Deregister{Member: who, Types: types, Cause: cause, Count: m.state.news(who, p.count)},
	},
		func(r Result) {
			p.dropping, m.expiring = false, max(m.expiring-shards, 0)
			m.overdue = m.overdue && !r.isOpen() // after a failure, the next tick tries again
		})
}

// sees takes Serf's word: a hint. Leaving ends a candidate; a suspicion or failure does not, its lease does.
func (m *Machine) sees(ev MemberSeen) {
	// A restart shows as another incarnation of the name alone: nobody says that the one before is gone.
	if _, known := m.seen[ev.Member]; !known {
		for who := range m.seen { // unordered: each is judged alone
			if _, reg := m.state.registered(who); who.Node == ev.Member.Node && reg == nil {
				delete(m.seen, who)
			}
		}
	}
	m.seen[ev.Member] = sight{ev.Status, ev.Coord}
	if ev.Status == MemberLeft {
		if _, reg := m.state.registered(ev.Member); reg == nil {
			delete(m.seen, ev.Member)
		}
	}
	m.joined = m.joined || m.active
	if p := m.peers[ev.Member]; ev.Status == MemberUp && m.active && m.state.created && (p == nil || !p.synced) {
		// it was not known as up when this term began, or lost the word
		m.send(ev.Member, m.state.leading(m.term))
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
		m.send(who, m.state.leading(m.term))
	}
}

// living gives the members that may get shards now, of the types that they host, sorted by
// name: registered, settled, lease alive, not leaving, the newest incarnation of their name.
func (m *Machine) living() []sharding.Member {
	var out []sharding.Member
	for _, n := range m.state.members() {
		who := m.state.slots[n].member
		p := m.peers[who]
		if p == nil || p.dropping || m.at < p.settleAt || m.at > m.lapseOf(p) || m.seen[who].status == MemberLeft ||
			m.state.newest(who.Node) != n {
			continue
		}
		out = append(out, who)
	}
	return out
}

// eager places all shards of an eager type once enough nodes are there, whether
// they host the type or not, and one that does is among them.
func (m *Machine) eager() {
	for _, t := range m.state.types {
		r := m.run(t)
		if !t.eager || r.placed || uint32(len(m.live)) < t.expect || len(r.scheduler.Candidates()) == 0 {
			continue
		}
		if m.effort >= maxEffort {
			m.changed = true // the next look goes on
			return
		}
		r.placed = true
		m.charge(len(t.state), costOfRecord)
		for i, st := range t.state {
			if st == protocol.Unassigned && t.storeOf(uint32(i)) == 0 && !t.isAlias(uint32(i)) {
				r.scheduler.Allocate(uint32(i), protocol.CauseEager)
			}
		}
	}
}

// refuses says that a member has reported a full or faulty store. The node applies the hysteresis, which thus survives
// an election. One that has not reported to this leader counts as healthy, or every election would move shards.
func (m *Machine) refuses(who sharding.Member) bool {
	p := m.peers[who]
	return p != nil && p.load != nil && p.load.State != nil && p.load.State.Refuses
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
	for _, t := range m.state.types {
		m.gathering = m.run(t).scheduler.UpdateCandidates(live) || m.gathering
	}
	m.eager()
}
