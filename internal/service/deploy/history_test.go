package deploy

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

func TestHistory(t *testing.T) {
	turns := func(t *testing.T, s *surroundings) map[minute]uint64 {
		h, err := s.host.m.serveHistory(t.Context(), "cart")
		require.NoError(t, err)
		out := map[minute]uint64{}
		for m, stats := range h {
			out[m] = sumOf(stats.Turns[:])
		}
		return out
	}
	withHost(t, "a turn stays in its minute for an hour, whatever code runs", func(t *testing.T, s *surroundings) {
		first := minuteOf(time.Now()) // withHost has run a turn
		s.set(t, 10*time.Minute, func(r *record) { r.Seq, r.Active = 1, module(2) })
		s.runs(t)
		s.runs(t)
		assert.Equal(t, map[minute]uint64{first: 1, first + 10: 2}, turns(t, s))
		s.set(t, 49*time.Minute, func(*record) {})
		assert.Contains(t, turns(t, s), first)
		s.set(t, time.Minute, func(*record) {})
		assert.Equal(t, map[minute]uint64{first + 10: 2}, turns(t, s))
	})
	withHost(t, "minutes in the future are forgotten", func(t *testing.T, s *surroundings) {
		s.host.mu.Lock()
		s.host.history[minuteOf(time.Now())+1] = batcher.Stats{}
		s.host.mu.Unlock()
		assert.Equal(t, map[minute]uint64{minuteOf(time.Now()): 1}, turns(t, s))
	})
}

// Each minute has the percentiles of all hosts' calls. A host of an older release lacks the method, and is named.
func TestHistoriesOfHostsAreMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := func(bucket int, n uint64) (s batcher.Stats) {
			s.TimeBuckets[bucket], s.Calls[batcher.CallAnswered] = n, n
			return s
		}
		now := minuteOf(time.Now())
		replies := []history{{now: calls(1, 980)}, {now: calls(12, 20), now - 59: calls(1, 7)}, nil}
		hosts := []protocol.MemberRecord{2: {Member: sharding.Member{Node: "old"}}}

		v := New(Config{}).historyView(hosts, replies, []error{2: errors.New("unknown method")})
		assert.Equal(t, []sharding.NodeID{"old"}, v.Unmeasured)
		require.Len(t, v.Minutes, historyMinutes)
		assert.EqualValues(t, 7, v.Minutes[0].Calls)
		assert.Zero(t, v.Minutes[1].Calls)
		last := v.Minutes[historyMinutes-1]
		assert.Equal(t, time.Now().UTC().Truncate(time.Minute).Format(time.RFC3339), last.Time)
		assert.Equal(t, &batcher.TimeBuckets[1], last.P50Seconds)
		assert.Equal(t, &batcher.TimeBuckets[12], last.P99Seconds)
	})
}
