package pebblestore

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
)

// An erasure removes all deleted and overwritten data of a shard from the files. A purge requests one with a row of
// its record (journal.Erase), so every replica sees the request.
//
// The request is a key in the same batch as the deletion, so it survives a crash. One goroutine takes all requests,
// makes a pass over their shards (erase_pass.go), and deletes the keys of those that were not requested again.
//
// A move or a split leaves deleted rows that a later purge does not reach. Its request is deferred, and costs nothing
// until a purge on this node, or a request for the status. A node that sees a purge asks all others (OnPurge).
// Either side may restart: one keeps unannouncedKey until all have answered, and the other stores the start of its
// erasures before it answers.

// eraseDelay precedes each pass, so that many purges share one.
const eraseDelay = 15 * time.Second

// eraseStartTimeout limits the wait for the disk in a request for the status.
const eraseStartTimeout = 5 * time.Second

// writerJobTimeout limits the wait in inWriter. A writer that hangs in a failed database never answers.
const writerJobTimeout = 5 * time.Minute

// erasures are the pending requests of a store.
type erasures struct {
	wake chan struct{}
	job  atomic.Pointer[func(*writing)] // for the writer's next batch
	busy chan struct{}                  // its one slot is held by the caller of inWriter that owns job

	announce    atomic.Pointer[func(context.Context) bool] // see OnPurge
	unannounced atomic.Bool

	mu       sync.Mutex
	queued   map[place]time.Time // since when each shard has waited
	running  map[place]time.Time // likewise, for the present pass
	deferred map[place]struct{}
	started  []place // pending, but still stored as deferred
	failure  error   // of the last pass
}

// ErasureStatus says whether deleted data may still be in a node's files.
type ErasureStatus struct {
	Shards  int       // that are not erased yet
	Since   time.Time // of the oldest request
	Failure error     // why the last pass has not finished
	// SetAside are the damaged files and the old stores that only an operator deletes.
	SetAside []string
}

// OnPurge sets a function that has the other nodes start their deferred erasures. After a purge, it is called at
// intervals until it reports that it has reached all of them.
func (s *Store) OnPurge(announce func(context.Context) bool) {
	s.erasures.announce.Store(&announce)
	if s.erasures.unannounced.Load() {
		signal(s.erasures.wake)
	}
}

// Erasure starts the deferred erasures, and returns the status. It reads the store's directory.
func (s *Store) Erasure() (ErasureStatus, error) {
	s.erasures.startDeferred()
	status := s.PendingErasure()
	if status.Shards > 0 {
		ctx, cancel := context.WithTimeout(s.ctx, eraseStartTimeout)
		defer cancel()
		if err := s.queue.Do(ctx, nil, journal.Sync); err != nil { // see storeStarted
			return status, err
		}
	}
	status.SetAside = slices.Concat(s.Quarantined(), s.Diverged())
	names, err := s.cfg.FS.List(s.cfg.Dir)
	for _, name := range names {
		if strings.HasSuffix(name, ".damaged") || strings.HasSuffix(name, repairedSuffix) {
			status.SetAside = append(status.SetAside, s.cfg.FS.PathJoin(s.cfg.Dir, name))
		}
	}
	return status, err
}

// PendingErasure returns the status without SetAside and deferred requests. It waits for no disk.
func (s *Store) PendingErasure() ErasureStatus {
	e := &s.erasures
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[place]time.Time{}
	maps.Copy(all, e.queued)
	maps.Copy(all, e.running)
	if len(all) == 0 {
		return ErasureStatus{}
	}
	since := slices.MinFunc(slices.Collect(maps.Values(all)), time.Time.Compare)
	return ErasureStatus{Shards: len(all), Since: since, Failure: e.failure}
}

// enqueue returns since when the shard has been queued; e.mu is held.
func (e *erasures) enqueue(p place, since time.Time) time.Time {
	if e.queued == nil {
		e.queued = map[place]time.Time{}
	}
	if earlier, ok := e.queued[p]; !ok || since.Before(earlier) {
		e.queued[p] = since
	}
	delete(e.deferred, p)
	signal(e.wake)
	return e.queued[p]
}

func (e *erasures) startDeferred() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for p := range e.deferred { // unordered: fills a map
		e.enqueue(p, time.Now())
		e.started = append(e.started, p)
	}
}

// storeStarted rewrites the requests that are no longer deferred.
func (e *erasures) storeStarted(w *writing) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, p := range e.started {
		w.waits = true
		w.setErasure(p, time.Now().UnixMilli()) // machine clock: only this store reads it
	}
	e.started = nil
}

