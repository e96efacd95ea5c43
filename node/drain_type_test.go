package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A node gives up one type while requests go through it: none fails, the state moves, and its other type stays.
func TestDrainOfAType(t *testing.T) { bubble.Test(t, testDrainOfAType) }

func testDrainOfAType(t *testing.T) {
	_, drained, second, third := replicatedThree(t, func(c *Config) {
		other := c.Types[0]
		other.Name, other.Standby, other.MinReplicas = "other", 0, 1
		c.Types = append(c.Types, other)
	})
	ctx, api, name := t.Context(), second.api(t), drained.cfg.Name
	require.NoError(t, second.admin.PinShard(ctx, "other", 0, drained.self.Node))
	require.NoError(t, drained.WakeShard("other", 0))
	require.Eventually(t, func() bool { return drained.data.Record("other", 0).Owner == drained.self }, patience, poll)
	other := drained.data.Record("other", 0)

	ask := func(id, message string) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		reply, err := drained.AskEntity(ctx, "kv", id, []byte("\x01"+message))
		return string(reply), err
	}
	_, err := ask("kept", `{"put":"from before"}`)
	require.NoError(t, err)
	var writer sync.WaitGroup
	done := make(chan struct{})
	writer.Go(func() {
		for i := 0; !isClosed(done); i++ {
			_, err := ask("busy", fmt.Sprintf(`{"put":%d}`, i))
			assert.NoError(t, err)
		}
	})
	err = drained.DrainType(ctx, "kv")
	close(done)
	writer.Wait()
	require.NoError(t, err)

	shard := drained.awaitStandbys(t, 1)
	assert.ElementsMatch(t, []sharding.NodeID{second.self.Node, third.self.Node}, append(shard.Standbys, shard.Node))
	reply, err := ask("kept", `{"get":true}`)
	require.NoError(t, err)
	assert.Contains(t, reply, "from before")
	assert.Equal(t, other, drained.data.Record("other", 0))
	drained.becomesReady(t)
	second.awaitEvent(t, events.TypeDrainBegun, "Node "+name+" is draining kv")

	v, err := client.Get(ctx, drained.api(t), spec.Members)
	require.NoError(t, err)
	i := slices.IndexFunc(v.Members, func(m spec.MemberView) bool { return m.Name == drained.self.Node })
	assert.Equal(t, spec.MemberUp, v.Members[i].State)
	assert.Equal(t, []spec.TypeDrainView{{Type: "kv"}}, v.Members[i].DrainingTypes)
	members, err := drained.Members()
	require.NoError(t, err)
	assert.Equal(t, []sharding.TypeName{"kv"}, members[i].DrainingTypes)

	requireProblem(t, client.Do(ctx, api, spec.Drain, spec.DrainRequest{
		Type: new(sharding.TypeName("kv")), On: true,
	}), problem.Conflict, "its min_replicas is 2")
	require.ErrorIs(t, drained.DrainType(ctx, "nope"), sharding.ErrNoType)
	require.NoError(t, drained.UndrainType(ctx, "kv"))
	drained.awaitStandbys(t, 2)
	second.awaitEvent(t, events.TypeDrainEnded, "The drain of kv")
}
