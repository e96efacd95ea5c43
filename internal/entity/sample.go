package entity

import "github.com/droverhq/drover/sharding"

// Messages are counted exactly, but handler time and the hottest entities come from samples. A mask of n-1 selects one
// message in n, which then counts n times. The random number is a hash of the clock reading that the lease check has
// taken, so a message that is not selected costs no clock reading and no write. The exception is a call of a
// service, which costs far more than a clock reading: each one is a candidate for the slowest turns.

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
		goOn := c.handle(x)
		if s.rt.cfg.Service != nil {
			c.rankTurn(now, s.rt.cfg.Now().Sub(now))
		}
		return goOn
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
