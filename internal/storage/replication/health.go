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
// corrupt or the others make up the minimum. Otherwise it stays, and the new owner treats it as any stalled replica.
// If no replica is healthy, the shard stays where it is.

const corrupt = "its replica is corrupt"

// health is what the machine knows of its disk.
type health struct {
	matters      bool   // some shard can be handed over
	fault        string // the diagnosis; empty: the disk is healthy
	refuses      string
	refusesSince sharding.Instant
	progress     sharding.Instant    // when a write was last done, or began on an idle disk
	failed       [2]sharding.Instant // the latest two times of Lost
	stall        time.Duration       // the longest recent wait for the disk
	stalledAt    sharding.Instant
}

// noteStall records how long the disk has made no progress.
func (m *Machine) noteStall() {
	h := &m.health
	var stall time.Duration
	if len(m.writing) > 0 {
		stall = m.at.Sub(max(h.progress, m.awake))
	}
	if stall >= h.stall || m.at.Sub(h.stalledAt) > m.grace() {
		h.stall, h.stalledAt = stall, m.at
	}
}

// replicaPatience is how long a replica may delay a record. It grows when this node's own disk stalls: the cause is
// then likely the load or shared storage, and an eviction would cost a replica and add the load of rebuilding it.
func (m *Machine) replicaPatience() time.Duration {
	return min(m.cfg.Patience+2*m.health.stall, m.grace())
}

func (m *Machine) polled(refuses string) {
	h := &m.health
	if h.refuses == "" {
		h.refusesSince = m.at
	}
	h.refuses = refuses
}

func (m *Machine) failsRepeatedly() bool {
	before := m.health.failed[1]
	return before != 0 && m.at.Sub(before) < m.grace()
}

func (m *Machine) needsDiagnosis() bool {
	h := &m.health
	return h.fault != "" || h.matters && (len(m.writing) > 0 || !m.loaded || h.refuses != "" || m.failsRepeatedly())
}

// diagnose updates the fault. A brief one is not worth a handover.
func (m *Machine) diagnose() {
	h := &m.health
	was := h.fault
	m.noteStall()
	switch {
	case !m.loaded && m.waited(h.failed[0], 2*m.cfg.Patience), m.failsRepeatedly():
		h.fault = "its disk fails"
	case h.refuses != "" && m.waited(h.refusesSince, m.cfg.Patience):
		h.fault = h.refuses
	case len(m.writing) > 0 && m.waited(h.progress, 5*m.cfg.Patience):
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

// verified persists whether a replica is corrupt, so that it cannot rejoin by catching up after a restart.
func (m *Machine) verified(ev Verified) {
	s := m.shards[ev.Place]
	// Nothing is written before the map has come: a stale store must register with the count that it was found with.
	if s == nil || s.copies == nil || !m.loaded || !s.kept || s.head.Corrupt == ev.Corrupt {
		return
	}
	s.head.Corrupt = ev.Corrupt
	m.write(s, &Write{}, writing{})
	m.review(s)
}

// Replicas lists the shards of which this store has a complete replica, and those among them that are corrupt.
func (m *Machine) Replicas() (complete, corrupt []Place) {
	for _, s := range m.all {
		if s.isWhole() {
			complete = append(complete, s.place)
		}
		if s.head.Corrupt {
			corrupt = append(corrupt, s.place)
		}
	}
	return complete, corrupt
}

// IsCorrupt says that this store's replica of a shard is known to be corrupt.
func (m *Machine) IsCorrupt(p Place) bool { return m.shards[p] != nil && m.shards[p].head.Corrupt }

// Fault says why the disk is unfit to own shards, or is empty.
func (m *Machine) Fault() string { return m.health.fault }

// faultOf says why this node should not own a shard, or is empty.
func (m *Machine) faultOf(s *shard) string {
	if s.head.Corrupt {
		return corrupt
	}
	return m.health.fault
}

// reviewHealth probes the replicas of a shard that this node should not own, and reports whether it is one.
func (m *Machine) reviewHealth(s *shard) bool {
	o := s.owner
	if m.faultOf(s) == "" || s.copies.Min == 0 || len(s.copies.Set) == 1 || m.cfg.Off.Handover {
		return false
	}
	if m.watch(s); m.at >= o.probeAt {
		o.probeAt = m.at.Add(m.cfg.Patience)
		for _, p := range o.peers {
			if p.stage == InSet {
				m.send(s, p, &Message{Kind: Probe})
			}
		}
	}
	return true
}

func (m *Machine) probed(ev Received) {
	s := m.shards[ev.Message.Place]
	if s != nil && s.copies.Has(m.cfg.Store) && s.home == ev.From && m.loaded && s.isSound() &&
		cmp.Or(ev.Refuses, m.health.refuses, m.health.fault) == "" {
		m.do(s.answer(ev, &Message{Kind: Ready}))
	}
}

// giveAway turns a request into one that gives the shard to another replica, if there is a reason and a replica.
func (m *Machine) giveAway(s *shard, want *protocol.SetChange) bool {
	o, c := s.owner, s.copies
	var heirs []sharding.Incarnation
	why, leaves := m.faultOf(s), s.head.Corrupt
	if o.better != nil && c.Has(o.better.store) {
		heirs = append(heirs, o.better.store)
		why, leaves = "its disk lacks writes that another replica has", true
	}
	for _, p := range o.peers {
		if why != "" && p.stage == InSet && !p.lost && p.ready != 0 && m.at.Sub(p.ready) < 2*m.cfg.Patience {
			heirs = append(heirs, p.store)
		}
	}
	if len(heirs) == 0 {
		return false
	}
	set := heirs[:1:1]
	for _, store := range c.Set {
		if store != heirs[0] && store != m.cfg.Store {
			set = append(set, store)
		}
	}
	*want = protocol.SetChange{Shard: want.Shard, Epoch: want.Epoch, Number: c.Number, Task: c.Task, Set: set, Why: why}
	if leaves || len(heirs) >= int(c.Min) {
		want.Failed = m.cfg.Store
	} else {
		want.Heir, want.Set, s.handsOver = heirs[0], slices.Clone(c.Set), o.epoch
	}
	return true
}
