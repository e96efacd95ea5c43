package module_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/module"
)

const probe = "testdata/probe.wasm"

func read(t testing.TB, path string) []byte {
	t.Helper()
	wasm, err := os.ReadFile(path)
	require.NoError(t, err)
	return wasm
}

func newRuntime(t testing.TB, o host.Options) *host.Runtime {
	t.Helper()
	rt, err := host.NewRuntime(t.Context(), o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rt.Close(context.Background())) })
	return rt
}

// open loads a module whose calls no clock ends, unless the limits have a budget.
func open(t testing.TB, o host.Options, path string, l module.Limits) *module.Module {
	t.Helper()
	l.Budget = cmp.Or(l.Budget, time.Minute)
	m, err := module.Open(t.Context(), newRuntime(t, o), read(t, path), l)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	return m
}

func call(t testing.TB, m *module.Module, request string) string {
	t.Helper()
	answer, err := m.Call(t.Context(), []byte(request))
	require.NoError(t, err)
	return string(answer)
}

func TestEveryCallStartsFromTheImage(t *testing.T) {
	var costs []uint64
	for _, engine := range []host.Engine{host.Compiler, host.Interpreter} {
		m := open(t, host.Options{Engine: engine}, probe, module.Limits{Memory: 2 << 20})
		for range 3 {
			before := m.Fuel()
			require.Equal(t, "11", call(t, m, "count"))
			costs = append(costs, m.Fuel()-before)
			call(t, m, "grow") // two in a row would exceed the limit
		}
	}
	require.Len(t, slices.Compact(costs), 1)
	require.Positive(t, costs[0])
}

// An instance moves to a mapping after 16 calls, and is discarded after a trap or at the memory limit.
func TestNoCallSeesTheMemoryOfAnother(t *testing.T) {
	for _, pages := range []int64{9, 16} { // the module grows to 9
		m := open(t, host.Options{}, "testdata/residue.wasm", module.Limits{Memory: pages * host.PageBytes})
		for i := range 44 {
			if i%20 == 1 {
				_, err := m.Call(t.Context(), []byte("trap"))
				require.ErrorContains(t, err, "trap: unreachable")
			}
			require.Empty(t, call(t, m, "scan"), "call %d", i)
		}
	}
}

func TestModuleWithoutAnImageIsInitialisedForEachCall(t *testing.T) {
	m := open(t, host.Options{}, "testdata/fresh.wasm", module.Limits{})
	require.Equal(t, host.RuleFreshInstance, m.Warnings()[0].Rule)
	for range 3 {
		require.Equal(t, "2", call(t, m, "{}")) // the first call is the warm-up
	}
}

func TestConcurrentCallersKeepTheirAnswers(t *testing.T) {
	m := open(t, host.Options{}, probe, module.Limits{})
	var callers sync.WaitGroup
	for caller := range 8 {
		callers.Go(func() {
			var requests, answers [][]byte
			for i := range 50 {
				requests = append(requests, fmt.Appendf(nil, "%d-%d", caller, i))
				answer, err := m.Call(t.Context(), requests[i])
				assert.NoError(t, err)
				answers = append(answers, answer)
			}
			assert.Equal(t, requests, answers)
		})
	}
	callers.Wait()
}

func TestVerdictsAreFaults(t *testing.T) {
	const fuel = 2_000_000
	m := open(t, host.Options{}, probe, module.Limits{Fuel: fuel, Memory: 1 << 20})
	for request, want := range map[string]string{
		"loop":    "^fuel: all 2000000 units are used$",
		"panic":   "^trap: panic: boom",
		"recurse": "^depth: ",
		"grow":    "^trap: ",
		"outside": "^output: ",
	} {
		before := m.Fuel()
		_, err := m.Call(t.Context(), []byte(request))
		var fault *contract.Fault
		require.ErrorAs(t, err, &fault, request)
		require.Regexp(t, want, fault.Text)
		if request == "loop" {
			require.EqualValues(t, fuel, m.Fuel()-before)
		}
		require.Equal(t, "11", call(t, m, "count"), "after %s", request)
	}
}

func TestUnavailableIsNoFault(t *testing.T) {
	unavailable := func(ctx context.Context, m *module.Module, want string) {
		t.Helper()
		_, err := m.Call(ctx, []byte("loop"))
		require.ErrorContains(t, err, want)
		require.NotErrorAs(t, err, new(*contract.Fault))
	}
	m := open(t, host.Options{}, probe, module.Limits{Fuel: host.MaxFuel, Budget: 2 * time.Millisecond})
	unavailable(t.Context(), m, "budget: the call took longer than 2ms")

	m = open(t, host.Options{}, probe, module.Limits{Fuel: host.MaxFuel})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Millisecond)
	defer cancel()
	unavailable(ctx, m, "deadline exceeded")

	require.NoError(t, m.Close())
	unavailable(t.Context(), m, "the module is closed")
}

func TestRefusals(t *testing.T) {
	rt, wasm := newRuntime(t, host.Options{}), read(t, probe)
	for _, c := range []struct {
		wasm   []byte
		limits module.Limits
		want   string
	}{
		{wasm: []byte("{}"), want: "not-wasm"},
		{wasm: read(t, "../../../plugins-examples/wat/round-robin.wasm"), want: "a strategy, not a service"},
		{wasm: bytes.ReplaceAll(wasm, []byte("drover_"), []byte("others_")), want: "this module is not a service"},
		{wasm: bytes.ReplaceAll(wasm, []byte("_call"), []byte("_cull")), want: "no export drover_call.*modules.md"},
		{wasm: slices.Concat(wasm, bytes.Repeat([]byte{0xff}, module.MaxSize)),
			want: fmt.Sprint("at most ", module.MaxSize)},
		{wasm: wasm, limits: module.Limits{Fuel: 5}, want: `fuel-too-low.*\[type.service\]`},
		{wasm: wasm, limits: module.Limits{Memory: 1 << 48}, want: "want 64KiB to 64MiB"},
	} {
		_, err := module.Open(t.Context(), rt, c.wasm, c.limits)
		require.Error(t, err, c.want)
		require.Regexp(t, c.want, err.Error())
	}

	// The code that is compiled for the service is not handed out as a strategy.
	_, err := rt.Compile(t.Context(), wasm, host.Limits{MemoryPages: module.DefaultMemory / host.PageBytes})
	require.ErrorContains(t, err, "a service, not a strategy")
}

func TestResumeAfterATrap(t *testing.T) {
	for _, options := range []host.Options{{}, {Engine: host.Interpreter}} {
		m := open(t, options, "testdata/resume.wasm", module.Limits{})
		for request, want := range map[string]string{"0": "divide by zero", "9": "unreachable"} {
			require.Equal(t, "1", call(t, m, "3"))
			_, err := m.Call(t.Context(), []byte(request))
			require.ErrorAs(t, err, new(*contract.Fault))
			require.ErrorContains(t, err, want)
		}
	}
}
