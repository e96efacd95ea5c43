package batcher

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
)

func TestStallNeedsThreeEntitiesAndExpiresLaterEachTime(t *testing.T) {
	var s stall
	now := time.Now()
	fail := func(ids ...string) {
		var call []*request
		for _, id := range ids {
			call = append(call, &request{entity: contract.Entity{ID: id}})
		}
		s.record(now, call, io.EOF)
	}
	for _, hold := range []time.Duration{minStallHold, 2 * minStallHold} {
		fail("a", "b", "c")
		fail("a")
		fail("c", "a")
		fail("b")
		require.NoError(t, s.fault(now))
		fail("c")
		require.ErrorIs(t, s.fault(now.Add(hold)), io.EOF)
		now = now.Add(hold + time.Second)
		require.NoError(t, s.fault(now))
	}
}
