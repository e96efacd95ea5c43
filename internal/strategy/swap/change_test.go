package swap

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

// three gives a cluster of three voters. The first one leads.
func three(t *testing.T) (a, b, c *resident) {
	w := newTown(t)
	return w.add("a", file(small)), w.add("b", file(small)), w.add("c", file(small))
}

// A change that comes in at any node is in force for all, and its module is on a majority of the voters.
func TestChangeFromAnyNode(t *testing.T) {
	t.Parallel()
	a, b, c := three(t)
	before := b.now()
	b.town.goAway("c")
	wasm := variant(t, 1)
	fuel := uint64(30_000_000)
	now, odd, err := b.Swap(t.Context(), Request{
		Type:   "ledger",
		Module: wasm,
		Source: "mine.wasm",
		Config: json.RawMessage(`{"zones":2}`),
		Limits: &Limits{Fuel: &fuel},
	})
	require.NoError(t, err)
	assert.Empty(t, odd)
	assert.Equal(t, digest.Of(wasm), digest.Digest(now.Spec.Digest))
	assert.Equal(t, "mine.wasm", now.Spec.Source)
	assert.Equal(t, fuel, now.Spec.Fuel)
	assert.Equal(t, before.Spec.Memory, now.Spec.Memory, "what the request leaves out stays")
	assert.True(t, a.modules.Has(digest.Of(wasm)))
	assert.False(t, c.modules.Has(digest.Of(wasm)))

	// A voter that comes back is sent what it lacks, before it may vote.
	b.town.goAway()
	require.False(t, c.HasModules())
	a.SendModules(t.Context(), c.self)
	assert.True(t, c.HasModules())
}

// Without a majority that has the module nothing changes, and the client is told to try again later.
func TestChangeNeedsAMajority(t *testing.T) {
	t.Parallel()
	a, b, _ := three(t)
	before := a.now()
	b.town.goAway("b", "c")
	_, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 1)})
	assert.Equal(t, problem.Unavailable, kindOf(err), "%v", err)
	assert.ErrorContains(t, err, "only 1 of 3 voters")
	assert.Equal(t, before.Spec, a.now().Spec)
}

// The leader believes nothing that another node says of a module: neither its digest nor that it was admitted.
func TestLeaderJudgesForItself(t *testing.T) {
	t.Parallel()
	a, b, _ := three(t)
	present := a.now()
	junk := []byte("no wasm at all")
	p := Proposal{Type: "ledger", Spec: present.Spec, Expect: present.Seq, Module: junk}
	for _, c := range []struct {
		digest digest.Digest
		want   problem.Kind
	}{
		{digest.Digest{1}, problem.BadRequest},
		{digest.Of(junk), problem.RefusedStrategy},
	} {
		p.Spec.Digest = c.digest
		body, err := cbor.Marshal(p)
		require.NoError(t, err)
		_, err = b.AskLeader(t.Context(), CallPropose, body)
		assert.Equal(t, c.want, kindOf(err), "%v", err)
		assert.False(t, a.modules.Has(c.digest))
	}
	assert.Equal(t, present.Seq, a.now().Seq)
}

// Of two changes that were made of the same strategy the second is refused: it may not undo what its author never
// saw.
func TestSecondChangeOfTheSameStrategy(t *testing.T) {
	t.Parallel()
	a, _, _ := three(t)
	old := a.now()
	_, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 1)})
	require.NoError(t, err)
	late := Proposal{Type: "ledger", Spec: old.Spec, Expect: old.Seq, Module: variant(t, 2)}
	_, err = a.propose(t.Context(), late, &gate{}, false)
	assert.Equal(t, problem.Conflict, kindOf(err), "%v", err)
	assert.Equal(t, digest.Of(variant(t, 1)), digest.Digest(a.now().Spec.Digest))
}

