package probe

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/sharding"
)

// Clock gives the cluster's time of day. A Prober keeps it up to date; health/clock.go has the rules.
type Clock struct {
	wall   func() time.Time
	now    func() sharding.Instant
	log    *slog.Logger
	status atomic.Pointer[health.ClockStatus]
}

// NewClock returns a Clock that starts at the wall clock. now is monotonic, and counts suspension.
func NewClock(wall func() time.Time, now func() sharding.Instant, log *slog.Logger) *Clock {
	c := &Clock{wall: wall, now: now, log: log}
	c.status.Store(&health.ClockStatus{Offset: time.Duration(wall().UnixNano() - int64(now()))})
	return c
}

// Now returns the wall clock's time if it agrees with the cluster's, and otherwise the latter. It compares the two at
// each call, so no caller sees a step that has happened since the last vote.
func (c *Clock) Now() time.Time {
	wall, offset := c.wall(), c.status.Load().Offset
	now := int64(c.now())
	if health.Agree(time.Duration(wall.UnixNano()-now), offset) {
		return wall
	}
	return time.Unix(0, now+int64(offset))
}

// Status returns the result of the latest vote.
func (c *Clock) Status() health.ClockStatus { return *c.status.Load() }

// Skew returns how far the wall clock is ahead of the cluster's time, or of a peer's after a tie; 0: they agree.
func (c *Clock) Skew() time.Duration {
	status := c.Status()
	return cmp.Or(status.Skew, status.Disputed)
}

func (c *Clock) update(status health.ClockStatus) {
	was := c.status.Swap(&status)
	switch before, fault := was.Fault(), status.Fault(); {
	case before == "" && fault != "":
		c.log.Warn("this node's clock is skewed: "+fault, "hint", "check the time synchronization of all nodes")
	case before != "" && fault == "":
		c.log.Info("this node's clock agrees with the cluster's time again")
	}
}

// judgeClock holds a vote, and publishes the result. Only Run calls it.
func (p *Prober) judgeClock() health.ClockStatus {
	p.mu.Lock()
	status := p.monitor.JudgeClock(p.cfg.Now(), p.cfg.Clock.wall().UnixNano())
	p.mu.Unlock()
	p.cfg.Clock.update(status)
	return status
}

// AwaitClock checks for the first vote every settlePoll, for up to settleTimeout.
const (
	settlePoll    = 5 * time.Millisecond
	settleTimeout = 10 * time.Second
)

// AwaitClock waits until the clock has been compared with those of the peers, which takes one round trip after the
// node's first lease. It returns at once from then on.
func (p *Prober) AwaitClock() {
	for waited := time.Duration(0); waited < settleTimeout && !p.cfg.Clock.Status().Settled; waited += settlePoll {
		p.wakeUp()
		time.Sleep(settlePoll)
	}
}

// Now returns the cluster's time. It fails if the clock cannot be compared with those of the peers in time.
func (p *Prober) Now() (time.Time, error) {
	p.AwaitClock()
	if !p.cfg.Clock.Status().Settled {
		return time.Time{}, &problem.Error{
			Kind: problem.Unavailable, Detail: "this node has not compared its clock with those of its peers yet",
			Hint: "retry once it is ready, or use another node",
		}
	}
	return p.cfg.Clock.Now(), nil
}
