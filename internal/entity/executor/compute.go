package executor

import (
	"time"

	"github.com/droverhq/drover/internal/base/admission"
)

// The pool cannot see whether a task computes or is blocked. More workers help tasks that are blocked, but for those
// that compute they only delay everything else, including Raft and leases. So while goroutines have to wait for a
// processor, each running group gets an admission.Limit on its workers, which finds out whether more of them add
// throughput. The pool's lock guards all of this.

// All limits end limitedFor after the first began. Each scheduling delay above keepLimitDelay extends that by four
// times its length, so one handler that computes on each processor keeps them, and an occasional peak does not.
const limitedFor, keepLimitDelay = 2 * time.Second, 5 * time.Millisecond

// maxObserved keeps a run that has hung from delaying the limit's next reaction for as long.
const maxObserved = 5 * time.Second

// limitWorkers gives a limit to each group that runs without one. A service has its own.
func (p *Pool[T]) limitWorkers() {
	if len(p.limited) == 0 {
		p.delayed = time.Now()
	}
	for w := range p.all { // unordered: each group gets the same limit in any order
		if f := w.grant.Flow; f != nil && f.Workers == nil && f.Service == nil {
			g := p.tasks.Group(w.grant.Item)
			f.Workers = admission.NewWorkerLimit(p.base, g.running-g.blocked, p.max)
			p.limited = append(p.limited, g)
		}
	}
}

// releaseWorkerLimits removes the limits that are no longer needed, and reports whether any is left.
func (p *Pool[T]) releaseWorkerLimits(delay time.Duration) bool {
	if delay > keepLimitDelay {
		p.delayed = p.delayed.Add(min(4*delay, time.Since(p.delayed)))
	}
	if time.Since(p.delayed) > limitedFor {
		for _, g := range p.limited {
			g.flow.Workers = nil
		}
		p.limited = nil
	}
	return len(p.limited) > 0
}

func (g *Group[T]) enterWorker() {
	if l := g.flow.Workers; l != nil {
		l.Take(1)
	}
}

func (g *Group[T]) leaveWorker() {
	if l := g.flow.Workers; l != nil {
		l.Release(admission.Worker)
	}
}

// charge accounts for a run that has handled so many messages.
func (g *Group[T]) charge(grant *admission.Grant[T], took time.Duration, messages int) {
	l := g.flow.Workers
	if l != nil && messages > 0 {
		l.Observe(admission.Worker, min(took, max(maxObserved, 2*l.Stay())))
	}
	switch {
	case g.flow.Service != nil:
		took = serviceCharge
	case l != nil && l.Saturated(): // its tasks compute
		took = min(took, maxComputeCharge)
	default:
		took = min(took, maxCharge)
	}
	if grant.Contended {
		g.flow.Charge(took)
	}
}
