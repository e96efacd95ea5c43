package host_test

import (
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
)

// growing returns its memo with one more byte, and moves a shard if the seed is odd.
type growing struct{ pluginapi.OneByOne }

func (growing) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	plan := pluginapi.Plan{Memo: append([]byte{1}, s.Memo...)}
	if s.Seed%2 == 1 {
		plan.Moves = []pluginapi.Move{{Shard: 0, Target: 1}}
	}
	return plan, nil
}

// The memo is part of the recorded input, so a replay needs nothing else. One above the limit fails the call.
func TestMemoIsRecordedAndBounded(t *testing.T) {
	s, err := host.NewNative("growing", growing{}, nil)
	require.NoError(t, err)
	snap := cluster(2, 4)
	snap.Memo = make([]byte, pluginapi.MaxMemo-1)
	first := s.Call(t.Context(), pluginapi.OpRebalance, snap, nil, 0)
	require.NoError(t, first.Err)
	require.Len(t, first.Plan.Memo, pluginapi.MaxMemo)
	again, err := s.Replay(t.Context(), first.Record.Input, 0)
	require.NoError(t, err)
	require.Equal(t, first.Record.Output, again.Record.Output)

	snap.Memo = first.Plan.Memo
	require.Equal(t, host.VerdictOutput, s.Call(t.Context(), pluginapi.OpRebalance, snap, nil, 0).Record.Verdict)
}

// A warm-up that returns a bad answer has neither panicked nor looped.
func TestAdviceForABadWarmUp(t *testing.T) {
	for name, verdict := range map[string]host.Verdict{"cbor": host.VerdictOutput, "recursion": host.VerdictDepth} {
		_, err := runtimeFor(t, host.Interpreter).Load(t.Context(), fixture(t, "admission/warm-up-failed."+name),
			host.Limits{}, nil)
		var refused *host.RefusedError
		require.ErrorAs(t, err, &refused)
		require.Equal(t, verdict.Fix(), refused.Findings[0].Fix)
	}
}

// An older module may have used the key for something else.
func TestMemoOfAnotherKindIsSkipped(t *testing.T) {
	plan, err := pluginapi.DecodePlan([]byte("\xa2\x64memo\x61x\x65moves\x80"))
	require.NoError(t, err)
	require.Nil(t, plan.Memo)
}

// A large input is hashed while the strategy runs. A call that drops its digest leaves nothing for the next one.
func TestDigestOfALargeInput(t *testing.T) {
	var k kept
	s, err := host.NewNative("growing", growing{}, nil, host.WithRecorder(&k))
	require.NoError(t, err)
	snap := cluster(2, 100_000)
	for snap.Seed = range uint64(20) {
		d := s.Rebalance(t.Context(), snap)
		require.NoError(t, d.Err)
		rec := &k[snap.Seed]
		want := host.Digest(sha256.Sum256(rec.Input))
		if require.Equal(t, want, rec.DigestInput()); len(d.Plan.Moves) == 0 {
			want = host.Digest{}
		}
		require.Equal(t, want, d.InputDigest)
	}
}
