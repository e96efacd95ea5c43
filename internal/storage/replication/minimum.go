package replication

import (
	"fmt"
	"slices"
)

// C6: nothing commits while the set is smaller than the shard's minimum, so every acknowledged write is on that many
// disks. A replica that stalls at the minimum is retained: removing it would unblock nothing, and it has all committed
// records in case the owner's disk is lost next. The owner reports it to the leader, which names a replacement, and one
// entry swaps the two. A replica that has lost data leaves regardless.

func (m *Machine) belowMin(s *shard) bool { return s.replicas.BelowMin() && !m.cfg.Off.Minimum }

// mustCompare reports whether the owner knows its log only from its disk, where damage at the end looks like a torn
// write. The followers may then be the only ones with some acknowledged records, unless lineage.go proves otherwise.
func (m *Machine) mustCompare(s *shard) bool {
	return s.replicas.Min > 1 && len(s.replicas.Set) > 1 && !s.confirmed && !s.owner.compared && !m.cfg.Off.Compare
}

// reinstate clears the failure of a retained follower that has answered, or that lacks no record.
func (m *Machine) reinstate(s *shard, p *peer) {
	if p.retained && !p.lost {
		p.failure, p.retained = "", false
		m.watch(s)
	}
}

// Blocked returns why a shard that this node owns cannot commit, or "". It ignores a set that is only briefly below
// its minimum, as that of a new shard is.
func (m *Machine) Blocked(p Place) string {
	s := m.shards[p]
	if s == nil || s.owner == nil || s.replicas == nil || s.replicas.Min <= 1 {
		return ""
	}
	o, c := s.owner, s.replicas
	if i := slices.IndexFunc(o.peers, func(p *peer) bool { return p.retained }); i >= 0 {
		return fmt.Sprintf("%s needs its replica on node %s for min_replicas = %d, and %s", p,
			m.rosters.names[o.peers[i].store], c.Min, o.peers[i].failure) + m.comparisonAdvice(s, o.peers[i])
	}
	wait := 3 * m.cfg.Timeout
	if o.join != nil {
		wait = m.longTimeout()
	}
	if o.belowMinSince != 0 && m.now.Sub(o.belowMinSince) >= wait {
		return fmt.Sprintf("%s has %d of the %d in-sync replicas that min_replicas needs", p, len(c.Set), c.Min)
	}
	return ""
}

// BlockedShards returns the shards for which Blocked has a reason.
func (m *Machine) BlockedShards() (places []Place) {
	for _, s := range m.watched {
		if m.Blocked(s.place) != "" {
			places = append(places, s.place)
		}
	}
	return places
}