// isPending reports whether a shard is queued or in the present pass; e.mu is held.
func (e *erasures) isPending(p place) bool { return !e.queued[p].IsZero() || !e.running[p].IsZero() }

// requestErasure adds a request to the batch. Without a purge it is deferred, unless it replaces a pending one.
func (w *writing) requestErasure(p place, purged bool) {
	e := &w.store.erasures
	e.mu.Lock()
	defer e.mu.Unlock()
	if purged {
		e.unannounced.Store(true)
		must(w.batch.Set(unannouncedKey, nil, nil))
	}
	var since int64
	if purged || e.isPending(p) {
		since = e.enqueue(p, time.Now()).UnixMilli()
	} else {
		e.deferred[p] = struct{}{}
	}
	w.setErasure(p, since)
}

func (w *writing) setErasure(p place, since int64) {
	must(w.batch.Set(p.key(keyErase), binary.BigEndian.AppendUint64(nil, uint64(since)), nil))
}

// load queues the stored requests. Damage must not keep the store from opening, and the status shows its repair.
func (e *erasures) load(d *database) {
	it, err := d.NewIter(&pebble.IterOptions{LowerBound: []byte{keyErase}, UpperBound: []byte{keyErase + 1}})
	if err != nil {
		return
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		if slices.Equal(it.Key(), unannouncedKey) {
			e.unannounced.Store(true)
			signal(e.wake)
			continue
		}
		p, since := placeIn(it.Key()), int64(binary.BigEndian.Uint64(it.Value()))
		e.mu.Lock()
		switch {
		case e.isPending(p) && since == 0: // a failed batch has lost the start
			e.started = append(e.started, p)
		case e.isPending(p):
		case since == 0:
			e.deferred[p] = struct{}{}
		default:
			e.enqueue(p, time.UnixMilli(min(since, time.Now().UnixMilli()))) // machine clock: it may have been ahead
		}
		e.mu.Unlock()
	}
}

// erase makes passes until the store is closed.
func (s *Store) erase() {
	e := &s.erasures
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-e.wake:
		}
		if wait.For(s.ctx, eraseDelay) != nil {
			return
		}
		s.announcePurges()
		shards := e.begin()
		if len(shards) == 0 {
			continue
		}
		err := s.erasePass(shards)
		if err == nil {
			err = s.inWriter(s.ctx, e.deleteRequests)
		}
		e.finish(err)
		if err == nil {
			s.cfg.Logger.Info("deleted data is erased from the store's files", "shards", len(shards))
		}
	}
}

// announcePurges starts the deferred erasures of all nodes, if there has been a purge.
func (s *Store) announcePurges() {
	e := &s.erasures
	if !e.unannounced.Swap(false) {
		return
	}
	e.startDeferred()
	announce := e.announce.Load()
	reachedAll := announce != nil && (*announce)(s.ctx)
	if !reachedAll {
		e.unannounced.Store(true)
		if announce != nil { // or else OnPurge wakes the loop
			signal(e.wake)
		}
		return
	}
	_ = s.inWriter(s.ctx, func(w *writing) { // a key that stays only repeats the announcement
		if !e.unannounced.Load() {
			must(w.batch.Delete(unannouncedKey, nil))
		}
	})
}

func (e *erasures) begin() []place {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running, e.queued = e.queued, nil
	return slices.SortedFunc(maps.Keys(e.running), place.compare)
}

func (e *erasures) deleteRequests(w *writing) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for p := range e.running { // unordered: the batch is written as one
		if _, again := e.queued[p]; !again {
			must(w.batch.Delete(p.key(keyErase), nil))
		}
	}
}

// finish ends a pass. After an error, the next one takes its shards.
func (e *erasures) finish(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil {
		err = brief{err}
		for p, since := range e.running { // unordered: fills a map
			e.enqueue(p, since)
		}
	}
	e.running, e.failure = nil, err
}

// inWriter runs a job at the start of a batch, and returns once that is durable and the node log has been truncated.
func (s *Store) inWriter(ctx context.Context, job func(*writing)) error {
	ctx, cancel := context.WithTimeout(ctx, writerJobTimeout)
	defer cancel()
	select {
	case s.erasures.busy <- struct{}{}:
		defer func() { <-s.erasures.busy }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.erasures.job.Store(&job)
	defer s.erasures.job.Store(nil)
	return s.queue.Do(ctx, nil, journal.Sync)
}

func (e *erasures) runJob(w *writing) {
	e.storeStarted(w)
	if job := e.job.Swap(nil); job != nil {
		w.waits = true
		(*job)(w)
	}
}
