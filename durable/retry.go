package durable

import (
	"errors"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// Work that fails is parked: it stays in its row and is retried with exponential backoff, without a limit. The backoff
// is stored in that row, so it survives passivation. It does not survive a restart or a move of the shard, because
// either may have brought a release that can do the work.
const (
	firstBackoff = 100 * time.Millisecond
	maxBackoff   = time.Minute
	maxErrorText = 1024
)

// retry describes the failures of parked work.
type retry struct {
	Tries      int    `cbor:"0,keyasint"`
	Since      int64  `cbor:"1,keyasint"` // time of the first failure, in ns since 1970
	Last       int64  `cbor:"2,keyasint"` // and of the latest
	Generation uint64 `cbor:"3,keyasint"` // keeper.Host.Generation at that time
	Error      string `cbor:"4,keyasint"`
}

func (r *retry) backoff() time.Duration {
	return min(firstBackoff<<min(max(r.Tries-1, 0), 10), maxBackoff)
}

// resume returns the time of the next attempt; 0 means now.
func (r *retry) resume(generation uint64) int64 {
	if r == nil || r.Generation != generation {
		return 0
	}
	return r.Last + int64(r.backoff())
}

func (r *retry) stuck() bool { return r != nil && r.Tries >= keeper.StuckAfter }

// reached reports whether it is time for an attempt. One that is too far away was planned before the clock was set
// back.
func reached(next, now int64) bool { return next <= now || next-now > int64(maxBackoff) }

// failed counts a failed attempt, reports it for the log, and returns the new description.
func (e *entity) failed(was *retry, f sharding.Failure, out *output) *retry {
	r := &retry{Tries: 1, Since: e.now, Last: e.now, Generation: e.host.Generation(), Error: errorText(f.Err)}
	if was != nil {
		r.Tries, r.Since = was.Tries+1, was.Since
	}
	f.Tries, f.Again = r.Tries, r.backoff()
	out.Failed = &f
	return r
}

// refused reports a refusal that no command receives.
func refused(was *retry, f sharding.Failure, out *output) {
	f.Tries = 1
	if was != nil {
		f.Tries += was.Tries
	}
	out.Failed = &f
}

// settles reports whether an alarm or an answer is finished: its handler has succeeded, or has itself refused it.
func (r result) settles() bool { return r.committed || !r.rejected && refusalOf(r.err) != nil }

// errorText describes a failure for an operator.
func errorText(err error) string {
	if p, ok := errors.AsType[*panicError](err); ok {
		return shorten("panic: "+p.value, maxErrorText)
	}
	return shorten(err.Error(), maxErrorText)
}

// shorten returns valid UTF-8 of about limit bytes at most.
func shorten(s string, limit int) string {
	if len(s) > limit {
		s = s[:limit] + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
