package swap

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// policy returns a module that states these terms, which fit a cluster of one node and eight shards.
func policy(t *testing.T, terms ...pluginapi.Term) []byte {
	t.Helper()
	wasm, err := os.ReadFile("testdata/terms.wasm")
	require.NoError(t, err)
	out := pluginapi.AppendTerms(nil, &pluginapi.Terms{List: terms})
	require.Less(t, len(out), 256)
	copy(wasm[bytes.Index(wasm, []byte("????")):], append([]byte{byte(len(out))}, out...))
	return wasm
}

// rule is a Require for the shards whose bits are set. permits is 1 if the node meets it.
func rule(shards byte, permits uint64) pluginapi.Term {
	return pluginapi.Term{Kind: pluginapi.TermRequire, Nodes: []uint64{permits}, Shards: []byte{shards}}
}

func balance(of string) pluginapi.Term {
	return pluginapi.Term{Kind: pluginapi.TermBalance, Of: of, Nodes: []uint64{1}}
}

// fileOf returns a configuration whose strategy is a file with this module.
func fileOf(t *testing.T, wasm []byte) *config.Config {
	path := filepath.Join(t.TempDir(), "mine.wasm")
	put(t, path, wasm)
	cfg := file(path)
	cfg.Types[0].Shards = 8
	return cfg
}

func (r *resident) swapTo(wasm []byte, force bool) error {
	_, _, err := r.Swap(r.town.t.Context(), Request{Type: "ledger", Module: wasm, Force: force})
	return err
}

// markWorked lets a rollback return to the active strategy.
func (w *town) markWorked() {
	seq := w.all()[0].now().Seq
	w.mu.Lock()
	defer w.mu.Unlock()
	w.step(coordinator.Committed{Index: w.next(), Term: 1, Entry: &protocol.Entry{
		Term: 1, Kind: protocol.KindStrategyOutcome,
		StrategyOutcome: &protocol.StrategyOutcome{Type: "ledger", Seq: seq},
	}})
}

func TestLeavingARuleNeedsForce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		next   []byte
		shards string // that leave
	}{
		"no terms":       {variant(t, 1), ": 0-2, 7"},
		"no rule":        {policy(t, balance("#shards")), ": 0-2, 7"},
		"a further node": {policy(t, rule(0b111, 1), rule(0x80, 1)), "permits a, for example: 0-2"},
		"fewer shards":   {policy(t, rule(0b011, 0), rule(0x80, 1)), ": 2"},
		"a rule all met": {policy(t, rule(0b111, 0)), "has no Require for them: 7"},
		"another term":   {policy(t, rule(0b111, 0), rule(0x80, 1), balance("#bytes")), ""},
		"stricter":       {policy(t, rule(0xff, 0)), ""},
	} {
		for _, promote := range []bool{false, true} {
			a := newTown(t).add("a", fileOf(t, policy(t, rule(0b111, 0), rule(0x80, 1))))
			change := func(force bool) error { return a.swapTo(c.next, force) }
			if promote {
				_, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: c.next, Shadow: true})
				require.NoError(t, err, name)
				change = func(force bool) error {
					_, _, err := a.Promote(t.Context(), Selection{Type: "ledger", Force: force})
					return err
				}
			}
			err := change(false)
			if c.shards != "" {
				require.Equal(t, problem.RefusedStrategy, kindOf(err), name)
				assert.Regexp(t, c.shards+"$", err.Error(), name)
				assert.Contains(t, hintOf(err), "--force", name)
				err = change(true)
			}
			require.NoError(t, err, name)
			assert.Equal(t, digest.Of(c.next), digest.Digest(a.now().Spec.Digest), name)
		}
	}
}

func hardLimit(most uint64) pluginapi.Term {
	return pluginapi.Term{Kind: pluginapi.TermLimit, Name: "places", Of: "#shards", Hard: true, Nodes: []uint64{most}}
}

func TestLooseningAHardLimitNeedsForce(t *testing.T) {
	t.Parallel()
	ordinary := hardLimit(10)
	ordinary.Hard = false
	for name, c := range map[string]struct {
		next    []byte
		refused bool
	}{
		"no terms":     {variant(t, 1), true},
		"higher":       {policy(t, hardLimit(11)), true},
		"ordinary":     {policy(t, ordinary), true},
		"lower":        {policy(t, hardLimit(9)), false},
		"another term": {policy(t, hardLimit(10), balance("#bytes")), false},
	} {
		a := newTown(t).add("a", fileOf(t, policy(t, hardLimit(10))))
		err := a.swapTo(c.next, false)
		if c.refused {
			require.Equal(t, problem.RefusedStrategy, kindOf(err), name)
			assert.ErrorContains(t, err, `hard Limit "places"`, name)
			assert.Contains(t, hintOf(err), "--force", name)
			err = a.swapTo(c.next, true)
		}
		require.NoError(t, err, name)
	}
}

