package replication

import "fmt"

// C6 lets a restarted owner replace the other replicas only if its own log has every record that it acknowledged. The
// log cannot show that: a damaged tail, a truncated one and an old image all look like a log that ends earlier. The
// proof has two parts.
//
//   - The store has lost nothing. Before it reports a batch as durable, it copies its Checkpoint to a witness outside
//     the log. If it opens at or after that checkpoint it keeps its Lineage; otherwise it starts a new one.
//   - The replica was complete in this lineage. Its head gets the lineage only once it is confirmed, and a head
//     that is still being filled proves nothing. A doubt therefore outlasts any number of restarts, although each of
//     them leaves a valid witness.

// Lineage identifies a period in which a store has lost no durable write. Zero proves nothing.
type Lineage uint64

// Checkpoint records how far a store has written.
type Checkpoint struct {
	Lineage Lineage
	Start   uint64 // as in protocol.StoreCount; it differs if the store has run elsewhere, under another witness
	Batches uint64
}

// Resume returns the checkpoint from which a store continues that was found at c. witness is zero if there is none.
// fresh is a lineage that the store has never had.
func (c Checkpoint) Resume(witness Checkpoint, fresh Lineage) Checkpoint {
	if c.Lineage == 0 || c.Lineage != witness.Lineage || c.Start != witness.Start || c.Batches < witness.Batches {
		c.Lineage = fresh
	}
	return c
}

// stampLineage records in the head that the replica is complete, once that is known.
func (m *Machine) stampLineage(s *shard) {
	if s.confirmed || m.cfg.Off.Stamp {
		s.head.Lineage = m.lineage
	}
}

// provenComplete reports whether the replica has every record that this store has acknowledged.
func (m *Machine) provenComplete(s *shard) bool {
	unbroken := s.head.Lineage != 0 && (s.head.Lineage == m.lineage || m.cfg.Off.Lineage)
	return unbroken && s.isUsable() && !m.cfg.Off.Rebuild
}

// awaitsComparison reports whether the owner may not change the set until another replica has accepted its log.
func (m *Machine) awaitsComparison(s *shard) bool { return m.mustCompare(s) && !m.provenComplete(s) }

// comparisonAdvice continues the error of a shard that waits for p. It is empty if a new replica can replace p.
func (m *Machine) comparisonAdvice(s *shard, p *peer) string {
	if !m.awaitsComparison(s) {
		return ""
	}
	return fmt.Sprintf("; node %[1]s has restarted and cannot prove that its log has the last writes: start node "+
		"%[2]s or, if it is gone for good, run drover cluster forget %[2]s", m.cfg.Self.Node, m.rosters.names[p.store])
}
