package coordinator

import (
	"time"

	"github.com/droverhq/drover/internal/placement/scheduler"
)

// One goroutine steps the machine, so renewals and lease expiries wait for whatever else it does. Work that grows with
// the number of shards is therefore done in slices. The machine has no clock, so it charges an estimate for each.
// A step starts no further slice once it has used maxEffort, and background work takes at most half of the time.
// Small clusters never reach either limit.

const (
	maxEffort        = 8 * time.Millisecond
	expiringTogether = 4096 // shards
	fewMembers       = scheduler.FewMembers
)

// The most shards in one entry about owners, and in one about replicas.
const (
	homesPerEntry = scheduler.MovesPerEntry
	plansPerEntry = scheduler.PlansPerEntry
)

// Estimates for one shard, from BenchmarkLargeCluster.
const (
	costOfScan   = 50 * time.Nanosecond // a visit of its columns
	costOfInput  = scheduler.CostOfInput
	costOfRecord = scheduler.CostOfRecord
	costOfReport = 600 * time.Nanosecond // entering its load
	costOfChange = 3 * time.Microsecond  // applying an entry to it
)

func pace(items int) time.Duration { return scheduler.ScanInterval(items) }

func (m *Machine) charge(count int, each time.Duration) {
	cost := time.Duration(count) * each
	m.effort += cost
	m.busyUntil = max(m.busyUntil, m.at).Add(2 * cost)
}

// hasTime reports whether background work may go on in this step.
func (m *Machine) hasTime() bool {
	return m.effort < maxEffort && !m.overdue && m.busyUntil.Sub(m.at) < 2*maxEffort
}

// fitsStep reports whether work that cannot be sliced may be done in this step. If it is long, it waits for a step of
// its own.
func (m *Machine) fitsStep(count int, each time.Duration) bool {
	return m.effort == 0 || m.effort+time.Duration(count)*each <= maxEffort
}

// watchInterval is the least time between two looks at the candidates. Each visits every member for each type.
func (m *Machine) watchInterval() time.Duration {
	return min(pace(30*max(len(m.state.Slots())-fewMembers, 0)*len(m.state.AllTypes())), 250*time.Millisecond)
}