func TestAHardLimitIsComparedWithoutWorkersAndInARollback(t *testing.T) {
	t.Parallel()
	read := func(s protocol.StrategySpec, in *pluginapi.Snapshot) (d runner.Declared, _ error) {
		d.Limits = []pluginapi.Term{hardLimit(uint64(s.Digest[0]))}
		return d, nil
	}
	state := ruleInput{
		active: protocol.StrategySpec{Digest: digest.Digest{10}},
		in:     &pluginapi.Snapshot{Type: "ledger", Owners: []uint32{pluginapi.NoOwner}},
	}
	rollback := ruleCheck{typ: "ledger", returns: true}
	require.NoError(t, rollback.run(state, protocol.StrategySpec{Digest: digest.Digest{9}}, read))
	err := rollback.run(state, protocol.StrategySpec{Digest: digest.Digest{11}}, read)
	assert.Contains(t, hintOf(err), "rollback ledger --force")
}

func TestRollbackOutOfARuleNeedsForce(t *testing.T) {
	t.Parallel()
	w := newTown(t)
	a := w.add("a", fileOf(t, variant(t, 1)))
	w.markWorked()
	require.NoError(t, a.swapTo(policy(t, rule(0b110, 1)), false))
	_, err := a.Rollback(t.Context(), Selection{Type: "ledger"})
	require.ErrorContains(t, err, ": 1-2")
	assert.Contains(t, hintOf(err), "drover strategy rollback ledger --force")
	now, err := a.Rollback(t.Context(), Selection{Type: "ledger", Force: true})
	require.NoError(t, err)
	assert.Equal(t, digest.Of(variant(t, 1)), digest.Digest(now.Spec.Digest))
}

func TestUnreadableRulesNeedForce(t *testing.T) {
	t.Parallel()
	a := newTown(t).add("a", fileOf(t, policy(t, pluginapi.Term{Kind: pluginapi.TermRequire})))
	require.ErrorContains(t, a.swapTo(variant(t, 1), false), "cannot tell")
	require.NoError(t, a.swapTo(variant(t, 1), true))
}

func TestChangedFileCannotLeaveARule(t *testing.T) {
	t.Parallel()
	cfg := fileOf(t, policy(t, rule(1, 1)))
	cfg.Types[0].OnFinding = "warn"
	a := newTown(t).add("a", cfg)
	a.watch()
	put(t, cfg.Types[0].Strategy, variant(t, 1))
	a.awaitCount(FileRefused, 1)
	assert.Contains(t, a.now().Rejected[0].Reason, "--force")
	assert.EqualValues(t, 1, a.now().Seq)
}

func TestRequireIsRefusedWithStandbys(t *testing.T) {
	t.Parallel()
	for _, standbys := range []protocol.RegionInfo{{Standby: 1}, {DefaultStandby: true}} {
		w := newTown(t)
		w.region.Persistence = protocol.PersistEmbedded
		w.region.Standby, w.region.DefaultStandby = standbys.Standby, standbys.DefaultStandby
		a, strict := w.add("a", fileOf(t, variant(t, 1))), policy(t, rule(1, 1))
		for _, force := range []bool{false, true} {
			err := a.swapTo(strict, force)
			require.Equal(t, problem.RefusedStrategy, kindOf(err))
			assert.Regexp(t, "require.*Prefer.*standby = 0", hintOf(err))
		}
	}
}

func TestTermsForSomeNumbersAreRefusedForANamedType(t *testing.T) {
	t.Parallel()
	state := ruleInput{in: runner.OneNode("ledger", 16, pluginapi.Node{}), maxNames: 1000}
	read := func(_ protocol.StrategySpec, in *pluginapi.Snapshot) (d runner.Declared, _ error) {
		if len(in.Owners) > 500 { // the list has yet to grow so far
			d.ByNumber = "Prefer 1"
		}
		return d, nil
	}
	for _, c := range []ruleCheck{{}, {force: true}, {shadows: true}} {
		err := c.run(state, protocol.StrategySpec{Digest: digest.Digest{1}}, read)
		require.Equal(t, problem.RefusedStrategy, kindOf(err))
		assert.Contains(t, hintOf(err), "--require")
	}

	cfg := fileOf(t, policy(t, balance("#shards")))
	cfg.Types[0].Worker.Named = true
	a := newTown(t).add("a", cfg)
	assert.Nil(t, a.files.types[0].first.conflict())
	assert.ErrorContains(t, a.swapTo(policy(t, rule(1, 1)), true), "Require 1 selects")
	cfg = fileOf(t, policy(t, rule(1, 1)))
	cfg.Types[0].Worker.Named = true
	assert.NotNil(t, newTown(t).add("a", cfg).files.types[0].first.conflict())
}

