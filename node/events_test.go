package node

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestANodeWithoutTheLogTellsEventsAndLoad(t *testing.T) {
	bubble.Test(t, testANodeWithoutTheLogTellsEventsAndLoad)
}

func testANodeWithoutTheLogTellsEventsAndLoad(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	worker := f.config("w")
	worker.Roles = []string{"compute"}
	w := f.start(worker)
	f.settled()

	c := w.api(t)
	require.NoError(t, a.admin.Pause(t.Context(), true))
	require.EventuallyWithT(t, func(try *assert.CollectT) {
		stream, err := c.Events(t.Context(), events.ID{}, false)
		require.NoError(try, err)
		defer stream.Close()
		var texts []string
		for e, _ := stream.Next(); e != nil; e, _ = stream.Next() {
			texts = append(texts, e.Text)
		}
		assert.Subset(try, texts, []string{"Node a is the leader now.", "Node w has joined.", "Rebalancing is paused."})

		load, err := client.Call(t.Context(), c, spec.Load, spec.LoadQuery{})
		require.NoError(try, err)
		assert.Len(try, load.Nodes, 2)
	}, patience, poll)
}
