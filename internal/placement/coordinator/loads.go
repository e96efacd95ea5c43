package coordinator

import (
	"math"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	backUpEvery  = 5 * time.Second
	backUpCopies = 2
	// diskHeadroom is how much of a disk optional copies leave free, unless a tenth of it is less.
	diskHeadroom = 4 << 30
)

// backUp returns the backup of loads that is due to a member, or nil.
func (m *Machine) backUp(who sharding.Member, p *peer) *protocol.LoadBackup {
	if m.at < p.backUpAt || !m.keepsBackup(who) {
		return nil
	}
	p.backUpAt = m.at.Add(backUpEvery)
	return m.loads.Backup(m.cfg.Self)
}

// reportInterval is the least time between two reports of a node whose shards are entered, so that they take 5 % of
// the leader's time at most. The figures are averages, so skipping a report only delays them.
func (m *Machine) reportInterval() time.Duration {
	if m.overdue {
		return math.MaxInt64
	}
	shards := 0
	for _, t := range m.state.AllTypes() {
		shards += int(t.NumShards())
	}
	return (20 * costOfReport * time.Duration(shards)).Truncate(time.Second)
}

// keepsBackup chooses the first few other members that have reported their load.
func (m *Machine) keepsBackup(who sharding.Member) bool {
	left := backUpCopies
	for _, n := range m.state.Slots() {
		other := m.state.MemberAt(n)
		if other == m.cfg.Self || m.loads.Node(other) == nil {
			continue
		}
		if left--; other == who || left == 0 {
			return other == who
		}
	}
	return false
}

// diskSpace returns how many more bytes a member should get. It is negative if the disk is too full already, and
// infinite if it is not known.
func (m *Machine) diskSpace(who sharding.Member) float64 {
	l := m.loads.Node(who)
	if l == nil || l.DiskFree == nil || l.Disk == nil {
		return math.Inf(1)
	}
	free := float64(*l.DiskFree)
	size := free * 1000 / max(1000-float64(*l.Disk), 1)
	return free - min(diskHeadroom, size/10)
}
