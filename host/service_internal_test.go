package host

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestServiceYieldsOutsideItsBudget(t *testing.T) {
	wasm, err := os.ReadFile("../internal/service/module/testdata/probe.wasm")
	require.NoError(t, err)
	rt, err := NewRuntime(t.Context(), Options{})
	require.NoError(t, err)
	defer rt.Close(t.Context())
	s, err := rt.loadService(t.Context(), wasm, Limits{})
	require.NoError(t, err)

	// Both the instance that was initialised and a later one.
	for range 2 {
		in, since, err := s.wasm.pool.get(t.Context(), 0)
		require.NoError(t, err)
		in.begin(t.Context(), Limits{Fuel: 2 * maxSlice, Budget: time.Hour}, since)
		in.meter.resumed = since.Add(-yieldAfter)
		_, err = in.ask(in.call, []byte("loop"), maxOutput)
		require.ErrorIs(t, err, ErrFuel)
		require.False(t, in.meter.resumed.Before(since), "it has not yielded")

		deadline := in.meter.deadline
		in.meter.yield(time.Now().Add(-time.Minute))
		require.GreaterOrEqual(t, in.meter.deadline.Sub(deadline), time.Minute)
		s.wasm.giveBack(s.wasm.pool, in, false)
	}
}
