package pebblestore

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// attachment writes to a store as the replication state machine does. A store has one at a time.
type attachment struct {
	kept []replication.Kept
	put  func(*replication.Write)

	mu         sync.Mutex
	changed    sync.Cond
	sent, done journal.Position
	err        error
}

func attach(s *Store) (a *attachment, err error) {
	a = &attachment{}
	a.changed.L = &a.mu
	a.kept, a.put, err = s.Attach(func(done journal.Position, err error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.done = max(a.done, done); err != nil {
			a.err = err
		}
		a.changed.Broadcast()
	})
	return a, err
}

// send queues a write and returns its number.
func (a *attachment) send(w *replication.Write) journal.Position {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent++
	a.put(w)
	return a.sent
}

// await returns nil once a write is acknowledged, or why it never will be.
func (a *attachment) await(n journal.Position) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for a.done < n && a.err == nil {
		a.changed.Wait()
	}
	if a.done >= n {
		return nil
	}
	return a.err
}

func (a *attachment) write(w *replication.Write) error { return a.await(a.send(w)) }

func apply(p journal.Place, rows ...journal.Row) *replication.Write {
	return &replication.Write{Place: p, Apply: []replication.Record{{Rows: rows}}}
}

// owner reads and writes one shard. It ends the previous owner of any shard of the store.
type owner struct {
	journal.Reader
	*attachment
	store *Store
	place journal.Place
	base  journal.Position // of the shard when it was opened
}

func own(t testing.TB, s *Store, p journal.Place, e sharding.Epoch) *owner {
	a, err := attach(s)
	require.NoError(t, err)
	r, err := s.Open(t.Context(), p, e)
	require.NoError(t, err)
	return &owner{r, a, s, p, r.Durable()}
}

// Append refuses and writes a record as package replica does.
func (o *owner) Append(rows []journal.Row) (journal.Position, error) {
	if err := o.store.Admits(o.place, rows); err != nil {
		return 0, err
	}
	return o.base + o.send(apply(o.place, rows...)), nil
}

func (o *owner) Durable() journal.Position {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.base + o.done
}

func (o *owner) Settle(t testing.TB, at journal.Position) { require.NoError(t, o.await(at-o.base)) }
