package replica

import (
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
)

// The disk's writer sets the pace of replication. Append only adds a record to the machine's batch, and wakes the
// writer. Before each disk write, the writer calls flush, which has the machine write and send the records of all
// shards. So one flush makes one disk write and one frame per peer, and a peer answers each of its disk writes with one
// frame. While the disk is busy, the next batch grows.

// linger spaces flushes out under load, like Kafka's linger.ms. A flush costs several system calls and wake-ups on each
// replica whatever its size, and a fast disk would otherwise spend the processors on tiny batches.
//
// The interval is a share of the time that commits take, so it adds little to that. Where the disk is the limit, a
// write takes longer than the interval, and nothing waits.
type linger struct {
	flushed         sharding.Instant
	latency         time.Duration // of commits; a moving average
	records, before int           // appended or received since the last flush, and in the interval before
}

const (
	lingerAbove = 8 // records in two intervals; fewer callers gain nothing by waiting for each other
	lingerShare = 4
	maxLinger   = 2 * time.Millisecond
)

// committed takes the time from a record's append to its commit. An outlier counts little.
func (l *linger) committed(took time.Duration) {
	l.latency += (min(took, 2*lingerShare*maxLinger) - l.latency) / 16
}

// wait returns how long the next flush should wait.
func (l *linger) wait(now sharding.Instant) time.Duration {
	if l.records+l.before < lingerAbove {
		return 0
	}
	return max(min(l.latency/lingerShare, maxLinger)-now.Sub(l.flushed), 0)
}

func (l *linger) flush(now sharding.Instant) { l.flushed, l.before, l.records = now, l.records, 0 }

// flush is called by the disk's writer.
func (s *Store) flush() {
	s.mu.Lock()
	defer s.unlock()
	if d := s.linger.wait(s.cfg.Now()); d > 0 {
		s.mu.Unlock()
		time.Sleep(d)
		s.mu.Lock()
	}
	s.linger.flush(s.cfg.Now())
	s.step(copies.Flush{})
}
