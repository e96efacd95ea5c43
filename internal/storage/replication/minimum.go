package replication

import (
	"fmt"
	"slices"
)

// C6: nothing commits while the set is smaller than the shard's minimum, so every acknowledged write is on that many
// disks. A replica that stalls at the minimum is retained: removing it would unblock nothing, and it has all committed
// records in case the owner's disk is lost next. The owner reports it to the leader, which names a replacement, and one
// entry swaps the two. A replica that has lost data leaves regardless.

func (m *Machine) belowMin(s *shard) bool { return s.copies.BelowMin() && !m.cfg.Off.Minimum }

// mustCompare says that the owner knows its log only from its disk, where damage at the end looks like a torn write.
// The other replicas may be the only ones with some acknowledged records, unless lineage.go proves otherwise.
func (m *Machine) mustCompare(s *shard) bool {
	return s.copies.Min > 1 && len(s.copies.Set) > 1 && !s.current && !s.owner.compared && !m.cfg.Off.Compare
}

// recovered takes back a retained replica that has answered, or that owes nothing.
func (m *Machine) recovered(s *shard, p *peer) {
	if p.retained && !p.lost {
		p.failed, p.retained = "", false
		m.watch(s)
	}
}

// Blocked says why a shard that this node owns cannot commit, or is empty. A set that is only briefly below its
// minimum, as that of a new shard is, does not count.
func (m *Machine) Blocked(p Place) string {
	s := m.shards[p]
	if s == nil || s.owner == nil || s.copies == nil || s.copies.Min <= 1 {
		return ""
	}
	o, c := s.owner, s.copies
	if i := slices.IndexFunc(o.peers, func(p *peer) bool { return p.retained }); i >= 0 {
		return fmt.Sprintf("%s needs its replica on node %s for min_replicas = %d, and %s", p,
			m.roll.names[o.peers[i].store], c.Min, o.peers[i].failed) + m.comparisonAdvice(s, o.peers[i])
	}
	wait := 3 * m.cfg.Patience
	if o.join != nil {
		wait = m.grace()
	}
	if o.short != 0 && m.at.Sub(o.short) >= wait {
		return fmt.Sprintf("%s has %d of the %d in-sync replicas that min_replicas needs", p, len(c.Set), c.Min)
	}
	return ""
}

// BlockedShards lists the shards for which Blocked has a reason.
func (m *Machine) BlockedShards() (places []Place) {
	for _, s := range m.watched {
		if m.Blocked(s.place) != "" {
			places = append(places, s.place)
		}
	}
	return places
}
