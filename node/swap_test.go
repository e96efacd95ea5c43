package node

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/strategies"
)

// Where no strategy ever worked, the built-in hash is what remains, without a module. So there is none to copy, and a
// new server may vote at once.
func TestNoModuleIsNeededAfterARollbackToNothing(t *testing.T) {
	bubble.Test(t, testNoModuleIsNeededAfterARollbackToNothing)
}

func testNoModuleIsNeededAfterARollbackToNothing(t *testing.T) {
	f := newFleet(t)
	c := f.config("a")
	c.Types[0].Strategy, c.Types[0].MaxFailures = smallModule(t, "unreachable"), 1
	a := f.start(c)
	f.settled()
	a.add(t, accountOn(3), 1)
	require.Eventually(t, func() bool {
		v, err := a.admin.Strategies(t.Context())
		return err == nil && len(v.Strategies) == 1 && v.Strategies[0].State == spec.StrategyReverted
	}, patience, poll)
	// Why it failed is told after the rollback too, by verdict and text.
	v, err := a.admin.Strategies(t.Context())
	require.NoError(t, err)
	if f := v.Strategies[0].LastFailure; assert.NotNil(t, f) {
		assert.Equal(t, "trap", f.Verdict)
		assert.Contains(t, f.Text, "unreachable")
		assert.Equal(t, c.Types[0].Strategy, f.Source)
		assert.NotEqual(t, v.Strategies[0].Digest, f.Digest)
	}
	ready, err := a.calls.Call(t.Context(), a.self, "raft.ready/1", make([]byte, 8))
	require.NoError(t, err)
	assert.Equal(t, []byte{1}, ready)
	fuel := uint64(20_000_000)
	_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Limits: &httpapi.Limits{Fuel: &fuel}})
	assert.Equal(t, problem.Conflict, kindOf(err), "%v", err)
	assert.ErrorContains(t, err, "has no strategy module")
}

// A swap that fails at any step leaves the old strategy and says why. Where a node cannot store the module, the next
// step is at its disk.
func TestSwapWhoseModuleCannotBeStored(t *testing.T) {
	bubble.Test(t, testSwapWhoseModuleCannotBeStored)
}

func testSwapWhoseModuleCannotBeStored(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	wasm, err := os.ReadFile(smallModule(t, "well-behaved"))
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(a.dir.Path("modules")))
	_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: wasm})
	require.Equal(t, problem.Unavailable, kindOf(err), "%v", err)
	problem, _ := errors.AsType[*problem.Error](err)
	assert.Contains(t, problem.Detail, "node a: module")
	assert.Contains(t, problem.Hint, "node a can write to its data_dir")
}

// A module that no leader has read may have a Require, so shards wait while it can't be had. The strategy stays in
// force, and decides as soon as the module is there.
func TestModuleThatComesLate(t *testing.T) { bubble.Test(t, testModuleThatComesLate) }

func testModuleThatComesLate(t *testing.T) {
	f := newFleet(t)
	wasm, err := os.ReadFile(smallModule(t, "well-behaved"))
	require.NoError(t, err)
	c := f.config("a")
	c.Types[0].Strategy, c.Types[0].MaxFailures = fmt.Sprintf("sha256:%x", sha256.Sum256(wasm)), 1
	a := f.start(c)
	f.settled()
	is := func(state spec.StrategyState) func() bool {
		return func() bool {
			v, err := a.admin.Strategies(t.Context())
			return err == nil && len(v.Strategies) == 1 &&
				v.Strategies[0].State == state && v.Strategies[0].Digest == c.Types[0].Strategy
		}
	}
	require.Eventually(t, is(spec.StrategyMissing), patience, poll)
	var served sync.WaitGroup
	served.Go(func() { a.add(t, accountOn(3), 1) })
	require.Eventually(t, func() bool {
		e, err := a.admin.Explain(t.Context(), "ledger", 3)
		return err == nil && strings.Contains(e.Blocked, "has yet to read")
	}, patience, poll)
	_, err = a.modules.Put(wasm)
	require.NoError(t, err)
	require.Eventually(t, is(spec.StrategyActive), patience, poll)
	served.Wait()
	e, err := a.admin.Explain(t.Context(), "ledger", 3)
	require.NoError(t, err)
	assert.Equal(t, "ok", e.Verdict)
	assert.Equal(t, c.Types[0].Strategy, e.Digest)
}

