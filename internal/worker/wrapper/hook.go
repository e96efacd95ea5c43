package wrapper

// A hook applies a set of shards to something that outlives it, such as a server's configuration. To end that work is
// to run the hook with no shard. So whenever a shard may be applied, the supervisor has a fallback: such a run, which
// starts when the first lease is about to expire, or when this process ends. Renewals postpone it.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/internal/worker/supervisor"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

const hookRetry, afterChange = time.Second, 6 * time.Second

// change asks for a set of shards to be applied.
type change struct {
	shards []*worker.Shard
	result chan error
}

// hook is the state of the goroutine that runs the hook.
type hook struct {
	*wrapper
	changes chan change

	wanted   []*worker.Shard          // the set of the last change
	leases   map[*worker.Shard]*lease // of all shards that may be applied
	fallback *supervisor.Job          // nil without such shards, or after its end
	count    uint32                   // of the type's shards, or 0 before the first

	// staleSince is the instant since which something else than wanted may be applied, as at the start, or 0.
	staleSince atomic.Int64
}

func (h *hook) stale() bool { return h.staleSince.Load() != 0 }

func (h *hook) setStale(stale bool) {
	if stale {
		h.staleSince.CompareAndSwap(0, int64(sys.Now()))
	} else {
		h.staleSince.Store(0)
	}
}

// health makes the worker give up shards that it holds, but cannot apply again. Any goroutine may call it.
func (h *hook) health() error {
	if since := h.staleSince.Load(); since != 0 && sys.Now().Sub(sharding.Instant(since)) > checkTimeout {
		return errors.New("the hook fails or hangs: see the worker's log")
	}
	return nil
}

// withdraw runs the fallback after the supervisor has ended. Any goroutine may call it.
func (h *hook) withdraw() error {
	successor, err := supervisor.Start(h.Supervisor)
	if err != nil {
		return err
	}
	successor.Run(supervisor.Program{Command: h.Program, Env: h.env(0)}, fallbackTimes(sys.Now()))
	return successor.Close()
}

func (h *hook) onChange(ctx context.Context, shards []*worker.Shard) error {
	c := change{shards, make(chan error, 1)}
	select {
	case h.changes <- c:
		return <-c.result
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h *hook) loop(ctx context.Context) {
	h.leases = map[*worker.Shard]*lease{}
	for retry := sys.Now(); ctx.Err() == nil; {
		if h.stale() && sys.Now() >= retry {
			if err := h.apply(); err != nil {
				h.log.Error("the hook has failed, and is run again", "error", err)
			}
			retry = sys.Now().Add(hookRetry)
		}
		_, interval := h.renew()
		var fellBack <-chan supervisor.Result
		if h.fallback != nil {
			fellBack = h.fallback.Done
		}
		select {
		case c := <-h.changes:
			h.wanted = c.shards
			c.result <- h.retryIfStopping(h.apply)
			retry = sys.Now().Add(afterChange) // the worker repeats a failed change sooner, without its new shards
		case <-fellBack:
			h.log.Warn("the hook was run with no shard, because the lease was about to expire")
			h.fallback, retry = nil, sys.Now()
			h.setStale(true)
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

// renew postpones the fallback. It returns when that starts, and how soon to renew again.
func (h *hook) renew() (deadline sharding.Instant, interval time.Duration) {
	deadline, interval = holder.Never, hookRetry
	for _, l := range h.leases {
		deadline, interval = min(deadline, l.renew().Term), min(interval, l.pollInterval())
	}
	if h.fallback != nil {
		h.fallback.Set(fallbackTimes(deadline))
	}
	return deadline, interval
}

func fallbackTimes(deadline sharding.Instant) supervisor.Times {
	return supervisor.Times{Start: deadline, Term: holder.Never, Kill: holder.Never}
}

// apply runs the hook with the wanted shards. If the lease of an applied one is over, it first withdraws them all.
func (h *hook) apply() error {
	deadline, _ := h.renew()
	if sys.Now() >= deadline {
		err := h.run(nil)
		if err != nil {
			return err
		}
		if len(h.wanted) == 0 {
			h.setStale(false)
			return nil
		}
	}
	err := h.run(h.wanted)
	h.setStale(err != nil)
	return err
}

// run runs the hook once.
func (h *hook) run(shards []*worker.Shard) error {
	added := map[*worker.Shard]*lease{}
	for _, s := range shards {
		l := &lease{shard: s}
		if sys.Now() >= l.renew().Term {
			return errors.New("the lease is about to expire")
		}
		added[s], h.count = l, l.Shards
	}
	if len(shards) > 0 {
		maps.Copy(h.leases, added)
		deadline, _ := h.renew()
		h.replaceFallback(h.supervisor.Run(h.program(nil), fallbackTimes(deadline)))
	}
	limit := within(supervisor.CommandTimeout)
	times := func() (supervisor.Times, time.Duration) {
		deadline, interval := h.renew()
		if len(shards) == 0 { // it does what the fallback would
			return limit, interval
		}
		return supervisor.Times{Term: deadline, Kill: deadline}, interval
	}
	t, interval := times()
	job := h.supervisor.Run(h.program(shards), t)
	for {
		select {
		case result := <-job.Done:
			if result.Due || result.Failure != "" {
				return failureOf(result)
			}
			if result.Leftovers {
				h.log.Warn("processes that the hook left behind were stopped: start a server outside the hook")
			}
			h.confirm(added)
			return nil
		case <-time.After(interval):
			t, interval = times()
			job.Set(t)
		}
	}
}

// confirm notes that exactly these shards are applied.
func (h *hook) confirm(leases map[*worker.Shard]*lease) {
	h.track(false, slices.Collect(maps.Keys(h.leases))...)
	h.track(true, slices.Collect(maps.Keys(leases))...)
	h.leases = leases
	if len(leases) == 0 {
		h.replaceFallback(nil)
	}
}

func (h *hook) replaceFallback(job *supervisor.Job) {
	if h.fallback != nil {
		h.fallback.Set(supervisor.Times{})
	}
	h.fallback = job
}

func (h *hook) program(shards []*worker.Shard) supervisor.Program {
	return supervisor.Program{Command: h.Program, Env: h.env(h.count), Input: listOf(shards), Serial: true}
}

func isNamed(s *worker.Shard) bool { return holder.StartOf(s).Name != "" }

// listOf returns the input of a hook or a load command.
func listOf(shards []*worker.Shard) (list []byte) {
	for _, s := range shards {
		if isNamed(s) {
			list = fmt.Appendf(list, "%s\t%d\t%s\n", s.Name(), s.Epoch(), s.Data())
		} else {
			list = fmt.Appendln(list, s.ID(), s.Epoch())
		}
	}
	return list
}