func TestRestoreOfARequireIsRefusedOnceThereAreStandbys(t *testing.T) {
	t.Parallel()
	for hosts := 1; hosts <= 2; hosts++ {
		w := newTown(t)
		w.region.Persistence, w.region.DefaultStandby = protocol.PersistEmbedded, true
		a := w.add("a", file("builtin:hash"))
		if hosts == 2 {
			w.add("b", file("builtin:hash"))
		}
		spec, strict := a.now().Spec, rule(1, 1)
		spec.Source, strict.Nodes = "mine.wasm", slices.Repeat(strict.Nodes, hosts)
		err := a.Restore(t.Context(), "ledger", spec, policy(t, strict), nil)
		if hosts == 1 {
			require.NoError(t, err, "the default adds none from now on")
			continue
		}
		require.Equal(t, problem.RefusedStrategy, kindOf(err))
		assert.Contains(t, hintOf(err), "standby = 0")
		assert.EqualValues(t, 1, a.now().Seq)
	}
}

func TestATimeoutOfTheGoalIsNoAnswer(t *testing.T) {
	t.Parallel()
	slow, err := os.ReadFile("testdata/slowgoal.wasm")
	require.NoError(t, err)
	cfg := fileOf(t, slow)
	cfg.Types[0].Fuel, cfg.Types[0].Budget = 1<<40, 50*time.Millisecond
	a := newTown(t).add("a", cfg)
	f := a.files.types[0]
	assert.False(t, f.first.examined, "it is tried again")
	require.ErrorContains(t, a.swapTo(variant(t, 1), false), "cannot tell")
	require.NoError(t, a.swapTo(variant(t, 1), true))
	require.Equal(t, problem.Unavailable, kindOf(a.swapTo(slow, false)))

	w := newTown(t)
	startNew(w, cfg)
	require.Eventually(t, func() bool { return len(w.offered()) == 1 }, patience, poll, "the tries have an end")
}

func TestOnlyABuiltInModuleIsLabelledAsOne(t *testing.T) {
	t.Parallel()
	a, wasm := newTown(t).add("a", fileOf(t, variant(t, 1))), policy(t, rule(1, 1))
	now, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: wasm, Source: "builtin:x"})
	require.NoError(t, err)
	assert.Equal(t, digest.Of(wasm).String(), now.Spec.Source)
}

func TestAWithheldTypeFollowsItsFiles(t *testing.T) {
	t.Parallel()
	for _, reload := range []bool{false, true} {
		w, cfg, next := newTown(t), fileOf(t, policy(t, rule(1, 1))), variant(t, 1)
		w.refuses.Store(true)
		a := startNew(w, cfg)
		require.Eventually(t, func() bool { return a.log.contains("strategy_withheld") }, patience, poll)
		put(t, cfg.Types[0].Strategy, []byte("no module"))
		a.awaitCount(FileRefused, 1)
		assert.Zero(t, a.now().Seq)
		if reload {
			a.reloads <- fileOf(t, next)
		} else {
			put(t, cfg.Types[0].Strategy, next)
		}
		a.awaitDigest(digest.Of(next))
		assert.Empty(t, a.now().Rejected)
		assert.False(t, a.log.contains("the node ends"))
	}
}

// A changed file of a type without a strategy is refused if it would end a start.
func TestANewTypeWithStandbysTakesNoChangedFileWithARequire(t *testing.T) {
	t.Parallel()
	w, cfg, next := newTown(t), fileOf(t, policy(t, rule(1, 1))), variant(t, 1)
	w.region.Persistence, w.region.Standby = protocol.PersistEmbedded, 1
	a := startNew(w, cfg)
	require.Eventually(t, func() bool { return a.log.contains("cannot create type") }, patience, poll)
	put(t, cfg.Types[0].Strategy, policy(t, rule(1, 1), balance("cost")))
	a.awaitCount(FileRefused, 1)
	assert.Zero(t, a.now().Seq)
	assert.NotContains(t, w.offered(), offered{session.Offered, 0})
	put(t, cfg.Types[0].Strategy, next)
	a.awaitDigest(digest.Of(next))
}

