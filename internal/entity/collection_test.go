package entity

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Turns read uncommitted entries without waiting, but an entity keeps only a bounded amount of them.
func TestEntriesRunAheadOfTheirCommit(t *testing.T) {
	var turns atomic.Int64
	notes, store := durable.Collection[string]{Name: "notes"}, &disk{Memory: journal.NewMemory(), slow: true}
	s := newShopOf(t, durable.New("total", durable.Options[total]{},
		durable.On(durable.Command[total, int, int]{Name: "grow"},
			func(_ *total, t *durable.Turn, n int) (int, error) {
				note, _ := notes.Get(t, "k")
				notes.Set(t, "k", note+strings.Repeat("x", n))
				turns.Add(1)
				return len(note), nil
			})), store, 1)
	s.ask("a", "grow", 1_000_000, 0)
	for range 10 {
		s.ask("a", "grow", 1, 0)
	}
	last := s.ask("a", "grow", 1, 0)
	require.Eventually(t, func() bool { return turns.Load() >= 9 }, time.Minute, time.Millisecond)
	assert.Never(t, func() bool { return turns.Load() > 9 }, 300*time.Millisecond, time.Millisecond)
	store.sync(t)
	require.Eventually(t, func() bool {
		store.mu.Lock()
		defer store.mu.Unlock()
		return store.log.end == 12
	}, time.Minute, time.Millisecond)
	store.sync(t)
	s.want(last, protocol.StatusOK, fmt.Sprint(1_000_010))
}

// A drill holds alarms, but not the deletion of entries, however often callers ask meanwhile.
func TestDeletionOfEntriesIsNotHeld(t *testing.T) {
	notes, store := durable.Collection[int]{Name: "notes"}, &disk{Memory: journal.NewMemory()}
	s := newShopOf(t, durable.New("total", durable.Options[total]{},
		durable.On(durable.Command[total, int, int]{Name: "fill"},
			func(_ *total, t *durable.Turn, n int) (int, error) {
				for i := range n {
					notes.Set(t, fmt.Sprint(i), i)
				}
				if n == 0 {
					t.Delete()
				}
				return n, nil
			})), store, 1)
	s.drill.Store(true)
	s.want(s.ask("a", "fill", 5000, 0), protocol.StatusOK, "5000")
	require.Eventually(t, func() bool {
		s.want(s.ask("a", "fill", 0, 0), protocol.StatusOK, "0")
		rows, err := store.log.Rows(t.Context(), 0, "a", []byte{0xff}, 1)
		return err == nil && len(rows) == 0
	}, 20*time.Second, 10*time.Millisecond)
}
