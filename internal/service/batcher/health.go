package batcher

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

const (
	describeEvery = 10 * time.Second
	probeEvery    = time.Second            // while the service is down
	describeGap   = 100 * time.Millisecond // between the monitor's requests, and so between retries
	checkTimeout  = time.Second            // of a description for which a failed request waits
)

// health is the state of a circuit breaker. An outage begins when the code does not describe itself. Turns queue for
// its first two seconds. After that the service is down, and they fail at once.
type health struct {
	outage     time.Time // its beginning; zero if there is none
	down       error
	probing    bool // a request is probing
	warned     bool // of this outage
	stall      stall
	lastAnswer time.Time
	lastUp     time.Time     // of the last description
	described  chan struct{} // closed when the monitor's next request has ended
	settled    chan struct{} // closed when the service is first found up or down
	settle     func()        // closes it
}

// monitor asks for the description: regularly, on demand, and often during an outage.
func (rel *release) monitor() {
	defer rel.letGo()
	for !rel.target.Module || rel.desc.Load() == nil {
		rel.mu.Lock()
		described := rel.described
		rel.described = make(chan struct{})
		rel.mu.Unlock()
		rel.changeReplica()
		_ = rel.describe(rel.life, rel.cfg.Timeout) // recorded in health
		close(described)

		if wait.For(rel.life, describeGap) != nil {
			return
		}
		select {
		case <-time.After(rel.interval() - describeGap):
		case <-rel.wake:
		case <-rel.life.Done():
			return
		}
	}
}

func (rel *release) interval() time.Duration {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	switch {
	case rel.down != nil:
		return probeEvery
	case !rel.outage.IsZero():
		return describeGap
	}
	return describeEvery
}

func (rel *release) askMonitor() {
	select {
	case rel.wake <- struct{}{}:
	default:
	}
}

// awaitDescription waits until the monitor has made a new request, whatever its outcome.
func (rel *release) awaitDescription(ctx context.Context) error {
	rel.mu.Lock()
	described := rel.described
	rel.mu.Unlock()
	rel.askMonitor()
	select {
	case <-described:
		return nil
	case <-rel.life.Done():
		return errReplaced
	case <-ctx.Done():
		return ctx.Err()
	}
}