func TestUndeclaredMetric(t *testing.T) {
	t.Parallel()
	cfg := fileOf(t, policy(t, balance("cost")))
	cfg.Types[0].Load.Metrics = []string{"players"}
	a := newTown(t).add("a", cfg)
	assert.True(t, a.log.contains("strategy_metric_undeclared"))
	require.Len(t, a.now().Findings, 1)
	assert.Equal(t, finding.UnknownMetric, a.now().Findings[0].Name)

	limit := pluginapi.Term{Kind: pluginapi.TermLimit, Of: "mem", Nodes: []uint64{1}}
	assert.Contains(t, hintOf(a.swapTo(policy(t, limit), false)), `load.metrics = ["players", "mem"]`)
	require.NoError(t, a.swapTo(policy(t, balance("players"), balance("#traffic")), false))
	assert.Empty(t, a.now().Findings)
	require.NoError(t, a.swapTo(policy(t, limit), true))
	assert.Len(t, a.now().Findings, 1)
}

// A rehearsal that lacks time is no verdict, and the default enforces for a changed file.
func TestTimedOutRehearsalIsRepeated(t *testing.T) {
	t.Parallel()
	cfg := fileOf(t, variant(t, 1))
	a, calls := newTown(t).add("a", cfg), 0
	a.Rehearse = func(
		context.Context, sharding.TypeName, protocol.StrategySpec, protocol.FindingPolicy,
	) ([]finding.Finding, error) {
		calls++
		if calls <= 2 {
			return nil, context.DeadlineExceeded
		}
		return nil, nil
	}
	require.Equal(t, problem.Unavailable, kindOf(a.swapTo(variant(t, 2), false)))
	a.watch()
	put(t, cfg.Types[0].Strategy, variant(t, 2))
	a.awaitCount(FileDelayed, 1)
	a.awaitDigest(digest.Of(variant(t, 2)))
}

// startNew starts the first node of a town as a real one does: the type is registered only as the node offers it.
func startNew(w *town, cfg *config.Config) *resident {
	w.offers = true
	a := w.add("a", cfg)
	a.watch()
	return a
}

func TestFirstPolicyIsActiveBeforeTheTypeHasAHost(t *testing.T) {
	t.Parallel()
	w, wasm := newTown(t), policy(t, rule(1, 1))
	a := startNew(w, fileOf(t, wasm))
	require.Eventually(t, func() bool { return len(w.offered()) == 2 }, patience, poll)
	assert.Equal(t, []offered{{session.Withheld, 0}, {session.Offered, 1}}, w.offered())
	assert.Equal(t, digest.Of(wasm), digest.Digest(a.now().Spec.Digest))
}

func TestOnlyANewTypeWithStandbysEndsANode(t *testing.T) {
	t.Parallel()
	w, cfg := newTown(t), fileOf(t, policy(t, rule(1, 1)))
	w.region.Persistence, w.region.DefaultStandby = protocol.PersistEmbedded, true
	a := startNew(w, cfg)
	require.Eventually(t, func() bool { return a.log.contains("the node ends") }, patience, poll)
	assert.Empty(t, w.offered())

	w = newTown(t)
	w.region.Persistence, w.region.DefaultStandby = protocol.PersistEmbedded, true
	w.add("a", cfg)
	w.offers = true
	w.add("b", cfg).watch()
	require.Eventually(t, func() bool { return len(w.offered()) == 1 }, patience, poll)
	assert.Equal(t, []offered{{session.Offered, 1}}, w.offered())
}

func TestShardRangesAreBounded(t *testing.T) {
	var odd []uint32
	for i := range uint32(25) {
		odd = append(odd, 2*i+1)
	}
	assert.Regexp(t, `^1, 3, .*, 39 and 5 more$`, shardRanges(odd))
}

func TestASwapSaysOnWhichNodesRulesWereCompared(t *testing.T) {
	t.Parallel()
	a := newTown(t).add("a", fileOf(t, policy(t, rule(1, 1))))
	_, warnings, err := a.Swap(t.Context(), Request{Type: "ledger", Module: policy(t, rule(3, 1))})
	require.NoError(t, err)
	assert.Regexp(t, "compared only on the 1 node", warnings)
	_, _, err = a.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 1), Source: "next.wasm"})
	assert.Contains(t, hintOf(err), "drover strategy swap ledger next.wasm --force")
}

