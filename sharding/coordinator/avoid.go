package coordinator

import (
	"math"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A candidate can still be a bad target for a while: copies to it fail, its lease keeps lapsing, or its disk is nearly
// full. The leader then skips the moves to it that can wait. It never does so for a shard that has no owner.

const (
	// A process whose lease lapses twice within flapWindow gets no shards by moves for flapHold after that.
	flapWindow = 5 * time.Minute
	flapHold   = time.Minute

	// Balancing standbys leaves so much of a disk free, or a tenth of it if that is less.
	diskHeadroom = 4 << 30
)

// lapse is when the lease of a process has lapsed last.
type lapse struct {
	at       sharding.Instant
	repeated bool
}

func (m *Machine) noteLapse(who sharding.Member) {
	for other, l := range m.lapses { // unordered: each is judged alone
		if m.at >= l.at.Add(flapWindow) {
			delete(m.lapses, other)
		}
	}
	_, repeated := m.lapses[who]
	m.lapses[who] = lapse{m.at, repeated}
}

func (m *Machine) flaps(who sharding.Member) bool {
	l := m.lapses[who]
	return l.repeated && m.at < l.at.Add(flapHold)
}

// failsCopies says that a copy to a member has just failed, for another reason than its absence.
func (m *Machine) failsCopies(r *run, who sharding.Member) bool {
	at, faulty := r.copying.standbys.faulty[m.state.storeAt(m.state.lookup[who])]
	return faulty && m.at < at.Add(shunFor)
}

// postpones says that a strategy's move is skipped for the sake of its target, or left to driveEvacuation.
func (m *Machine) postpones(r *run, t *typeState, mv protocol.Move) bool {
	if t.persistence == "" && m.state.severityAt(t, m.state.lookup[mv.From]).sheds() {
		return true
	}
	if mv.Target.IsZero() {
		return false
	}
	inSync := t.copies[uint32(mv.Shard)].Has(m.state.storeAt(m.state.lookup[mv.Target]))
	connected := m.state.conditionsAt(m.state.lookup[mv.Target]).Connected() && !m.health.Cut(mv.From, mv.Target)
	return m.flaps(mv.Target) || !connected || !inSync && m.failsCopies(r, mv.Target)
}

// drainTargets returns the candidates to which copies work, as indices of members, or all if there is no such one.
func (m *Machine) drainTargets(r *run, candidates []int, members []sharding.Member) []int {
	return unlessAll(candidates, func(n int) bool { return m.failsCopies(r, members[n]) })
}

// diskRoom is how many more bytes of standbys a member should get. It is negative if the disk is too full already.
func (m *Machine) diskRoom(who sharding.Member) float64 {
	p := m.peers[who]
	if p == nil || p.load == nil || p.load.DiskFree == nil || p.load.Disk == nil {
		return math.Inf(1)
	}
	free := float64(*p.load.DiskFree)
	size := free * 1000 / max(1000-float64(*p.load.Disk), 1)
	return free - min(diskHeadroom, size/10)
}
