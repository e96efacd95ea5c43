package batcher

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Background work has no deadline, so turns that hang would take all of its calls, again and again. A background turn
// that was in a call that timed out is therefore a suspect until it is answered. Suspects go alone, in a lane that gets
// at most half of the calls.
//
// Most suspects may have only shared a call with one that hangs. So each first gets a short call, which clears those
// quickly. The others then get full calls. A suspect that finds no call within the timeout fails, like one that hangs:
// its entity retries it with a backoff, and reports it as stuck.

// suspicion is how much is known against a turn.
type suspicion uint8

const (
	unsuspected suspicion = iota
	sharedTimeout
	slowAlone
)

var (
	errShortCall  = errors.New("no answer within a short call")
	errNoSuspects = contract.Slow(unavailable(errors.New(
		"an earlier call with this turn has timed out, and others like it occupy the calls for such turns")))
)

// suspects has the suspicion of turns. The release's lock guards it.
type suspects struct {
	levels map[suspect]suspicion
	usual  time.Duration // the mean time of answered calls
}

const (
	maxSlowSuspects = 1 << 16
	// minBackgroundTurns is how far timeouts of background work shrink a call. In smaller calls, it would take many
	// timeouts until all turns that hang are suspects.
	minBackgroundTurns = 64
)

func (s *suspects) of(e *contract.Entity) suspicion {
	if len(s.levels) == 0 || !e.Background {
		return unsuspected
	}
	return s.levels[suspectOf(e)]
}

// timedOut records a call that was not answered in time.
func (s *suspects) timedOut(call []*request) {
	if !call[0].entity.Background {
		return
	}
	if s.levels == nil || len(s.levels) >= maxSlowSuspects {
		s.levels = map[suspect]suspicion{}
	}
	level := sharedTimeout
	if len(call) == 1 && len(call[0].entity.Turns) == 1 {
		level = slowAlone
	}
	for _, r := range call {
		s.levels[suspectOf(&r.entity)] = level
	}
}

func (s *suspects) answered(call []*request, took time.Duration) {
	s.usual += (took - s.usual) / 8
	for _, r := range call {
		if r.suspicion != unsuspected {
			delete(s.levels, suspectOf(&r.entity))
		}
	}
}

// timeout returns the time for the call of a request.
func (s *suspects) timeout(r *request, full time.Duration) time.Duration {
	if short := max(full/20, 4*s.usual); r.suspicion == sharedTimeout && short < full/2 {
		return short
	}
	return full
}