func TestRulesAreComparedOnAbsentNodes(t *testing.T) {
	t.Parallel()
	in := runner.OneNode("ledger", 8, pluginapi.Node{Name: "a", Tags: []pluginapi.Tag{{Key: "region", Value: "eu"}}})
	region := func(n *pluginapi.Node) string { return append(n.Tags, pluginapi.Tag{})[0].Value }
	rules := map[string]func(string) bool{
		"eu": func(r string) bool { return r == "eu" }, "not us": func(r string) bool { return r != "us" },
		"any region": func(r string) bool { return r != "" },
	}
	read := func(s protocol.StrategySpec, in *pluginapi.Snapshot) (d runner.Declared, _ error) {
		d.Require = []pluginapi.Term{rule(1, 0)}
		if rules[s.Source](region(&in.Nodes[0])) {
			d.Require[0].Nodes[0] = 1
		}
		return d, nil
	}
	for next := range rules {
		err := (&ruleCheck{typ: "ledger"}).compareAbsent(protocol.StrategySpec{Source: "eu"},
			protocol.StrategySpec{Source: next}, in, read)
		assert.Equal(t, next != "eu", err != nil, next)
	}
}

func TestAMetricAndStandbysAreNamedAtOnce(t *testing.T) {
	t.Parallel()
	w := newTown(t)
	w.region.Persistence, w.region.Standby = protocol.PersistEmbedded, 1
	err := w.add("a", fileOf(t, variant(t, 1))).swapTo(policy(t, rule(1, 1), balance("cost")), false)
	assert.Regexp(t, "does not declare.*has standbys", err)
	assert.Regexp(t, "load.metrics.*load.url.*standby = 0", hintOf(err))
}

func TestARefusedNodeEndsWithoutALeader(t *testing.T) {
	t.Parallel()
	w, cfg := newTown(t), fileOf(t, policy(t, rule(1, 1)))
	w.region.Persistence, w.region.DefaultStandby, w.offers = protocol.PersistEmbedded, true, true
	w.add("a", cfg)
	b := w.add("b", cfg)
	b.watch()
	require.Eventually(t, func() bool { return b.log.contains("cannot create type") }, patience, poll)
	w.mu.Lock()
	w.away = map[sharding.NodeID]bool{"a": true}
	w.mu.Unlock()
	require.Eventually(t, func() bool { return b.log.contains("the node ends") }, patience, poll)
}

func TestASwapThatChangesNothingReportsNoEarlierFailure(t *testing.T) {
	t.Parallel()
	w := newTown(t)
	a := w.add("a", fileOf(t, variant(t, 1)))
	w.markWorked()
	now, _, err := a.Swap(t.Context(), Request{Type: "ledger", Module: variant(t, 2)})
	require.NoError(t, err)
	w.mu.Lock()
	w.step(coordinator.Committed{Index: w.next(), Term: 1, Entry: &protocol.Entry{
		Term: 1, Kind: protocol.KindStrategyOutcome, StrategyOutcome: &protocol.StrategyOutcome{
			Type: "ledger", Seq: now.Seq, Finding: &protocol.StrategyFinding{Name: "unallocated", Revert: true},
		},
	}})
	w.mu.Unlock()
	require.Eventually(t, func() bool { return a.now().State == Reverted }, patience, poll)
	now, _, err = a.Swap(t.Context(), Request{Type: "ledger", Limits: &Limits{Fuel: new(a.now().Spec.Fuel)}})
	require.NoError(t, err)
	assert.Equal(t, Active, now.State)
}

func TestOnlyForcePassesASlowGoalWithStandbys(t *testing.T) {
	t.Parallel()
	slow, err := os.ReadFile("testdata/slowgoal.wasm")
	require.NoError(t, err)
	w, cfg := newTown(t), fileOf(t, variant(t, 1))
	w.region.Persistence, w.region.Standby = protocol.PersistEmbedded, 1
	cfg.Types[0].Fuel, cfg.Types[0].Budget = 1<<40, 50*time.Millisecond
	a := w.add("a", cfg)
	require.Equal(t, problem.Unavailable, kindOf(a.swapTo(slow, false)))

	spec := a.now().Spec
	spec.Digest = digest.Of(slow)
	err = a.Restore(t.Context(), "ledger", spec, slow, nil)
	require.Equal(t, problem.Unavailable, kindOf(err))
	assert.Regexp(t, "drover strategy swap ledger .*--budget", hintOf(err))

	now, warnings, err := a.Swap(t.Context(), Request{Type: "ledger", Module: slow, Force: true})
	require.NoError(t, err)
	assert.Equal(t, spec.Digest, now.Spec.Digest)
	assert.Regexp(t, "may have a Require", warnings)
}