// A configuration with a key that the strategy passes over is taken, and the client is told. A swap by the digest of a
// built-in strategy keeps its name.
func TestSwapTellsWhatIsOdd(t *testing.T) { bubble.Test(t, testSwapTellsWhatIsOdd) }

func testSwapTellsWhatIsOdd(t *testing.T) {
	f := newFleetWithBuiltins(t)
	a := f.start(f.config("a"))
	f.settled()
	_, hex, _ := strategies.Builtin("leastshard")
	digest, err := digest.Parse("sha256:" + hex)
	require.NoError(t, err)
	misspelt := httpapi.SwapRequest{Type: "ledger", Digest: &digest, Config: []byte(`{"skop":1}`)}
	v, err := a.admin.Swap(t.Context(), misspelt)
	require.NoError(t, err)
	assert.Equal(t, "builtin:leastshard", v.Source)
	if assert.Len(t, v.Warnings, 1) {
		assert.Equal(t, "config-unknown-key", v.Warnings[0].Rule)
		assert.Contains(t, v.Warnings[0].Message, `"skop"`)
	}
	v, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Digest: &digest})
	require.NoError(t, err)
	assert.Empty(t, v.Warnings, "the configuration of the one before stays, which whoever swaps has not written")

	// A refusal names each finding once, the leader's too.
	_, err = a.admin.Swap(t.Context(), httpapi.SwapRequest{Type: "ledger", Module: []byte("no wasm")})
	var p *problem.Error
	require.ErrorAs(t, err, &p)
	assert.Equal(t, "the module is refused by 1 rule", p.Detail)
	require.Len(t, p.Findings, 1)
	order := junkProposal(t)
	_, err = a.calls.CallLeader(t.Context(), swap.CallPropose, order, swapPolicy(swap.CallPropose, order))
	var led *problem.Error
	require.ErrorAs(t, err, &led)
	assert.Equal(t, p.Findings, led.Findings)
}

// junkProposal asks the leader for a strategy that is none.
func junkProposal(t *testing.T) []byte {
	t.Helper()
	junk := []byte("no wasm")
	body, err := cbor.Marshal(swap.Proposal{
		Type:   "ledger",
		Spec:   protocol.StrategySpec{Digest: sha256.Sum256(junk)},
		Module: junk,
	})
	require.NoError(t, err)
	return body
}

// The leader compiles the module of a swap before it answers, which may take longer than any other answer: the asking
// node waits for it. It gives up on other calls, and says that it did.
func TestSwapWaitsForTheLeader(t *testing.T) { bubble.Test(t, testSwapWaitsForTheLeader) }

func testSwapWaitsForTheLeader(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.leaderPatience = 200 * time.Millisecond
	b := f.start(f.config("b"))
	f.settled()
	require.True(t, a.raft.Leads())
	a.faults.Delay(transport.Where{Class: transport.Call, Direction: transport.In, Peer: "b"}, 2*f.leaderPatience)
	order := junkProposal(t)
	_, err := b.calls.CallLeader(t.Context(), swap.CallPropose, order, swapPolicy(swap.CallPropose, order))
	assert.Equal(t, problem.RefusedStrategy, kindOf(err), "%v", err)
	err = b.admin.Pause(t.Context(), true)
	assert.Equal(t, problem.UnknownOutcome, kindOf(err), "%v", err)
	assert.ErrorContains(t, err, "did not reply in time")
}
