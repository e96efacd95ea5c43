package coordinator

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Delta gives what changed in the map since revision from, as of now: a full
// map where from is zero, unknown, or too long ago.
func (s *State) Delta(term uint64, from sharding.Revision) *protocol.ShardMapUpdate {
	return s.delta(term, from, func(t *typeState, since uint64) (records []protocol.ShardRecord) {
		changed := t.changedSince(since)
		records = slices.Grow(records, len(changed))
		for _, i := range changed {
			records = append(records, s.record(t, i))
		}
		return records
	})
}

func (s *State) needsFullMap(from sharding.Revision) bool {
	return from.Index == 0 || from.Index > s.revision.Index || from.Index < s.goneFrom
}

func (s *State) delta(
	term uint64, from sharding.Revision, records func(t *typeState, since uint64) []protocol.ShardRecord,
) *protocol.ShardMapUpdate {
	u := &protocol.ShardMapUpdate{Term: term, From: from, To: s.revision, LeaseVoters: s.leaseVoters.Version}
	u.Held = s.held
	if s.needsFullMap(from) {
		u.From, u.Full = sharding.Revision{}, true
		u.Drops = s.Drops()
	}
	since := u.From.Index
	for _, t := range s.types {
		if !u.Full && t.changed <= since && t.created <= since {
			continue
		}
		u.Types = append(u.Types, protocol.TypeDelta{
			Type: t.name, NumShards: t.numShards, Shards: records(t, since), Initial: t.reshard.Initial,
			Doubling: t.isDoubling(), KeySeparator: t.separator, Projections: t.projections, LostAt: t.lostAt,
		})
	}
	for _, n := range s.members() {
		if u.Full || s.slots[n].reg.changed > since {
			u.Members = append(u.Members, s.memberRecord(n))
		}
	}
	for _, g := range s.gone {
		if _, reg := s.registered(g.member); !u.Full && g.index > since && reg == nil {
			u.Gone = append(u.Gone, g.member)
		}
	}
	return u
}

// changedSince gives the shards that entries after index have changed, by number. What is
// recent costs what has changed, and not a look at all shards: each entry is published.
func (t *typeState) changedSince(index uint64) (changed []uint32) {
	if index < t.recentFrom {
		for i, c := range t.changedAt {
			if c > index {
				changed = append(changed, uint32(i))
			}
		}
		return changed
	}
	for k := len(t.recent) - 1; k >= 0 && t.recent[k].index > index; k-- {
		changed = append(changed, t.recent[k].shard)
	}
	slices.Sort(changed)
	return slices.Compact(changed)
}

// publish sends each member that has registered with this leader what its map lacks.
func (m *Machine) publish() {
	s := m.state
	if m.published == s.revision && m.draft == nil {
		return
	}
	full := m.finishDraft()
	if m.published == s.revision && full == nil {
		return
	}
	m.published = s.revision
	for _, n := range s.members() {
		who := s.slots[n].member
		switch p := m.peers[who]; {
		case p == nil || !p.synced || p.sent == s.revision:
		case full != nil && s.needsFullMap(p.sent):
			m.sendMap(who, p, full)
		case !m.awaitsDraft(p):
			m.sendMap(who, p, m.updateFrom(p.sent))
		}
	}
}

func (m *Machine) publishTo(who sharding.Member, p *peer) {
	if p.synced && p.sent != m.state.revision && !m.awaitsDraft(p) {
		m.sendMap(who, p, m.updateFrom(p.sent))
	}
}

// updateFrom returns the parts of a delta. It makes each once in a step, because most members lack the same.
func (m *Machine) updateFrom(from sharding.Revision) []*protocol.ShardMapUpdate {
	if m.updates == nil {
		m.updates = map[sharding.Revision][]*protocol.ShardMapUpdate{}
	}
	if parts := m.updates[from]; parts == nil || parts[0].To != m.state.revision {
		m.updates[from] = m.state.Delta(m.term, from).Parts(m.cfg.MapPart)
	}
	return m.updates[from]
}

// draft is a full map that is too large to be made in one step. Shards that change meanwhile are corrected at the end,
// so the result is the map of that moment. All members that need a full map by then share it.
type draft struct {
	began   uint64           // index of the log
	next    sharding.Instant // of the next slice
	records map[*typeState][]protocol.ShardRecord
}

// awaitsDraft reports whether a member has to wait for a draft, and begins one if so.
func (m *Machine) awaitsDraft(p *peer) bool {
	if !m.state.needsFullMap(p.sent) {
		return false
	}
	shards := uint32(0)
	for _, t := range m.state.types {
		shards += t.numShards
	}
	if m.draft == nil && shards > sharding.MaxShards {
		m.draft = &draft{began: m.state.index, records: map[*typeState][]protocol.ShardRecord{}}
	}
	return m.draft != nil
}

// finishDraft works on the draft, and returns its parts once it is complete.
func (m *Machine) finishDraft() []*protocol.ShardMapUpdate {
	s, d := m.state, m.draft
	if d == nil || m.at < d.next { // not hasTime: a node without a map serves nothing, so it comes first
		return nil
	}
	for _, t := range s.types {
		records := slices.Grow(d.records[t], int(t.numShards)-len(d.records[t]))
		for len(records) < int(t.numShards) && m.effort < maxEffort {
			records = append(records, s.record(t, uint32(len(records))))
			m.charge(1, costOfRecord)
		}
		if d.records[t] = records; len(records) < int(t.numShards) {
			d.next = m.at.Add(2 * maxEffort)
			return nil
		}
	}
	m.draft = nil
	return s.delta(m.term, sharding.Revision{}, func(t *typeState, _ uint64) []protocol.ShardRecord {
		records := d.records[t]
		for _, i := range t.changedSince(d.began) {
			records[i] = s.record(t, i)
		}
		if !slices.Contains(t.changedAt, 0) {
			return records
		}
		return slices.DeleteFunc(records, func(r protocol.ShardRecord) bool { return t.changedAt[r.Shard] == 0 })
	}).Parts(m.cfg.MapPart)
}

// sendMap sends the parts of an update, which receivers share and must not change.
func (m *Machine) sendMap(who sharding.Member, p *peer, parts []*protocol.ShardMapUpdate) {
	if !p.applied.Less(p.sent) {
		p.lacks = m.at
	}
	p.sent = m.state.revision
	for _, u := range parts {
		m.send(who, u)
	}
}

// homesPerAnswer bounds what one question sends at once, for the sake of what else is to go to that
// node: its lease's acknowledgements. The map tells of the others, and who still lacks one asks again.
const homesPerAnswer = 1024

// getShardHome answers for shards that have a home, and wishes one for the others: the map tells of it.
func (m *Machine) getShardHome(from sharding.Member, msg *protocol.GetShardHome) {
	t := m.state.typeAt(msg.Type)
	if t == nil {
		return
	}
	r := m.run(t)
	told := 0
	for _, shard := range msg.Shards[:min(len(msg.Shards), int(t.numShards))] { // each once is all that anybody needs
		i := uint32(shard)
		switch {
		case i >= t.numShards || t.isAlias(i):
		case t.state[i] == protocol.Unassigned && t.storeOf(i) == 0:
			r.scheduler.Allocate(i, protocol.CauseContact)
		case told < homesPerAnswer:
			told++
			m.send(from, &protocol.ShardHome{Term: m.term, Type: t.name, Shard: m.state.record(t, i)})
		}
	}
}
