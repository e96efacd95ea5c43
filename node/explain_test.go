package node

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestEventAndExplanationNameTheSameSource(t *testing.T) {
	bubble.Test(t, testEventAndExplanationNameTheSameSource)
}

func testEventAndExplanationNameTheSameSource(t *testing.T) {
	_, first, second, third := replicatedThree(t, func(*Config) {})
	ctx, api := t.Context(), first.admin
	arrives := func(source string, at ...*member) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			x, err := api.Explain(ctx, "kv", 0)
			require.NoError(t, err)
			assert.Equal(t, "homed", x.State)
			assert.True(t, slices.ContainsFunc(at, func(m *member) bool { return m.self.Node == x.Node }))
			assert.Equal(t, source, x.Source)

			told, err := events.Decided(ctx, api, "kv", 1)
			require.NoError(t, err)
			require.Len(t, told.Decisions, 1)
			assert.Equal(t, source, told.Decisions[0].Decision.Source)
		}, patience, poll)
	}
	arrives("allocation", first)

	require.NoError(t, api.MoveShard(ctx, "kv", 0, second.self.Node))
	arrives("operator", second)

	require.NoError(t, api.PinShard(ctx, "kv", 0, third.self.Node))
	arrives("pin", third)

	require.NoError(t, api.PinShard(ctx, "kv", 0, ""))
	require.NoError(t, api.Drain(ctx, third.self.Node, true))
	arrives("drain", first, second)
}