// description returns the last description, or waits for the first as a turn would.
func (rel *release) description(ctx context.Context) (*contract.Description, error) {
	for {
		if d := rel.desc.Load(); d != nil {
			return d, nil
		}
		select {
		case <-rel.settled:
			if rel.desc.Load() == nil {
				if err := rel.probe(ctx); err != nil {
					return nil, err
				}
			}
		case <-rel.life.Done():
			return nil, errReplaced
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// probe returns nil if the service is no longer down. One request at a time asks it, and the others fail at once.
func (rel *release) probe(ctx context.Context) error {
	rel.mu.Lock()
	switch down := rel.down; {
	case rel.retired:
		rel.mu.Unlock()
		return errReplaced
	case down == nil || rel.probing:
		rel.mu.Unlock()
		return down
	}
	rel.probing = true
	rel.holds++
	rel.mu.Unlock()
	defer rel.letGo()
	err := rel.describe(ctx, min(checkTimeout, rel.cfg.Timeout))
	rel.mu.Lock()
	rel.probing = false
	rel.mu.Unlock()
	if err != nil {
		return unavailable(err)
	}
	return nil
}

// describe asks the code for its description, and begins or ends an outage accordingly.
func (rel *release) describe(ctx context.Context, timeout time.Duration) error {
	began := time.Now()
	var d *contract.Description
	body, err := rel.send(ctx, contract.AppendDescribe(nil, rel.cfg.Type), timeout)
	if err == nil {
		d, err = contract.DecodeDescription(body)
	}
	switch {
	case err == nil:
		rel.up(d)
	case ctx.Err() == nil:
		rel.fail(err, began)
	}
	return err
}

func (rel *release) up(d *contract.Description) {
	rel.mu.Lock()
	old, warned, outage := rel.desc.Swap(d), rel.warned, rel.outage
	rel.sawVersion(d.Version)
	switch {
	case !outage.IsZero() && !rel.target.Module:
		rel.window = 1
	case rel.window == 0:
		rel.window = rel.cfg.Calls
	}
	if !outage.IsZero() {
		rel.stall = stall{}
	}
	rel.outage, rel.down, rel.warned = time.Time{}, nil, false
	rel.lastUp = time.Now()
	rel.settle()
	rel.dispatch()
	rel.mu.Unlock()
	if warned {
		rel.cfg.Logger.Info("a service is available again", "after", time.Since(outage).Round(time.Millisecond))
	}
	changed := old != nil && (old.Version != d.Version || old.Release != d.Release)
	if changed || !outage.IsZero() {
		rel.codeChanged()
	}
	if changed {
		if ok, _ := rel.warnings.Pass("changed"); ok { // Several releases may answer behind one URL.
			rel.cfg.Logger.Info("the code of a service has changed", "release", d.Release, "version", d.Version)
		}
	}
}

// fail records a failed request for the description.
func (rel *release) fail(err error, began time.Time) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	if rel.outage.IsZero() {
		if isTimeout(err) && rel.lastAnswer.After(began) { // slow, not down
			return
		}
		rel.outage, rel.window = began, 0
		rel.askMonitor()
	}
	// Only a request that began after the two seconds shows that the service has not come back within them.
	if rel.down == nil && began.Sub(rel.outage) < retryFor && !rel.hangs(err, began) {
		return
	}
	rel.down = unavailable(err)
	rel.queue.fail(rel.down, nil)
	rel.settle()
	message := "a service is unavailable: its entities reject commands until it answers"
	if _, answers := errors.AsType[transient](err); answers { // as for a wrong secret; logged apart from an outage
		message = "a service refuses the node's requests: its entities reject commands until it accepts them"
	}
	if rel.warn(message, "error", err) {
		rel.warned = true
	}
}

// hangs reports whether a request for the description has used up the full timeout of a call.
func (rel *release) hangs(err error, began time.Time) bool {
	return isTimeout(err) && time.Since(began) >= rel.cfg.Timeout
}

// answered opens the window, and lets calls grow again.
func (rel *release) answered(call []*request, turns int, took time.Duration) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	rel.lastAnswer, rel.stall = time.Now(), stall{}
	rel.queue.learn(call, took, rel.cfg.Timeout)
	rel.suspects.answered(call, took)
	if took < rel.cfg.Timeout/4 && 2*turns > rel.maxTurns {
		rel.maxTurns = min(2*rel.maxTurns, contract.MaxCallTurns)
	}
	if rel.window < rel.cfg.Calls {
		rel.window = min(2*rel.window, rel.cfg.Calls)
		rel.dispatch()
	}
}

// diagnose finds out who has caused the failure of a call.
func (rel *release) diagnose(ctx context.Context, f *callError, call []*request, turns int) blame {
	_, fault := errors.AsType[*contract.Fault](f.cause)
	_, invalid := errors.AsType[*contract.InvalidError](f.cause)
	switch {
	case fault, invalid && rel.target.Module:
		return blameTurns
	case rel.target.Module:
		return blameSlow
	}
	// Over HTTP an invalid answer may be one that a crash has cut short.
	err := rel.describe(ctx, min(checkTimeout, rel.cfg.Timeout))
	if isTimeout(f.cause) {
		rel.timedOut(f, call, turns)
		if err == nil {
			return blameSlow
		}
		if ctx.Err() == nil {
			rel.fail(f.cause, f.began)
		}
	}
	status, answered := errors.AsType[transient](f.cause)
	op, isOp := errors.AsType[*net.OpError](f.cause)
	f.crashed = err != nil && ctx.Err() == nil && !answered && !isTimeout(f.cause) && (!isOp || op.Op != "dial")
	if err != nil || answered && status.Transient() {
		return blameService
	}
	return blameSuspect
}

// transient is an error that may say nothing about the turns in a call. remote.StatusError implements it.
type transient interface {
	error
	Transient() bool
}

// timedOut makes the next calls smaller. If even a single turn has timed out and no call was answered meanwhile, the
// other parts of the calls that timed out are given up: each would hold a call for as long.
func (rel *release) timedOut(f *callError, call []*request, turns int) {
	rel.mu.Lock()
	defer rel.mu.Unlock()
	rel.suspects.timedOut(call)
	if call[0].entity.Background { // its turns are suspects now
		if turns > minBackgroundTurns {
			rel.maxTurns = min(rel.maxTurns, max(turns/2, minBackgroundTurns))
		}
		return
	}
	rel.maxTurns = min(rel.maxTurns, (turns+1)/2)
	if turns == 1 && rel.cfg.Calls > 1 && !rel.lastAnswer.After(f.began) {
		rel.queue.fail(unavailable(f.cause), func(r *request) bool { return r.timedOut })
	}
}
