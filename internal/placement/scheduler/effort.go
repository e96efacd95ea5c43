package scheduler

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// The scheduler shares a goroutine with lease renewals, so it charges its work to the step (see Leader.Charge). These
// are estimates for one shard, from the coordinator's BenchmarkLargeCluster.
const (
	CostOfInput    = 100 * time.Nanosecond // showing it to a strategy
	CostOfRecord   = 200 * time.Nanosecond // reading all its columns
	costOfStandbys = 2 * time.Microsecond  // a check of its standbys
	costOfHost     = 300 * time.Nanosecond // and of one host that could get one
)

// FewMembers is the size up to which a cluster's events are too rare to postpone work until the next one.
const FewMembers = 64

// never is after all instants.
const never = sharding.Instant(1<<63 - 1)

// ScanInterval returns the delay between two scans of some items, so that scans take a bounded share of the time.
func ScanInterval(items int) time.Duration { return time.Duration(items/1000) * time.Millisecond }

// Mix is the output function of splitmix64.
func Mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}
