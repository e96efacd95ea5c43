package entity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

func TestSubscribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &disk{Memory: journal.NewMemory()}
		s := newShop(t, store, Habits{IdleAfter: time.Second, ShardIdleAfter: time.Second})
		notices := make(chan bool, 8)
		subscribe := func() func() {
			cancel, err := s.Subscribe(0, "a", func(ended bool) { notices <- ended })
			require.NoError(t, err)
			return cancel
		}
		heard := func() (all []bool) {
			for synctest.Wait(); len(notices) > 0; {
				all = append(all, <-notices)
			}
			return all
		}
		subscribe()()
		subscribe()
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "")
		s.want(s.ask("b", "plus", 1, 0), protocol.StatusOK, "1")
		assert.Empty(t, heard(), "a read, and another entity")

		s.pass(time.Minute)
		require.Zero(t, s.Live())
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		assert.Equal(t, []bool{false}, heard(), "it outlives passivation")

		store.lose()
		assert.Equal(t, []bool{true}, heard(), "the shard has restarted")

		subscribe()
		s.Stop(0, s.epoch)
		<-s.stopped
		assert.Equal(t, []bool{true}, heard(), "the shard has left")
		_, err := s.Subscribe(0, "a", nil)
		assert.ErrorIs(t, err, ErrNotHere)
	})
}

func TestListNeedsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, journal.NewMemory())
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		s.want(s.ask("b", "show", "{}", 0), protocol.StatusOK, "")
		found, err := s.List(t.Context(), journal.Listing{Limit: 9})
		require.NoError(t, err)
		assert.Equal(t, []Stored{{ID: "a", HasState: true}}, found)

		s.Suspend([]protocol.ShardEpoch{{Epoch: s.epoch}})
		_, err = s.List(t.Context(), journal.Listing{Limit: 9})
		assert.ErrorIs(t, err, ErrNotHere, "another node may have acknowledged creations")
	})
}
