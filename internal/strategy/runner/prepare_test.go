package runner

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/droverhq/drover/internal/base/digest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// Who replays a log prepares one strategy of a type after the other: only the
// last is made ready, those before are given up.
func TestSupersededIsGivenUp(t *testing.T) {
	b := newBench(t)
	wasm := fixture(t, "attack/well-behaved")
	gate := make(chan struct{})
	b.setFetch(func(digest.Digest) ([]byte, error) { <-gate; return wasm, nil })
	first, last := specOf(wasm), specOf(wasm)
	first.Fuel, last.Fuel = 1_000_000, 3_000_000
	var old []*loading
	for i := range 5 {
		spec := first
		spec.Fuel += uint64(i)
		b.Prepare("t", spec)
		old = append(old, b.loadingOf(spec))
	}
	b.Prepare("other", first)
	shared := b.loadingOf(first)
	b.Prepare("t", last)
	for _, l := range old {
		require.Error(t, l.ctx.Err(), "it is still being prepared")
	}
	require.NoError(t, shared.ctx.Err(), "another type runs it")
	close(gate)
	<-shared.done
	<-b.loadingOf(last).done
	for _, l := range old {
		<-l.done
		assert.Nil(t, l.strategy)
		assert.ErrorIs(t, l.err, errGivenUp)
	}
	assert.Len(t, b.loaded, 2)
	b.Prepare("t", first) // what is ready stays for a rollback
	state, _ := b.State(last)
	assert.Equal(t, Ready, state)
}

// A server that lacks a module when it learns of it, for want of peers say,
// gets it as soon as it can be had, though nobody asks it.
func TestPrepareIsTriedAgain(t *testing.T) {
	b := newBench(t)
	wasm := fixture(t, "attack/well-behaved")
	spec := specOf(wasm)
	b.setFetch(func(digest.Digest) ([]byte, error) {
		if b.fetches.Load() < 3 {
			return nil, modules.ErrNotHere
		}
		return wasm, nil
	})
	b.Prepare("t", spec)
	b.Prepare("other", spec)
	require.Eventually(t, func() bool { s, _ := b.State(spec); return s == Ready }, patience, time.Millisecond)
	assert.EqualValues(t, 3, b.fetches.Load())
	b.Strategist.mu.Lock()
	defer b.Strategist.mu.Unlock()
	assert.Same(t, b.loaded[keyOf(spec)], b.prepared["t"])
	assert.Same(t, b.loaded[keyOf(spec)], b.prepared["other"])
	assert.Equal(t, 2, b.loaded[keyOf(spec)].users)
}

// A call that waits keeps what it waits for.
func TestSupersededWhileACallWaits(t *testing.T) {
	b := newBench(t)
	wasm := fixture(t, "attack/well-behaved")
	gate, fetching := make(chan struct{}), make(chan struct{}, 2)
	b.setFetch(func(digest.Digest) ([]byte, error) { fetching <- struct{}{}; <-gate; return wasm, nil })
	spec := specOf(wasm)
	b.Ask(coordinator.AskStrategy{Ask: 7, Type: "t", Spec: spec, Op: pluginapi.OpAllocate, Input: input(3),
		Shards: []uint32{0}})
	<-fetching
	b.Prepare("t", spec)
	other := spec
	other.Fuel++
	b.Prepare("t", other)
	close(gate)
	assert.Nil(t, (<-b.answers).Failure)
}

// A built-in strategy and its pure form decide the same, and so the pure one answers while the module is compiled.
func TestBuiltinAnswersAtOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	b := newBench(t)
	gate := make(chan struct{})
	for _, name := range strategies.Names() {
		wasm, _, ok := strategies.Builtin(name)
		require.True(t, ok)
		b.setFetch(func(digest.Digest) ([]byte, error) { <-gate; return wasm, nil })
		spec := specOf(wasm)
		spec.Fuel, spec.Memory = 0, 0 // the defaults, which the pure form is told
		early := b.ask(t, spec)
		require.Nil(t, early.Failure)
		state, _ := b.State(spec)
		assert.Equal(t, Preparing, state)
		assert.Equal(t, "native:"+name, b.asked(t, spec))
		gate <- struct{}{}
		<-b.loadingOf(spec).done
		late := b.ask(t, spec)
		require.Nil(t, late.Failure)
		assert.Equal(t, early.Homes, late.Homes)
		assert.NotZero(t, early.Record)
		assert.Equal(t, late.Record, early.Record, "both get the same input")
		native, _ := strategies.Native(name)
		assert.Zero(t, early.MostShards)
		assert.Equal(t, pluginapi.Declare(native, nil).MostShards, late.MostShards)
		assert.Equal(t, "test", b.asked(t, spec))
	}
}

// asked names the strategy that a call would be made to.
func (b *bench) asked(t *testing.T, spec protocol.StrategySpec) string {
	t.Helper()
	b.Strategist.mu.Lock()
	l := b.start(spec)
	b.Strategist.mu.Unlock()
	defer b.release(l)
	s, err := b.wait(l, spec)
	require.NoError(t, err)
	return s.Name()
}

// A call waits for a module only briefly. An allocation is told to come back: a slow machine must not make the fallback
// place shards.
func TestPatienceEnds(t *testing.T) {
	b := newBench(t)
	wasm, gate := fixture(t, "attack/well-behaved"), make(chan struct{})
	b.setFetch(func(digest.Digest) ([]byte, error) { <-gate; return wasm, nil })
	b.patience = loadPatience
	spec := specOf(wasm)
	b.Prepare("t", spec)
	b.loadingOf(spec).began = time.Now().Add(-loadPatience)
	b.Ask(coordinator.AskStrategy{Ask: 7, Type: "t", Spec: spec, Op: pluginapi.OpRebalance, Input: input(3)})
	a := <-b.answers
	require.NotNil(t, a.Failure)
	assert.Equal(t, "missing", a.Failure.Verdict)
	assert.Contains(t, a.Failure.Detail, "still being fetched or compiled")
	state, _ := b.State(spec)
	assert.Equal(t, Preparing, state, "the next call may find it")
	assert.Equal(t, Stats{}, b.Stats("t", spec), "it counts as a call of the strategy")
	assert.Equal(t, "loading", b.ask(t, spec).Failure.Verdict)
	close(gate)
	<-b.loadingOf(spec).done
	require.Nil(t, b.ask(t, spec).Failure)
	doc, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "strategies", "sandbox.md"))
	require.NoError(t, err)
	assert.Contains(t, string(doc), fmt.Sprintf("a rebalance waits for up to %.0f s",
		loadPatience.Seconds()))
}

// A restart prepares every strategy in the log. If that counted as a use, a node that restarts often would prune none.
func TestPrepareLeavesTheTimeOfLastUse(t *testing.T) {
	b, dir, wasm := newBench(t), t.TempDir(), fixture(t, "attack/well-behaved")
	var err error
	b.cfg.Modules, err = modules.Open(dir, nil)
	require.NoError(t, err)
	d, err := b.cfg.Modules.Put(wasm)
	require.NoError(t, err)
	path, used := filepath.Join(dir, d.Hex()+".wasm"), time.Unix(1e9, 0)
	require.NoError(t, os.Chtimes(path, used, used))

	b.Prepare("t", specOf(wasm))
	<-b.loadingOf(specOf(wasm)).done
	info, err := os.Stat(path)
	require.NoError(t, err)
	assert.Equal(t, used.Unix(), info.ModTime().Unix())
}
