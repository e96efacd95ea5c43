package durable

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// An alarm or an answer that finds its service unavailable has not failed. It waits, and nothing is written. The entity
// tries again after a pause, or before its next command, which therefore never overtakes the alarm.

const (
	firstPause = 250 * time.Millisecond
	maxPause   = 8 * time.Second
)

// pause holds back an entity's alarms and answers. The zero value does not.
type pause struct {
	until  int64
	length time.Duration
	cause  error
	// late is set after a call that took long to fail. The pause then starts with the next reading of the clock.
	late bool
}

// pausedUntil returns the time before which no alarm or answer runs.
func (e *entity) pausedUntil() int64 {
	if e.remote == nil {
		return 0
	}
	return e.remote.pause.until
}

// pausing reports whether alarms and answers are held back now.
func (e *entity) pausing() bool {
	if e.remote == nil {
		return false
	}
	if p := &e.remote.pause; p.late {
		p.until, p.late = after(e.now, p.length), false
	}
	return !reached(e.remote.pause.until, e.now)
}

// postpone reports whether an alarm or an answer has to wait for its service, and starts or ends the pause.
func (e *entity) postpone(r result) bool {
	if e.remote == nil {
		return false
	}
	p := &e.remote.pause
	u, waits := errors.AsType[*unavailable](r.err)
	if waits { // A turn that is itself too slow has failed, and must not hold up the entity.
		_, slow := errors.AsType[contract.SlowError](u.cause)
		waits = !slow
	}
	if !waits {
		*p = pause{}
		return false
	}
	p.length, p.cause = min(max(2*p.length, firstPause), maxPause), r.err
	if p.until, p.late = after(e.now, p.length), e.host.Slow(); p.late {
		p.until = e.now
	}
	return true
}

// catchUp runs what has waited for the service. It returns false if the message must not run, and has then answered it.
func (e *entity) catchUp(in *sharding.Incoming, out *output) bool {
	if e.pausedUntil() == 0 {
		return true
	}
	p := &e.remote.pause
	p.until, p.late = 0, false
	for n := 0; n < batchSends && out.bytes < batchBytes && p.until == 0; n++ {
		e.runDue(in, out)
	}
	if p.until != 0 {
		out.Err, out.Unbegun = p.cause, true
	}
	return p.until == 0
}
