package swap

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/sharding"
)

func neverSettles(
	context.Context, sharding.TypeName, protocol.StrategySpec, protocol.FindingPolicy,
) ([]finding.Finding, error) {
	return []finding.Finding{{Name: finding.NeverSettles}}, nil
}

// Swaps and promotions pass the same gate, also on a node whose own file does not enforce. Shadows pass none.
func TestGate(t *testing.T) {
	t.Parallel()
	broken := func(
		context.Context, sharding.TypeName, protocol.StrategySpec, protocol.FindingPolicy,
	) ([]finding.Finding, error) {
		return nil, errors.New("too large")
	}
	advisory := func(
		context.Context, sharding.TypeName, protocol.StrategySpec, protocol.FindingPolicy,
	) ([]finding.Finding, error) {
		return []finding.Finding{{Name: finding.OneSuccessor, Advisory: true}}, nil
	}
	for name, c := range map[string]struct {
		mode           string
		allow          []string
		rehearse       Rehearser
		force, refused bool
		warning        string
	}{
		"warn":     {mode: "warn", rehearse: neverSettles, warning: "never-settles"},
		"enforce":  {mode: "enforce", rehearse: neverSettles, allow: []string{"one-zone"}, refused: true},
		"default":  {rehearse: neverSettles, refused: true},
		"forced":   {mode: "enforce", rehearse: neverSettles, force: true, warning: "never-settles"},
		"allowed":  {mode: "enforce", rehearse: neverSettles, allow: []string{"never-settles"}},
		"advisory": {mode: "enforce", rehearse: advisory, warning: "one-successor"},

		"default and warn": {rehearse: neverSettles, warning: "never-settles"},

		"unfinished, warn":    {mode: "warn", rehearse: broken, warning: ruleRehearsal},
		"unfinished, enforce": {mode: "enforce", rehearse: broken, refused: true},
		"unfinished, forced":  {mode: "enforce", rehearse: broken, force: true, warning: ruleRehearsal},
		"unfinished, allowed": {
			mode: "enforce", rehearse: broken, allow: []string{"unrehearsed"}, warning: ruleRehearsal,
		},
	} {
		w, cfg := newTown(t), file(small)
		cfg.Types[0].OnFinding, cfg.Types[0].AllowFindings = c.mode, c.allow
		w.add("a", cfg)
		lenient := file(small)
		if name != "default" {
			lenient.Types[0].OnFinding = "warn"
		}
		b := w.add("b", lenient)
		b.Rehearse = c.rehearse
		check := func(_ Status, warnings []problem.Finding, err error) {
			assert.Equal(t, c.refused, kindOf(err) == problem.RefusedStrategy, name)
			assert.Equal(t, c.refused, b.now().Seq == 1, name)
			rules := ""
			for _, f := range warnings {
				rules += f.Rule
			}
			assert.Equal(t, c.warning, rules, name)
		}
		check(b.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 1), Force: c.force}))
		_, warnings, err := b.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 2), Shadow: true})
		require.NoError(t, err)
		assert.Empty(t, warnings)
		check(b.Promote(t.Context(), Selection{Type: "ledger", Force: c.force}))
	}
}

// The status says why a file was rejected, until a reload allows the finding.
func TestRejectedFileIsExplained(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "mine.wasm")
	put(t, path, variant(t, 1))
	cfg := file(path)
	cfg.Types[0].OnFinding = "enforce"
	a := newTown(t).add("a", cfg)
	a.Rehearse = neverSettles
	a.watch()
	put(t, path, variant(t, 2))
	a.awaitCount(FileRefused, 1)
	require.Len(t, a.now().Rejected, 1)
	assert.Contains(t, a.now().Rejected[0].Reason, "never-settles")

	cfg = file(path)
	cfg.Types[0].OnFinding, cfg.Types[0].AllowFindings = "enforce", []string{"never-settles"}
	a.reloads <- cfg
	a.awaitDigest(digest.Of(variant(t, 2)))
	assert.Empty(t, a.now().Rejected)
	assert.Equal(t, PolicyOf(cfg.Types[0]), a.now().Policy)
}

func TestFailedCallsOfAShadowAreAFinding(t *testing.T) {
	of := func(failures uint64, verdict string) []finding.Finding {
		return (&Shadow{Calls: 10, Failures: failures, Failure: &Failure{Verdict: verdict}}).Findings()
	}
	assert.Equal(t, finding.FailedCall, of(1, "trap")[0].Name)
	assert.Empty(t, of(1, "budget"))
	assert.Len(t, of(6, "budget"), 1)
}
