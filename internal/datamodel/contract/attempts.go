package contract

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Attempt describes one attempt at an effect.
type Attempt struct {
	Number   int           // from 1
	Timeout  time.Duration // the effect's own; 0: that of its type
	Limited  bool          // the effect has a maximum number of attempts
	ShardKey string        // of its entity; the slots are shared fairly among these
	// Deadline is when the attempt times out, once it has a slot. Its context lasts longer, but nothing is sent then.
	Deadline time.Time
}

// Expired reports whether the attempt has timed out.
func (a Attempt) Expired() bool { return !a.Deadline.IsZero() && !time.Now().Before(a.Deadline) }

type attemptKey struct{}

// WithAttempt returns the context of an attempt.
func WithAttempt(ctx context.Context, a Attempt) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// AttemptOf returns the attempt that a context belongs to, or else a first one.
func AttemptOf(ctx context.Context) Attempt {
	a, _ := ctx.Value(attemptKey{}).(Attempt)
	a.Number = max(a.Number, 1)
	return a
}

// NotRunError says that a call has reached no handler, so that it does not use up an effect's attempts.
type NotRunError struct{ error }

// NotRun returns a NotRunError with the text of err.
func NotRun(err error) error { return NotRunError{err} }

func (e NotRunError) Unwrap() error { return e.error }

// RetryError is the failure of an attempt that says how long to wait before the next one, at least.
type RetryError struct {
	After int64  `json:"after"` // ms
	Text  string `json:"text"`
}

func (e *RetryError) Error() string { return e.Text }

// RetryAfter returns the wait that an error asks for, in ms, or 0.
func RetryAfter(err error) int64 {
	if r, ok := errors.AsType[*RetryError](err); ok {
		return r.After
	}
	return 0
}

// Cancelled returns the answer to an effect that its entity has cancelled.
func Cancelled() *Refusal { return &Refusal{"cancelled", "the effect was cancelled; it may have run"} }

// GaveUp returns the answer to an effect whose last attempt has failed.
func GaveUp(attempts int, cause string) *Refusal {
	return &Refusal{"gave-up", fmt.Sprintf("attempt %d of %[1]d has failed: %s", attempts, cause)}
}
