package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestBacklogKeepsBatchesLargeAndDropsLateCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 3200 * time.Millisecond
		l := &lane{node: &node{}}
		var calls []*pending
		for range 4000 {
			calls = append(calls, newPending(&message{id: "x", payload: []byte("\x011")}, time.Now().Add(timeout)))
			<-time.After(time.Millisecond)
		}
		l.queue = append(l.queue, calls...)
		var sizes []int
		for b := l.take(); b != nil; b = l.take() {
			assert.GreaterOrEqual(t, time.Until(b.deadline), timeout/4)
			sizes = append(sizes, len(b.calls))
		}
		require.Len(t, sizes, 24)
		assert.Equal(t, 101, sizes[0], "as many as without a backlog")
		for _, p := range calls[:1600] {
			require.Len(t, p.done, 1)
			require.ErrorIs(t, (<-p.done).failure.err, sharding.ErrOverloaded)
		}
	})
}
