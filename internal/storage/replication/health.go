package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// C9: an owner whose disk is full, hangs, keeps failing or is corrupt hands the shard to a healthy in-sync replica. It
// probes the replicas and asks the leader, neither of which writes to its disk. It leaves the set if its data is
// corrupt or the healthy others make up the minimum. Otherwise it stays, and the new owner treats it as any stalled
// replica. If no replica is healthy, the shard stays where it is.

const reasonCorrupt = "its replica is corrupt"

// health is what the machine knows of its disk.
type health struct {
	canHandOver  bool   // some shard has a minimum, and so supports a handover
	fault        string // the diagnosis; empty: the disk is healthy
	refuses      string // why the disk rejects writes, from Polled
	refusesSince sharding.Instant
	progress     sharding.Instant    // when a write was last done, or began on an idle disk
	failedAt     [2]sharding.Instant // the times of the last two Lost events, newest first
	stall        time.Duration       // the longest recent wait for the disk
	stalledAt    sharding.Instant
}

// noteStall records how long the disk has made no progress.
func (m *Machine) noteStall() {
	h := &m.health
	var stall time.Duration
	if len(m.pending) > 0 {
		stall = m.now.Sub(max(h.progress, m.resumedAt))
	}
	if stall >= h.stall || m.now.Sub(h.stalledAt) > m.longTimeout() {
		h.stall, h.stalledAt = stall, m.now
	}
}

// replicaTimeout returns how long a follower may delay a record. It grows when this node's own disk stalls: the cause
// is then likely the load or shared storage, and an eviction would cost a replica and add the load of rebuilding it.
func (m *Machine) replicaTimeout() time.Duration {
	return min(m.cfg.Timeout+2*m.health.stall, m.longTimeout())
}

func (m *Machine) handlePolled(refuses string) {
	h := &m.health
	if h.refuses == "" {
		h.refusesSince = m.now
	}
	h.refuses = refuses
}

func (m *Machine) failsRepeatedly() bool {
	before := m.health.failedAt[1]
	return before != 0 && m.now.Sub(before) < m.longTimeout()
}

func (m *Machine) needsDiagnosis() bool {
	h := &m.health
	return h.fault != "" || h.canHandOver && (len(m.pending) > 0 || !m.loaded || h.refuses != "" || m.failsRepeatedly())
}

// diagnose updates the fault. A brief one is not worth a handover.
func (m *Machine) diagnose() {
	h := &m.health
	was := h.fault
	m.noteStall()
	switch {
	case !m.loaded && m.elapsed(h.failedAt[0], 2*m.cfg.Timeout), m.failsRepeatedly():
		h.fault = "its disk fails"
	case h.refuses != "" && m.elapsed(h.refusesSince, m.cfg.Timeout):
		h.fault = h.refuses
	case len(m.pending) > 0 && m.elapsed(h.progress, 5*m.cfg.Timeout):
		h.fault = "its disk hangs"
	default:
		h.fault = ""
	}
	if was != "" || h.fault == "" {
		return
	}
	for _, s := range m.all {
		if s.owner != nil {
			m.watch(s)
		}
	}
}

// handleVerified persists whether a replica is corrupt, so that it cannot rejoin by catching up after a restart.
func (m *Machine) handleVerified(ev Verified) {
	s := m.shards[ev.Place]
	// Nothing is written before the map has come: a stale store must register with the count that it was found with.
	if s == nil || s.replicas == nil || !m.loaded || !s.hasHead || s.head.Corrupt == ev.Corrupt {
		return
	}
	s.head.Corrupt = ev.Corrupt
	m.write(s, &Write{}, pendingWrite{})
	m.review(s)
}

// Replicas returns the shards of which this store has a complete replica, and those whose replica is corrupt.
func (m *Machine) Replicas() (complete, corrupt []Place) {
	for _, s := range m.all {
		if s.isComplete() {
			complete = append(complete, s.place)
		}
		if s.head.Corrupt {
			corrupt = append(corrupt, s.place)
		}
	}
	return complete, corrupt
}

// IsCorrupt reports whether this store's replica of a shard is known to be corrupt.
func (m *Machine) IsCorrupt(p Place) bool { return m.shards[p] != nil && m.shards[p].head.Corrupt }

// Fault returns why the disk is unfit to own shards, or "".
func (m *Machine) Fault() string { return m.health.fault }

// faultOf returns why this node should not own a shard, or "".
func (m *Machine) faultOf(s *shard) string {
	if s.head.Corrupt {
		return reasonCorrupt
	}
	return m.health.fault
}

// reviewHealth probes the followers of a shard that this node should hand over, and reports whether it should.
func (m *Machine) reviewHealth(s *shard) bool {
	o := s.owner
	if m.faultOf(s) == "" || s.replicas.Min == 0 || len(s.replicas.Set) == 1 || m.cfg.Off.Handover {
		return false
	}
	m.watch(s)
	if m.now >= o.probeAt {
		o.probeAt = m.now.Add(m.cfg.Timeout)
		for _, p := range o.peers {
			if p.stage == InSet {
				m.send(s, p, &Message{Kind: Probe})
			}
		}
	}
	return true
}

// handleProbe replies Ready if this replica is in the set and fit to succeed the owner.
func (m *Machine) handleProbe(ev Received) {
	s := m.shards[ev.Message.Place]
	if s != nil && s.replicas.Has(m.cfg.Store) && s.mapOwner == ev.From && m.loaded && s.isUsable() &&
		cmp.Or(ev.Refuses, m.health.refuses, m.health.fault) == "" {
		m.emit(s.replyTo(ev, &Message{Kind: Ready}))
	}
}

// requestHandover replaces want with a request that gives the shard to a successor, and reports whether it did. The
// successor is a follower that is ahead, or one that has recently answered the Probe of a faulty owner.
func (m *Machine) requestHandover(s *shard, want *protocol.SetChange) bool {
	o, c := s.owner, s.replicas
	var successors []sharding.Incarnation
	why, leaves := m.faultOf(s), s.head.Corrupt
	if o.ahead != nil && c.Has(o.ahead.store) {
		successors = append(successors, o.ahead.store)
		why, leaves = "its disk lacks writes that another replica has", true
	}
	for _, p := range o.peers {
		if why != "" && p.stage == InSet && !p.lost && p.readyAt != 0 && m.now.Sub(p.readyAt) < 2*m.cfg.Timeout {
			successors = append(successors, p.store)
		}
	}
	if len(successors) == 0 {
		return false
	}
	set := successors[:1:1]
	for _, store := range c.Set {
		if store != successors[0] && store != m.cfg.Store {
			set = append(set, store)
		}
	}
	*want = protocol.SetChange{Shard: want.Shard, Epoch: want.Epoch, Number: c.Number, Task: c.Task, Set: set, Why: why}
	if leaves || len(successors) >= int(c.Min) {
		want.Failed = m.cfg.Store
	} else {
		want.Heir, want.Set, s.handoverEpoch = successors[0], slices.Clone(c.Set), o.epoch
	}
	return true
}