// A shadow is promoted or ended once; the same request again, as after a lost answer, does no harm.
func TestShadowIsPromotedOnce(t *testing.T) {
	t.Parallel()
	_, b, c := three(t)
	_, _, err := b.Promote(t.Context(), Selection{Type: "ledger"})
	assert.ErrorContains(t, err, "no shadow to promote")
	wasm := variant(t, 1)
	want := digest.Of(wasm)
	before := b.now()
	now, _, err := b.Swap(t.Context(), Request{Type: "ledger", Module: wasm, Shadow: true})
	require.NoError(t, err)
	require.NotNil(t, now.Shadow)
	assert.Equal(t, before.Spec, now.Spec, "a shadow changes nothing")

	_, _, err = c.Promote(t.Context(), Selection{Type: "ledger", Digest: &digest.Digest{7}})
	assert.Equal(t, problem.Conflict, kindOf(err), "%v", err)
	for range 2 {
		now, _, err = c.Promote(t.Context(), Selection{Type: "ledger", Digest: &want})
		require.NoError(t, err)
		assert.Equal(t, want, digest.Digest(now.Spec.Digest))
		assert.Nil(t, now.Shadow)
	}

	_, _, err = b.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 2), Shadow: true})
	require.NoError(t, err)
	for range 2 {
		now, err = b.EndShadow(t.Context(), "ledger")
		require.NoError(t, err)
		assert.Nil(t, now.Shadow)
	}
	assert.Equal(t, want, digest.Digest(now.Spec.Digest))
}

// A digest does not tell two shadows of one module apart.
func TestChoiceAtAnOldRevisionIsRefused(t *testing.T) {
	t.Parallel()
	_, b, _ := three(t)
	shadow := Request{Type: "ledger", Module: variant(t, 1), Shadow: true}
	seen, _, err := b.Swap(t.Context(), shadow)
	require.NoError(t, err)
	shadow.Limits = &Limits{MovesPerPass: new(uint32(3))}
	now, _, err := b.Swap(t.Context(), shadow)
	require.NoError(t, err)
	_, _, err = b.Promote(t.Context(), Selection{Type: "ledger", Revision: seen.Revision()})
	assert.Equal(t, problem.Conflict, kindOf(err), "%v", err)
	promoted, _, err := b.Promote(t.Context(), Selection{Type: "ledger", Revision: now.Revision()})
	require.NoError(t, err)
	assert.Equal(t, now.Shadow.Spec, promoted.Spec)
}

// A rollback goes back to the strategy that has given a decision before, and needs one.
func TestRollback(t *testing.T) {
	t.Parallel()
	a, b, _ := three(t)
	_, err := b.Rollback(t.Context(), Selection{Type: "ledger"})
	assert.ErrorContains(t, err, "nothing to go back to")
	before := a.now()
	a.town.mu.Lock()
	a.town.step(coordinator.Committed{Index: a.town.next(), Term: 1, Entry: &protocol.Entry{
		Kind:            protocol.KindStrategyOutcome,
		Term:            1,
		StrategyOutcome: &protocol.StrategyOutcome{Type: "ledger", Seq: before.Seq},
	}})
	a.town.mu.Unlock()
	now, _, err := b.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 1)})
	require.NoError(t, err)
	from := digest.Digest(now.Spec.Digest)
	now, err = b.Rollback(t.Context(), Selection{Type: "ledger", Digest: &from})
	require.NoError(t, err)
	assert.Equal(t, before.Spec, now.Spec)
	_, err = b.Rollback(t.Context(), Selection{Type: "ledger", Digest: &from})
	assert.Equal(t, problem.Conflict, kindOf(err), "it goes back once: %v", err)
}

// A module is refused for what it is. That the caller gave up, or the node stops, is not the module's fault.
func TestNotAdmitted(t *testing.T) {
	t.Parallel()
	assert.Equal(t, problem.RefusedStrategy, kindOf(notAdmitted(&host.RefusedError{})))
	assert.Equal(t, problem.Unavailable, kindOf(notAdmitted(context.DeadlineExceeded)))
}
