package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/worker"
)

// workerFleet is workers in this process. Each has connections of its own, as if it were alone in one.
type workerFleet struct {
	began   time.Time
	members []*fleetMember
	stops   atomic.Int64 // of shards, so far

	mu      sync.Mutex
	owners  []*fleetMember // by shard; nil while it does not run
	started []time.Time    // by shard, its last start
	running int
	changed time.Time // the last start or stop
	failure error     // the first with which a worker has ended
}

// fleetMember is a worker, and its HTTP transport.
type fleetMember struct {
	transport http.Transport
	leave     context.CancelFunc
	dead      atomic.Bool
}

// kill fails all later requests. To the cluster, that is the death of a process.
func (m *fleetMember) kill() { m.dead.Store(true) }

func (m *fleetMember) RoundTrip(r *http.Request) (*http.Response, error) {
	if m.dead.Load() {
		return nil, errors.Join(errors.New("the worker is dead"), r.Body.Close())
	}
	return m.transport.RoundTrip(r)
}

func newWorkerFleet(shards int) *workerFleet {
	return &workerFleet{owners: make([]*fleetMember, shards), started: make([]time.Time, shards)}
}

func (f *workerFleet) start(addresses []string, n int) error {
	f.began = time.Now()
	for i := range n {
		m := &fleetMember{}
		w, err := worker.New(worker.Config{
			Addresses: addresses, Type: "counter", Name: fmt.Sprint("w", i), HTTPClient: &http.Client{Transport: m},
			Logger: slog.New(slog.DiscardHandler),
			Handle: func(ctx context.Context, s *worker.Shard) error {
				f.note(int(s.ID()), m, true)
				<-ctx.Done()
				f.note(int(s.ID()), m, false)
				return nil
			},
		})
		if err != nil {
			return err
		}
		var ctx context.Context
		ctx, m.leave = context.WithCancel(context.Background())
		f.members = append(f.members, m)
		go func() {
			err := w.Run(ctx)
			m.transport.CloseIdleConnections()
			f.mu.Lock()
			defer f.mu.Unlock()
			if f.failure == nil && !m.dead.Load() {
				f.failure = err
			}
		}()
	}
	return nil
}

// note records a start or a stop. The handler of a shard that was lost may return after the next has begun.
func (f *workerFleet) note(shard int, m *fleetMember, runs bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changed = time.Now()
	if !runs {
		f.stops.Add(1)
	}
	switch {
	case runs && f.owners[shard] == nil:
		f.running++
		fallthrough
	case runs:
		f.owners[shard], f.started[shard] = m, f.changed
	case f.owners[shard] == m:
		f.owners[shard] = nil
		f.running--
	}
}

// await polls a condition under the lock.
func (f *workerFleet) await(check func() error) error {
	return awaitWithin(3*patient, 0, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.running < len(f.owners) {
			return errors.Join(fmt.Errorf("%d of %d shards run", f.running, len(f.owners)), f.failure)
		}
		return check()
	})
}

// awaitAll returns how long after the workers' start all shards run.
func (f *workerFleet) awaitAll() (time.Duration, error) {
	err := f.await(func() error { return nil })
	return time.Since(f.began), err
}

// awaitQuiet waits until all shards run, and none has started for a while.
func (f *workerFleet) awaitQuiet(span time.Duration) error {
	return f.await(func() error {
		if time.Since(f.changed) < span {
			return errors.New("shards keep moving")
		}
		return nil
	})
}

// handover ends a worker, and returns how long it takes until all its shards run elsewhere.
func (f *workerFleet) handover(m *fleetMember, end func()) (took time.Duration, err error) {
	var shards []int
	f.mu.Lock()
	for shard, owner := range f.owners {
		if owner == m {
			shards = append(shards, shard)
		}
	}
	f.mu.Unlock()
	if len(shards) == 0 {
		return 0, errors.New("a worker has no shards")
	}
	began := time.Now()
	end()
	err = f.await(func() error {
		if slices.ContainsFunc(shards, func(shard int) bool { return f.owners[shard] == m }) {
			return errors.New("a worker that has ended still has shards")
		}
		for _, shard := range shards {
			took = max(took, f.started[shard].Sub(began))
		}
		return nil
	})
	return took, err
}

// stopSome stops workers gracefully, one after the other, and returns the longest handover.
func (f *workerFleet) stopSome() (longest time.Duration, err error) {
	for _, m := range f.members[:workerVictims] {
		took, err := f.handover(m, m.leave)
		if err != nil {
			return 0, err
		}
		longest = max(longest, took)
	}
	return longest, nil
}

// killSome silences workers at even distances within the time between two renewals, and returns the longest handover.
func (f *workerFleet) killSome() (time.Duration, error) {
	took, errs := make([]time.Duration, workerVictims), make([]error, workerVictims)
	var wg sync.WaitGroup
	for i, m := range f.members[workerVictims : 2*workerVictims] {
		wg.Go(func() { took[i], errs[i] = f.handover(m, m.kill) })
		time.Sleep(workerLease / 3 / workerVictims)
	}
	wg.Wait()
	return slices.Max(took), errors.Join(errs...)
}

// stop silences all workers. They have ended after their LeaveTimeout at the latest.
func (f *workerFleet) stop() {
	for _, m := range f.members {
		m.kill()
		m.leave()
	}
}
