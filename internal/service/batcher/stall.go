package batcher

import (
	"fmt"
	"slices"
	"time"
)

// A service can describe itself and still answer no turn, as when its workers are stuck. Turns are tried as usual, but
// the node reports the fault, so that its shards can go to nodes whose service works. No turn comes after that, so the
// report expires: later each time, until a turn is answered or the service restarts.

const (
	stallEntities = 3 // fewer may be slow by themselves
	minStallHold  = 30 * time.Second
	maxStallHold  = 8 * time.Minute
)

// stall follows the calls that have timed out or been turned away since the last answered one.
type stall struct {
	entities  []string  // one of each call, unless the call had one of them already
	described time.Time // stands in for later descriptions, also after the report has expired
	err       error
	until     time.Time
	hold      time.Duration
}

func (s *stall) record(now time.Time, call []*request, cause error) {
	if s.fault(now) != nil ||
		slices.ContainsFunc(call, func(r *request) bool { return slices.Contains(s.entities, r.entity.ID) }) {
		return
	}
	if s.entities = append(s.entities, call[0].entity.ID); len(s.entities) == stallEntities {
		s.hold = min(max(2*s.hold, minStallHold), maxStallHold)
		s.err, s.until = fmt.Errorf("it describes itself, but answers no command: %w", cause), now.Add(s.hold)
	}
}

func (s *stall) fault(now time.Time) error {
	if s.err != nil && now.After(s.until) {
		*s = stall{hold: s.hold, described: s.described}
	}
	return s.err
}

// noteFailure records a failed call, unless its turns are to blame or another call was answered meanwhile.
func (rel *release) noteFailure(call []*request, f *callError) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	if (f.blame == blameSlow || f.blame == blameService) && !rel.target.Module && !rel.lastAnswer.After(f.began) {
		if rel.stall.described.IsZero() {
			rel.stall.described = f.began // lastUp is already that of the diagnosis
		}
		rel.stall.record(time.Now(), call, f.cause)
	}
}

// Fault returns why the active code serves no turns, or nil.
func (b *Batcher) Fault() error {
	rel := b.active.Load()
	if err := b.Status().Err; err != nil || rel == nil {
		return err
	}
	rel.mu.Lock()
	defer rel.mu.Unlock()
	return rel.stall.fault(time.Now())
}
