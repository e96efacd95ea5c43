package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/worker/holder"
)

const (
	healthInterval = time.Second
	healthTimeout  = 5 * time.Second

	minChangeBackoff = 100 * time.Millisecond
	maxChangeBackoff = 5 * time.Second
)

// spawn runs the user's code in a goroutine, and passes its outcome to done. A panic is an error, and so is Goexit.
func (w *Worker) spawn(f func() error, done func(error)) {
	go func() {
		err := errors.New("the goroutine has exited without returning")
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v", p)
				w.log.Error("a callback panicked", "error", err, "stack", string(debug.Stack()))
			}
			done(err)
		}()
		if failure := f(); failure != nil {
			err = &userError{cmp.Or(failure.Error(), "failed"), failure}
		} else {
			err = nil
		}
	}()
}

// userError has the text of the user's error, whose methods must not run under the lock.
type userError struct {
	text  string
	cause error
}

func (e *userError) Error() string { return e.text }
func (e *userError) Unwrap() error { return e.cause }

// handle starts the handler of a shard.
func (w *Worker) handle(ctx context.Context, s *Shard) {
	finish := func(err error) {
		expected := ctx.Err() != nil &&
			(errors.Is(err, context.Canceled) || s.Epoch() == 0 && errors.Is(err, ErrNotHeld))
		s.cancel()
		w.mu.Lock()
		s.err = err
		s.finish()
		w.mu.Unlock()
		if err != nil && !expected {
			w.log.Error("a shard's handler has failed", "shard", s.Name(), "epoch", s.Epoch(), "error", err)
		}
	}
	if w.config.Handle == nil { // the worker only serves requests
		context.AfterFunc(ctx, func() { finish(nil) })
		return
	}
	w.spawn(func() error { return w.config.Handle(ctx, s) }, finish)
}

func (w *Worker) noteChange() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// applyChanges calls OnChange until Run returns. A call that has failed may have had any effect, so no shard counts as
// stopped or failed until a call without it has succeeded.
func (w *Worker) applyChanges(ctx context.Context) {
	var applied []*Shard      // by the last call that succeeded
	var backoff time.Duration // zero unless the last call has failed
	result := make(chan error, 1)
	for {
		select {
		case <-w.changed:
		case <-ctx.Done():
			return
		}
		wanted, unwanted := w.partition()
		var err error
		if backoff > 0 || !slices.Equal(wanted, applied) {
			w.spawn(func() error { return w.config.OnChange(ctx, slices.Clone(wanted)) }, func(e error) { result <- e })
			err = <-result
		}
		if err == nil {
			applied, backoff = wanted, 0
			w.confirm(wanted, unwanted)
			continue
		}
		w.failNew(wanted, applied, err)
		w.log.Error("OnChange has failed, and is called again", "error", err)
		backoff = min(max(2*backoff, minChangeBackoff), maxChangeBackoff)
		if !sleep(ctx, backoff) {
			return
		}
		w.noteChange()
	}
}

func byID(a, b *Shard) int { return cmp.Compare(a.ID(), b.ID()) }

// partition returns the shards that OnChange should have, in order, and those that it should give up.
func (w *Worker) partition() (wanted, unwanted []*Shard) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, s := range slices.SortedFunc(maps.Values(w.shards), byID) {
		if !s.stopped {
			wanted = append(wanted, s)
		} else if !s.finished {
			unwanted = append(unwanted, s)
		}
	}
	return wanted, unwanted
}

func (w *Worker) confirm(started, stopped []*Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range started {
		w.stepLocked(holder.Started{Grant: s.grant})
	}
	for _, s := range stopped {
		s.finish()
	}
}

// failNew stops the shards that a failed call of OnChange should have started.
func (w *Worker) failNew(wanted, applied []*Shard, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range wanted {
		k, found := slices.BinarySearchFunc(applied, s, byID)
		if !found || applied[k] != s {
			s.err = err
			s.stop()
		}
	}
}

// checkHealth calls Health until Run returns. A call that hangs is not joined by another.
func (w *Worker) checkHealth(ctx context.Context) {
	for {
		attempt, cancel := context.WithTimeout(ctx, healthTimeout)
		result := make(chan holder.HealthChecked, 1)
		w.spawn(func() error { return w.config.Health(attempt) }, func(err error) {
			var checked holder.HealthChecked
			if err != nil {
				checked.Unhealthy = err.Error()
			}
			result <- checked
		})
		select {
		case checked := <-result:
			w.step(checked)
		case <-attempt.Done():
			reason := "the health check has not returned within " + healthTimeout.String()
			w.step(holder.HealthChecked{Unhealthy: reason})
			select {
			case <-result:
			case <-ctx.Done():
			}
		}
		cancel()
		if !sleep(ctx, healthInterval) {
			return
		}
	}
}

// sleep reports whether the time has passed before the context ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
