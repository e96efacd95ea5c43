package entity

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// slowToClose is a store whose logs close only once release is closed.
type slowToClose struct {
	*disk
	release chan struct{}
}

type slowLog struct {
	journal.Log
	release chan struct{}
}

func (s slowToClose) Open(ctx context.Context, p journal.Place, e sharding.Epoch, hear func(journal.Position, error)) (
	journal.Log, error,
) {
	l, err := s.disk.Open(ctx, p, e, hear)
	return slowLog{l, s.release}, err
}

func (l slowLog) Close() {
	<-l.release
	l.Log.Close()
}

// A message that arrives during a restart does not wait for the next renewal of the lease.
func TestMessageDuringRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := slowToClose{&disk{Memory: journal.NewMemory()}, make(chan struct{})}
		s := newShop(t, store)
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
		store.lose()
		synctest.Wait()
		answer := s.ask("a", "plus", 2, 0)
		synctest.Wait()
		close(store.release)
		s.want(answer, protocol.StatusOK, "3")
	})
}

// A late Open by an earlier start of the shard fences the log under its own epoch. The shard opens it again. If the
// epoch is newer, the shard serves nothing any more, not even reads from memory.
func TestFencedLog(t *testing.T) {
	for epoch, want := range map[sharding.Epoch]protocol.Status{1: protocol.StatusOK, 2: protocol.StatusUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			store := journal.NewMemory()
			s := newShop(t, store)
			s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
			_, err := store.Open(t.Context(), journal.Place{Type: "t"}, epoch, func(journal.Position, error) {})
			require.NoError(t, err)
			synctest.Wait()
			s.want(s.ask("a", "show", "{}", 0), want, "")
			s.want(s.ask("a", "plus", 2, 0), want, "")
		})
	}
}

// A restart runs beside the region's calls. Whichever comes first, it undoes none of them.
func TestRestartUndoesNoCall(t *testing.T) {
	held := []protocol.ShardEpoch{{Shard: 0, Epoch: 1}}
	for name, c := range map[string]struct {
		call  func(*shop)
		holds func(*shop) bool
	}{
		"start":   {func(s *shop) { s.Start(0, 2) }, func(s *shop) bool { return s.find(0, 2) != nil }},
		"kill":    {func(s *shop) { s.Kill(0, 1) }, func(s *shop) bool { return s.shards.get(0) == nil }},
		"close":   {func(s *shop) { s.Close() }, func(s *shop) bool { return s.shards.get(0) == nil }},
		"suspend": {func(s *shop) { s.Suspend(held) }, func(s *shop) bool { return s.find(0, 1).until() == 0 }},
		"extend":  {func(s *shop) { s.Extend(held, 7) }, func(s *shop) bool { return s.find(0, 1).until() == 7 }},
		"stop": {
			func(s *shop) { s.Stop(0, 1) },
			func(s *shop) bool { return s.shards.get(0) == nil && len(s.stopped) == 1 },
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t, journal.NewMemory())
			for round := range 2000 {
				s.stopped = make(chan struct{}, 2)
				s.begin()
				old, started := s.find(0, 1), make(chan struct{})
				var restart sync.WaitGroup
				old.mu.Lock() // holds the restart up halfway
				restart.Go(func() { close(started); s.Runtime.restart(old) })
				<-started
				old.mu.Unlock()
				c.call(s)
				restart.Wait()
				if !assert.True(t, c.holds(s), "round %d", round) {
					return
				}
			}
		})
	}
}

// A shard that is stopped between the failure of its log and its restart does not wait for that log.
func TestStopAfterLogFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{Memory: journal.NewMemory()}
		s := newShop(t, d)
		d.set(true, nil)
		s.ask("a", "plus", 1, 0)
		synctest.Wait()
		hold := make(chan struct{})
		s.cfg.Reply = func(sharding.ShardID, sharding.Epoch, sharding.Member, protocol.Reply) { <-hold }
		go d.lose()
		synctest.Wait()
		s.Stop(0, 1)
		synctest.Wait()
		close(hold)
		synctest.Wait()
		assert.Len(t, s.stopped, 1)
	})
}
