package scheduler

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// windowShare is the part of a type's shards that optional moves may keep stopping or starting.
const windowShare = 20

// startLimiter limits how many shards of a worker type start and stop. Its token bucket for worker.start_rate holds the
// starts of one second, and at least one. It sets no limit for other types.
type startLimiter struct {
	view    *View
	emptyAt sharding.Instant // the tokens that have accrued until then are spent
}

// interval returns the time in which one token accrues, or 0 if starts are not limited.
func (s *startLimiter) interval() time.Duration {
	if s.view.Fleet == nil {
		return 0
	}
	return time.Duration(s.view.WorkerSettings().StartEvery) * time.Microsecond
}

// refill returns the instant from which the tokens in the bucket have accrued.
func (s *startLimiter) refill(every time.Duration) sharding.Instant {
	return max(s.emptyAt, s.view.Now().Add(-max(time.Second, every)))
}

// available returns how many shards may be given an owner now.
func (s *startLimiter) available() int {
	every := s.interval()
	if every == 0 {
		return sharding.MaxShards
	}
	return max(int(s.view.Now().Sub(s.refill(every))/every), 0)
}

// charge takes the token for one start.
func (s *startLimiter) charge() {
	if every := s.interval(); every > 0 {
		s.emptyAt = s.refill(every).Add(every)
	}
}

// window returns how many optional moves may begin now.
func (s *startLimiter) window() int {
	size := max(int(s.view.NumShards())/windowShare, MinWindow)
	return max(min(size-s.view.Fleet.InTransit(), s.available(), LeavingTogether), 0)
}

// batchLimit returns how many moves of a cause the type's kind allows now.
func (s *startLimiter) batchLimit(c Cause) int {
	if limit := s.view.kind().batchLimit; limit != nil {
		return limit(s, c)
	}
	return sharding.MaxShards
}

// workerLimit is batchLimit for a worker type.
func (s *startLimiter) workerLimit(c Cause) int {
	_, spec := s.view.Strategy()
	switch {
	case c == Rebalance && isPaced(spec): // a plan is limited as it leaves its queue
		return sharding.MaxShards
	case c == Shutdown, c == Evacuation, c == Rebalance:
		return s.available()
	}
	return s.window()
}
