package entity

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

// TestContextIsSafeDuringLater is for the race detector: a handler may pass its context to a goroutine before it calls
// Later.
func TestContextIsSafeDuringLater(t *testing.T) {
	for _, trace := range []string{"", "opaque"} {
		var x call
		x.fill(&cell{shard: &shard{rt: &Runtime{}, ctx: t.Context()}}, &protocol.Deliver{Trace: trace}, &nobody, 0)
		var wg sync.WaitGroup
		wg.Go(func() { assert.NoError(t, x.Err()) })
		x.Later()
		wg.Wait()
		assert.Equal(t, trace, x.traced().sent())
	}
}
