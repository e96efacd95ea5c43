package replication

// An owner can batch its appends. A record that is Appended with Batched gets its position and hash at once, but is
// neither written nor sent before the next Flush. That emits one Write for each shard with such records, and Appends
// for its followers. The shell puts the writes of all shards into one disk write, and the messages into one frame per
// peer.
//
// Batching only delays. A record is sent no earlier than it is given to the disk, and commits by the same rule (C1).
// Every event that can change a shard's owner, set or disk flushes first, unless the disk has failed. So does a tick,
// so a busy disk cannot hold a record back for long enough that a replica seems silent. Flush itself does nothing else.

// keepsBatch reports whether batched records may go on waiting across an event.
func keepsBatch(ev Event) bool {
	switch ev.(type) {
	case Appended, Received, Written, Scanned, Polled:
		return true
	case Lost: // there is no disk to write to, and handleLost discards them
		return true
	}
	return false
}

// Batched returns the number of shards whose records wait for a Flush.
func (m *Machine) Batched() int { return len(m.batch) }

func (m *Machine) addToBatch(s *shard) {
	if !s.batched {
		s.batched, m.batch = true, append(m.batch, s)
	}
}

func (m *Machine) flushBatch() {
	for _, s := range m.batch {
		s.batched = false
		m.replicate(s)
	}
	m.batch = m.batch[:0]
}

func (m *Machine) discardBatch() {
	for _, s := range m.batch {
		s.batched = false
	}
	m.batch = nil
}

// replicate gives an owner's new records to its disk and its replicas, and applies the committed ones.
func (m *Machine) replicate(s *shard) {
	if s.logged < s.end() || s.owner.committed > s.head.Applied.At {
		m.writeLog(s)
	}
	for _, p := range s.owner.peers {
		m.sendPending(s, p)
		if m.waitsForSuspect(s, p) {
			m.failPeer(s, p, reasonSilent)
		}
	}
}
