package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// publish sends each member that has registered with this leader what its map lacks.
func (m *Machine) publish() {
	s := m.state
	if m.published == s.Revision() && m.draft == nil {
		return
	}
	full := m.finishDraft()
	if m.published == s.Revision() && full == nil {
		return
	}
	m.published = s.Revision()
	for _, n := range s.Slots() {
		who := s.MemberAt(n)
		switch p := m.peers[who]; {
		case p == nil || !p.synced || p.sent == s.Revision():
		case full != nil && s.NeedsFullMap(p.sent):
			m.sendMap(who, p, full)
		case !m.awaitsDraft(p):
			m.sendMap(who, p, m.updateFrom(p.sent))
		}
	}
}

func (m *Machine) publishTo(who sharding.Member, p *peer) {
	if p.synced && p.sent != m.state.Revision() && !m.awaitsDraft(p) {
		m.sendMap(who, p, m.updateFrom(p.sent))
	}
}

// updateFrom returns the parts of a delta. It makes each once in a step, because most members lack the same.
func (m *Machine) updateFrom(from sharding.Revision) []*protocol.ShardMapUpdate {
	if m.updates == nil {
		m.updates = map[sharding.Revision][]*protocol.ShardMapUpdate{}
	}
	if parts := m.updates[from]; parts == nil || parts[0].To != m.state.Revision() {
		m.updates[from] = m.state.Delta(m.term, from).Parts(m.cfg.MapPart)
	}
	return m.updates[from]
}

// draft is a full map that is too large to be made in one step. Shards that change meanwhile are corrected at the end,
// so the result is the map of that moment. All members that need a full map by then share it.
type draft struct {
	began   uint64           // index of the log
	next    sharding.Instant // of the next slice
	records map[*metadata.Type][]protocol.ShardRecord
}

// awaitsDraft reports whether a member has to wait for a draft, and begins one if so.
func (m *Machine) awaitsDraft(p *peer) bool {
	if !m.state.NeedsFullMap(p.sent) {
		return false
	}
	shards := uint32(0)
	for _, t := range m.state.AllTypes() {
		shards += t.NumShards()
	}
	if m.draft == nil && shards > sharding.MaxShards {
		m.draft = &draft{began: m.state.Index(), records: map[*metadata.Type][]protocol.ShardRecord{}}
	}
	return m.draft != nil
}

// finishDraft works on the draft, and returns its parts once it is complete.
func (m *Machine) finishDraft() []*protocol.ShardMapUpdate {
	s, d := m.state, m.draft
	if d == nil || m.at < d.next { // not hasTime: a node without a map serves nothing, so it comes first
		return nil
	}
	for _, t := range s.AllTypes() {
		records := slices.Grow(d.records[t], int(t.NumShards())-len(d.records[t]))
		for len(records) < int(t.NumShards()) && m.effort < maxEffort {
			records = append(records, t.Record(uint32(len(records))))
			m.charge(1, costOfRecord)
		}
		if d.records[t] = records; len(records) < int(t.NumShards()) {
			d.next = m.at.Add(2 * maxEffort)
			return nil
		}
	}
	m.draft = nil
	return s.DeltaWith(m.term, sharding.Revision{}, func(t *metadata.Type, _ uint64) []protocol.ShardRecord {
		records := d.records[t]
		for _, i := range t.ChangedSince(d.began) {
			records[i] = t.Record(i)
		}
		return t.WithoutUntouched(records)
	}).Parts(m.cfg.MapPart)
}

// sendMap sends the parts of an update, which receivers share and must not change.
func (m *Machine) sendMap(who sharding.Member, p *peer, parts []*protocol.ShardMapUpdate) {
	if !p.applied.Less(p.sent) {
		p.lacks = m.at
	}
	p.sent = m.state.Revision()
	for _, u := range parts {
		m.send(who, u)
	}
}

// homesPerAnswer bounds what one question sends at once, for the sake of what else is to go to that
// node: its lease's acknowledgements. The map tells of the others, and who still lacks one asks again.
const homesPerAnswer = 1024

// getShardHome answers for shards that have a home, and wishes one for the others: the map tells of it.
func (m *Machine) getShardHome(from sharding.Member, msg *protocol.GetShardHome) {
	t := m.state.Type(msg.Type)
	if t == nil || t.HasWorkers() {
		return
	}
	r := m.run(t)
	told := 0
	for _, shard := range msg.Shards[:min(len(msg.Shards), int(t.NumShards()))] { // each once is all that anybody needs
		i := uint32(shard)
		switch {
		case i >= t.NumShards() || t.IsAlias(i):
		case t.State(i) == protocol.Unassigned && t.StoreOf(i) == 0:
			r.scheduler.Allocate(i, protocol.CauseContact)
		case told < homesPerAnswer:
			told++
			m.send(from, &protocol.ShardHome{Term: m.term, Type: t.Name(), Shard: t.Record(i)})
		}
	}
}
