package executor

import (
	"runtime"
	"time"
)

// yieldPolicy decides when a worker yields its processor, so that callers are served fairly.
//
// A caller wakes a worker and waits for the reply, which wakes the caller. Go first runs the goroutine that was woken
// last, so the two would keep a processor for 10 ms, or thousands of messages, while all other callers wait. Therefore
// a worker that finds the queue empty yields before it becomes idle, and then finds what the others have sent.
//
// It yields while messages arrive concurrently, and occasionally to detect that. If the other goroutines compute for
// long instead, it backs off.
type yieldPolicy struct {
	handled      int // messages since the last beforeIdle
	sequential   int // consecutive calls of beforeIdle with at most one message
	slow         int // consecutive yields that took longer than slowYield
	backoffUntil time.Time
}

const (
	// probeEvery is the number of sequential messages after which a worker yields anyway.
	probeEvery = 64
	// After two consecutive yields longer than slowYield, a worker does not yield for backoffFactor times as long. A
	// single one may be caused by the operating system.
	slowYield     = 5 * time.Millisecond
	backoffFactor = 16
)

// beforeIdle is called by a worker that finds no task.
func (y *yieldPolicy) beforeIdle() {
	if y.handled > 1 {
		y.sequential = 0
	} else {
		y.sequential++
	}
	y.handled = 0
	if y.sequential%probeEvery != 0 {
		return
	}
	before := time.Now()
	if before.Before(y.backoffUntil) {
		return
	}
	runtime.Gosched()
	y.observe(before, time.Since(before))
}

// observe records the duration of a yield.
func (y *yieldPolicy) observe(before time.Time, took time.Duration) {
	if took <= slowYield {
		y.slow = 0
		return
	}
	y.slow++
	if y.slow > 1 {
		y.backoffUntil = before.Add(took + backoffFactor*took)
	}
}
