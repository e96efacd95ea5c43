package main

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	failoverWriters = 24
	writerPace      = 50 * time.Millisecond
	// steadyWrites is how many writes of each writer must be acknowledged before a fault, and again during it.
	steadyWrites = 3
)

// writer is the only one that writes its key.
type writer struct {
	key     int
	written int64
	gap     time.Duration // the longest that ended after the fault began
	err     error
}

// gapLoad is the writers of one fault.
type gapLoad struct {
	warm, recovered      sync.WaitGroup
	begun, injected, end atomic.Bool
}

// longestGap injects a fault under load, and returns once every writer makes progress again.
func (c *failoverContestant) longestGap(keys []int, inject func() error) (gap time.Duration, err error) {
	var l gapLoad
	var wg sync.WaitGroup
	writers := make([]writer, len(keys))
	l.warm.Add(len(keys))
	l.recovered.Add(len(keys))
	for i, key := range keys {
		writers[i] = writer{key: key, written: c.written[key]}
		wg.Go(func() { l.run(c.failable, &writers[i]) })
	}
	l.warm.Wait()
	l.begun.Store(true)
	err = inject()
	l.injected.Store(true)
	l.recovered.Wait()
	l.end.Store(true)
	wg.Wait()
	for _, w := range writers {
		c.written[w.key], gap, err = w.written, max(gap, w.gap), cmp.Or(err, w.err)
	}
	return gap, err
}

func (l *gapLoad) run(c failable, w *writer) {
	warm, recovered := sync.OnceFunc(l.warm.Done), sync.OnceFunc(l.recovered.Done)
	defer warm()
	defer recovered()
	time.Sleep(rand.N(writerPace))
	pace := time.NewTicker(writerPace)
	defer pace.Stop()
	var last time.Time
	for all, during := 1, 0; !l.end.Load(); all++ {
		if l.injected.Load() {
			during++
		}
		if w.written, w.err = c.increment(w.key, w.written); w.err != nil {
			return
		}
		now := time.Now()
		if l.begun.Load() {
			w.gap = max(w.gap, now.Sub(last))
		}
		last = now
		if all == steadyWrites {
			warm()
		}
		if during == steadyWrites {
			recovered()
		}
		<-pace.C
	}
}

// writeAll writes every key once, which verifies its earlier writes.
func (c *failoverContestant) writeAll() error {
	const callers = 64
	keys := c.keys()
	written, errs := make([]int64, len(keys)), make([]error, callers)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := caller; i < len(keys) && errs[caller] == nil; i += callers {
				written[i], errs[caller] = c.increment(keys[i], c.written[keys[i]])
			}
		})
	}
	wg.Wait()
	for i, key := range keys {
		c.written[key] = written[i]
	}
	return cmp.Or(errs...)
}
