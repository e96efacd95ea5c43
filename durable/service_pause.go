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
func (sc serviceClient) pausedUntil() int64 {
	if sc.remote == nil {
		return 0
	}
	return sc.remote.pause.until
}

// pausing reports whether alarms and answers are held back now.
func (sc serviceClient) pausing() bool {
	if sc.remote == nil {
		return false
	}
	if p := &sc.remote.pause; p.late {
		p.until, p.late = after(sc.now, p.length), false
	}
	return !reached(sc.remote.pause.until, sc.now)
}

// postpone reports whether an alarm or an answer has to wait for its service, and starts or ends the pause.
func (sc serviceClient) postpone(r result) bool {
	if sc.remote == nil {
		return false
	}
	p := &sc.remote.pause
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
	p.until, p.late = after(sc.now, p.length), sc.host.Slow()
	if p.late {
		p.until = sc.now
	}
	return true
}

// catchUp runs what has waited for the service. It returns an error if the service is still unavailable.
func (sc serviceClient) catchUp(in *sharding.Incoming, out *output) error {
	if sc.pausedUntil() == 0 {
		return nil
	}
	p := &sc.remote.pause
	p.until, p.late = 0, false
	for n := 0; n < batchSends && out.bytes < batchBytes && p.until == 0; n++ {
		sc.runDue(in, out)
	}
	if p.until != 0 {
		return p.cause
	}
	return nil
}
