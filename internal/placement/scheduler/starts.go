package scheduler

import (
	"github.com/droverhq/drover/sharding"
)

const (
	// windowShare is the part of a type's shards that optional moves may keep stopping or starting.
	windowShare = 20
	// prepareShare is the part that they may keep in preparation. It is larger, because those shards are served.
	prepareShare = 4
)

// startLimiter limits how many shards of a worker type start and stop. It sets no limit for other types.
type startLimiter struct{ view *View }

// available returns how many shards may be given an owner now.
func (s *startLimiter) available() int {
	if s.view.Fleet == nil {
		return sharding.MaxShards
	}
	return s.view.Fleet.StartsAvailable(s.view.Now())
}

// charge counts one start against worker.start_rate.
func (s *startLimiter) charge() {
	if s.view.Fleet != nil {
		s.view.Fleet.ChargeStart(s.view.Now())
	}
}

// window returns how many optional moves may begin now.
func (s *startLimiter) window() int {
	shards, fleet := s.view.NumWanted(), s.view.Fleet
	handoffs := max(shards/windowShare, MinWindow) - fleet.InTransit()
	preparations := max(shards/prepareShare, MinWindow) - fleet.Preparing()
	return max(min(handoffs, preparations, s.available(), LeavingTogether), 0)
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
