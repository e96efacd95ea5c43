package runner

import (
	"bytes"
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

func TestATrialFailsAWrongDeclaration(t *testing.T) {
	rt, err := host.NewRuntime(t.Context(), host.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rt.Close(context.Background())) })
	right, err := os.ReadFile("../../../plugins-examples/c/zone-spread.wasm")
	require.NoError(t, err)
	call := func(wasm []byte) *coordinator.StrategyFailure {
		source := func(context.Context, sharding.TypeName, digest.Digest) ([]byte, error) { return wasm, nil }
		trial := NewTrial(t.Context(), rt, source)
		reply, err := trial.Call(coordinator.AskStrategy{
			Type: "t", Spec: protocol.StrategySpec{Digest: digest.Of(wasm), Budget: 60_000}, Op: pluginapi.OpRebalance,
			Input: sample.Input(4, 40, func(shard int) int { return shard % 4 }),
		})
		require.NoError(t, err)
		require.NoError(t, trial.Close())
		return reply.Failure
	}
	require.Nil(t, call(right))
	failure := call(bytes.Replace(right, []byte("nodes.zone"), []byte("nodes.tags"), 1))
	require.NotNil(t, failure)
	require.Contains(t, failure.Detail, `["nodes.zone"]`)
}
