package relay

import (
	"context"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// grid is the time between the instants at which waits time out. The renewals that follow then share a log entry.
const grid = 250 * time.Millisecond

// Waits tells workers when this node's map has news for them. That is only a hint: the leader writes each reply. The
// zero value is ready for use.
type Waits struct {
	mu       sync.Mutex
	revision uint64                          // of the last change
	changed  map[sharding.Incarnation]uint64 // the revision of each registered worker's last change
	waiting  map[sharding.Incarnation]wait
}

type wait struct {
	after uint64
	done  chan struct{}
}

// Changed follows an update of the map. A worker that is in both lists is still registered.
func (w *Waits) Changed(revision uint64, changed, gone []sharding.Incarnation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.changed == nil {
		w.changed = map[sharding.Incarnation]uint64{}
	}
	w.revision = revision
	for _, id := range gone {
		delete(w.changed, id)
	}
	for _, id := range changed {
		w.changed[id] = revision
	}
	for _, ids := range [...][]sharding.Incarnation{gone, changed} {
		for _, id := range ids {
			if x, waits := w.waiting[id]; waits && w.hasNews(id, x.after) {
				close(x.done)
				delete(w.waiting, id)
			}
		}
	}
}

// hasNews reports whether a worker has changed after a revision. That includes its removal.
func (w *Waits) hasNews(id sharding.Incarnation, after uint64) bool {
	revision, registered := w.changed[id]
	return revision > after || !registered && after > 0 && w.revision > after
}

// Wait returns when a worker's shards or its state have changed after a revision, when the worker waits again, when ctx
// ends, or shortly before a timeout.
func (r *Relay) Wait(ctx context.Context, t sharding.TypeName, id string, after uint64, timeout time.Duration) error {
	if err := r.Check(t); err != nil {
		return err
	}
	if timeout > 2*grid {
		timeout = time.Until(time.Now().Add(timeout).Truncate(grid)) // machine clock: only its phase matters
	}
	who := workerapi.Incarnation(t, id)
	done := r.begin(who, after)
	if done == nil {
		return nil
	}
	defer r.end(who, done)
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	case <-ctx.Done():
	}
	return nil
}

// begin returns nil if there is news already.
func (w *Waits) begin(id sharding.Incarnation, after uint64) chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hasNews(id, after) {
		return nil
	}
	if older, waits := w.waiting[id]; waits {
		close(older.done)
	} else if w.waiting == nil {
		w.waiting = map[sharding.Incarnation]wait{}
	}
	x := wait{after, make(chan struct{})}
	w.waiting[id] = x
	return x.done
}

func (w *Waits) end(id sharding.Incarnation, done chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting[id].done == done {
		delete(w.waiting, id)
	}
}
