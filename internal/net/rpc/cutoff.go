package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
)

// ErrCutOff ends a request that has failed or stalled on a node that is cut off.
var ErrCutOff = &problem.Error{
	Kind:   problem.Unavailable,
	Detail: "this node cannot reach the leader or some other nodes",
	Hint:   "use another node (--address); if all fail, see whether a majority is up: drover cluster members",
}

const cutOffCheckInterval = 250 * time.Millisecond

// UnlessCutOff runs a request that depends on other nodes. A partition usually drops packets silently, so it cancels
// the request, and returns ErrCutOff, once that has taken longer than grace and cutOff reports true.
func UnlessCutOff(ctx context.Context, cutOff func() bool, grace time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(grace, func() {
		for !cutOff() {
			select {
			case <-time.After(cutOffCheckInterval):
			case <-ctx.Done():
				return
			}
		}
		cancel(ErrCutOff)
	}).Stop()
	err := do(ctx)
	if err != nil && errors.Is(context.Cause(ctx), ErrCutOff) {
		return ErrCutOff
	}
	return err
}
