package durable

import (
	"errors"
	"time"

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
}

// pausedUntil returns the time before which no alarm or answer runs.
func (e *entity[S]) pausedUntil() int64 {
	if e.remote == nil {
		return 0
	}
	return e.remote.pause.until
}

// postpone reports whether an alarm or an answer has to wait for its service, and starts or ends the pause.
func (e *entity[S]) postpone(r result) bool {
	if e.remote == nil {
		return false
	}
	p := &e.remote.pause
	if _, waits := errors.AsType[*unavailable](r.err); !waits {
		*p = pause{}
		return false
	}
	p.length, p.cause = min(max(2*p.length, firstPause), maxPause), r.err
	p.until = after(e.now, p.length)
	return true
}

// catchUp runs what has waited for the service. It returns false if the message must not run, and has then answered it.
func (e *entity[S]) catchUp(in *sharding.Incoming, out *output) bool {
	if e.pausedUntil() == 0 {
		return true
	}
	p := &e.remote.pause
	p.until = 0
	for n := 0; n < batchSends && out.bytes < batchBytes && p.until == 0; n++ {
		e.runDue(in, out)
	}
	if p.until != 0 {
		out.Err, out.Unbegun = p.cause, true
	}
	return p.until == 0
}
