package service

import (
	"errors"
	"sync"
	"time"
)

var errStopping = errors.New("the service is stopping, and starts no more effects")

// effects counts the attempts that are running, so that the service can stop without cutting one short.
type effects struct {
	mu       sync.Mutex
	stopping bool
	began    bool
	running  sync.WaitGroup
}

// begin reports whether an attempt may start. If so, the caller calls running.Done after it.
func (e *effects) begin() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.stopping {
		e.began = true
		e.running.Add(1)
	}
	return !e.stopping
}

// stop refuses further attempts. The channel is closed once none is running.
func (e *effects) stop() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopping = true
	done := make(chan struct{})
	linger := e.began
	go func() {
		e.running.Wait()
		if linger { // to refuse the effects that have waited for the last one's slot
			time.Sleep(250 * time.Millisecond)
		}
		close(done)
	}()
	return done
}
