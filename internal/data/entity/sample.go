package entity

import (
	"time"

	"github.com/droverhq/drover/internal/data/loadmeter"
	"github.com/droverhq/drover/sharding"
)

// Messages are counted exactly, but handler time and the hottest entities come from samples. A mask of n-1 selects one
// message in n, which then counts n times. The random number is a hash of the clock reading that the lease check has
// taken, so a message that is not selected costs no clock reading and no write.

const (
	// timedEvery is the handler time per timed message, so that all messages of an expensive shard are timed.
	timedEvery = 32 * time.Microsecond
	// sparsestTiming is the mask of the cheapest shards.
	sparsestTiming = 127
)

// handleSampled is handle for a message that begins now.
func (c *cell) handleSampled(x *call, now sharding.Instant) bool {
	s := c.shard
	m := s.rt.meter
	if m == nil {
		return c.handle(x)
	}
	random, hot := uint32(uint64(now)*0x9e3779b97f4a7c15>>32), m.hot.Mask()
	timing := s.timing.Load() & hot // a node with little traffic times every message
	if random&timing != 0 {
		return c.handle(x)
	}
	alone := s.rt.group.Active() == 1
	goOn := c.handle(x) // the cell may belong to another worker after this
	took := s.rt.cfg.Now().Sub(now)
	s.work.Add(int64(took) * int64(timing+1))
	c.rankTurn(now, took)
	if alone {
		s.rt.activity.solo.Add(took, int64(timing+1))
	}
	if random&hot == 0 {
		m.addHot(c, float64(hot)+1)
		c.rankSize()
	}
	return goOn
}

// adaptTiming chooses how many of a shard's messages are timed, from what its last ones cost.
func (s *shard) adaptTiming(begun uint64, work time.Duration) {
	if begun > 0 && work > 0 {
		s.timing.Store(min(loadmeter.MaskOf(begun*uint64(timedEvery)/uint64(work)), sparsestTiming))
	}
}
