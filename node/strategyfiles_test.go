package node

import (
	"crypto/sha256"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// variant gives a well-behaved module with a custom section: other bytes, the same behaviour.
func variant(t *testing.T, n byte) []byte {
	t.Helper()
	wasm, err := os.ReadFile(smallModule(t, "well-behaved"))
	require.NoError(t, err)
	return append(wasm, 0, 3, 1, 'v', n)
}

func sumText(wasm []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(wasm)) }

// put writes a file as careful writers do: beside, then renamed into its place.
func put(t *testing.T, path string, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path+".new", data, 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

// filed gives a node with a module file of its own.
func (f *fleet) filed(name string, wasm []byte) (*Config, string) {
	f.t.Helper()
	c := f.config(name)
	path := filepath.Join(f.t.TempDir(), "strategy.wasm")
	put(f.t, path, wasm)
	c.Types[0].Strategy = path
	return c, path
}

// view gives the ledger's strategy, as a node tells it.
func (m *member) view(t *testing.T) spec.StrategyView {
	t.Helper()
	var v spec.StrategiesView
	require.Eventually(t, func() bool {
		var err error
		v, err = m.admin.Strategies(t.Context())
		return err == nil && len(v.Strategies) == 1
	}, patience, poll)
	return v.Strategies[0]
}

func (m *member) awaitDigest(t *testing.T, digest string) spec.StrategyView {
	t.Helper()
	var v spec.StrategyView
	require.Eventually(t, func() bool {
		v = m.view(t)
		return v.Digest == digest
	}, patience, poll, "%s does not get %s", m.cfg.Name, digest)
	return v
}

func (m *member) awaitLog(t *testing.T, text string) {
	t.Helper()
	said := func() bool { return m.log.contains(text) }
	require.Eventually(t, said, patience, poll, "%s does not say %q", m.cfg.Name, text)
}

func drifting(v spec.StrategyView) (out []string) {
	for _, d := range v.Drift {
		out = append(out, fmt.Sprint(d.Node, " ", d.Differs))
	}
	return out
}

func (m *member) changes(t *testing.T, outcome swap.FileOutcome) float64 {
	t.Helper()
	families, err := m.metrics.Gatherer().Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() != "drover_strategy_file_changes_total" {
			continue
		}
		for _, s := range f.GetMetric() {
			if s.GetLabel()[0].GetValue() == string(outcome) { // labels are in order
				return s.GetCounter().GetValue()
			}
		}
	}
	t.Fatalf("there is no outcome %s", outcome)
	return 0
}

// again gives a configuration that a node is told to take instead of its own.
func again(m *member, change func(*Config)) *Config {
	c := *m.cfg
	c.Types = append([]config.Type{}, c.Types...)
	change(&c)
	return &c
}

// A change of the module's file that a running node sees is a proposal: the whole cluster runs it, through whichever
// node. Of several nodes that get the same file the first wins, and there is nothing left to do for the others. Until
// then their files are shown as drift.
func TestChangedFileSwapsTheCluster(t *testing.T) {
	bubble.Test(t, testChangedFileSwapsTheCluster)
}

func testChangedFileSwapsTheCluster(t *testing.T) {
	f := newFleet(t)
	one, two := variant(t, 1), variant(t, 2)
	paths := map[string]string{}
	for _, name := range []string{"a", "b", "c"} {
		c, path := f.filed(name, one)
		paths[name] = path
		f.start(c)
	}
	f.settled()
	all := f.all()
	v := all[2].awaitDigest(t, sumText(one))
	assert.Empty(t, v.Drift)
	seq := func() uint64 {
		r, err := all[0].strategies.Of(t.Context(), "ledger")
		require.NoError(t, err)
		return r.Seq
	}
	before := seq()

	put(t, paths["b"], two)
	for _, m := range all {
		v := m.awaitDigest(t, sumText(two))
		assert.Equal(t, paths["b"], v.Source)
	}
	all[1].awaitLog(t, "strategy_file_swapped")
	require.Eventually(t, func() bool { return len(all[0].view(t).Drift) == 2 }, patience, poll)
	assert.Equal(t, []string{"a [module]", "c [module]"}, drifting(all[0].view(t)))
	assert.Contains(t, scrape(t, f.leader().addr.HTTP), `drover_strategy_drifting_nodes{type="ledger"} 2`)
	f.leader().awaitLog(t, "from a node's configuration")

	put(t, paths["a"], two)
	put(t, paths["c"], two)
	for _, m := range []*member{all[0], all[2]} {
		m.awaitLog(t, "strategy_file_same")
	}
	require.Eventually(t, func() bool { return len(all[1].view(t).Drift) == 0 }, patience, poll)
	assert.Equal(t, before+1, seq(), "one swap for three files")

	// A file that is touched, or away for a moment, proposes nothing.
	require.NoError(t, os.Rename(paths["a"], paths["a"]+"~"))
	require.NoError(t, os.Rename(paths["a"]+"~", paths["a"]))
	now := time.Now()
	require.NoError(t, os.Chtimes(paths["a"], now, now))
	// One that comes back as another does.
	require.NoError(t, os.Remove(paths["b"]))
	put(t, paths["b"], one)
	all[0].awaitDigest(t, sumText(one))
	assert.Equal(t, before+2, seq())
}

// A file that is refused leaves the old strategy running, and the log says why. It is not tried again by itself, but
// when somebody asks.
func TestBadFileLeavesTheOldStrategy(t *testing.T) {
	bubble.Test(t, testBadFileLeavesTheOldStrategy)
}

func testBadFileLeavesTheOldStrategy(t *testing.T) {
	f := newFleet(t)
	one := variant(t, 1)
	c, path := f.filed("a", one)
	a := f.start(c)
	f.settled()
	a.awaitDigest(t, sumText(one))
	put(t, path, one[:len(one)/2])
	require.Eventually(t, func() bool { return a.changes(t, swap.FileRefused) == 1 }, patience, poll)
	for _, text := range []string{
		"level=ERROR", "event=strategy_file_refused", "type=ledger", path, "refused by 1 rule", "drover strategy list",
	} {
		assert.True(t, a.log.contains(text), "the log lacks %s:\n%s", text, a.log.tail())
	}
	assert.Equal(t, sumText(one), a.view(t).Digest)
	require.Eventually(t, func() bool { // it registers with its file first
		return slices.Equal(drifting(a.view(t)), []string{"a [module]"})
	}, patience, poll)

	// The same bytes again are no change; SIGHUP asks once more.
	put(t, path, one[:len(one)/2])
	require.NoError(t, a.Reload(again(a, func(*Config) {})))
	require.Eventually(t, func() bool { return a.changes(t, swap.FileRefused) == 2 }, patience, poll)

	two := variant(t, 2)
	put(t, path, two)
	a.awaitDigest(t, sumText(two))
	assert.EqualValues(t, 2, a.changes(t, swap.FileRefused))
	require.Eventually(t, func() bool { return len(a.view(t).Drift) == 0 }, patience, poll)
}

// SIGHUP gives the node its configuration again. A strategy's entry is proposed. What else has changed needs a
// restart and is named, never with its value. What is wrong changes nothing.
func TestReload(t *testing.T) { bubble.Test(t, testReload) }

func testReload(t *testing.T) {
	f := newFleetWithBuiltins(t)
	c, _ := f.filed("a", variant(t, 1))
	a := f.start(c)
	a.awaitDigest(t, sumText(variant(t, 1))) // before b, whose file names another one
	b := f.start(f.config("b"))
	f.settled()

	leastshard := func(c *Config, threshold any) {
		c.Types[0].Strategy, c.Types[0].Fuel = "builtin:leastshard", 40_000_000
		c.Types[0].Config = map[string]any{"threshold": threshold}
	}
	require.NoError(t, a.Reload(again(a, func(c *Config) {
		leastshard(c, int64(2))
		c.HTTP.AdminToken, c.HTTP.MaxBody, c.Types[0].Shards = "a-secret-of-someone", 4096, numShards+1
		c.Types[0].Require = "name=a"
	})))
	require.Eventually(t, func() bool {
		v := b.view(t)
		return v.Source == "builtin:leastshard" && v.Fuel.Limit == 40_000_000
	}, patience, poll)
	record, err := b.strategies.Of(t.Context(), "ledger")
	require.NoError(t, err)
	want, err := snapshotfile.EncodeConfig(map[string]any{"threshold": int64(2)})
	require.NoError(t, err)
	assert.EqualValues(t, want, record.Spec.Config)
	a.awaitLog(t, "need a restart")
	assert.True(t, a.log.contains(`keys="http.max_body, type.ledger.shards"`), a.log.tail())
	const applied = `keys="type.ledger.strategy, type.ledger.fuel, type.ledger.require, type.ledger.config"`
	assert.True(t, a.log.contains(applied), a.log.tail())
	assert.False(t, a.log.contains("a-secret-of-someone"))
	denied := httptest.NewRecorder()
	a.http.ServeHTTP(denied, httptest.NewRequest("GET", "/cluster", nil))
	assert.Equal(t, 401, denied.Code, "the new token applies at once")

	// Configuration alone.
	require.NoError(t, a.Reload(again(a, func(c *Config) { leastshard(c, int64(3)) })))
	require.Eventually(t, func() bool {
		r, err := b.strategies.Of(t.Context(), "ledger")
		return err == nil && r.Seq == record.Seq+1
	}, patience, poll)

	// A configuration that no strategy takes is refused by the module that it is for.
	require.NoError(t, a.Reload(again(a, func(c *Config) { leastshard(c, "many") })))
	require.Eventually(t, func() bool { return a.changes(t, swap.FileRefused) == 1 }, patience, poll)

	invalid := errorAs[*config.Error](t, a.Reload(again(a, func(c *Config) { c.Types[0].Fuel = 1 })))
	assert.Equal(t, "type.ledger.fuel", invalid.Key)
	assert.Error(t, a.Reload(nil))
	record2, err := b.strategies.Of(t.Context(), "ledger")
	require.NoError(t, err)
	assert.Equal(t, record.Seq+1, record2.Seq)
}

// A file that is as it was before the start proposes nothing. Its drift is shown.
func TestRestartWithTheOldFileShowsDrift(t *testing.T) {
	bubble.Test(t, testRestartWithTheOldFileShowsDrift)
}

func testRestartWithTheOldFileShowsDrift(t *testing.T) {
	f := newFleet(t)
	one, two := variant(t, 1), variant(t, 2)
	d, path := f.filed("b", one)
	b := f.start(d)
	b.awaitDigest(t, sumText(one))
	c, _ := f.filed("a", one)
	c.Types[0].Config = map[string]any{"zones": int64(2)}
	a := f.start(c)
	f.settled()
	put(t, path, two)
	a.awaitDigest(t, sumText(two))
	require.NoError(t, f.stop(a))
	require.Eventually(t, func() bool { return len(b.view(t).Drift) == 0 }, patience, poll)

	c = again(a, noEdit)
	c.Gossip.Join = nil
	a = f.start(c)
	f.settled()
	a.awaitLog(t, "event=strategy_drift")
	for _, text := range []string{
		"type=ledger", c.Types[0].Strategy, "differs=\"[module config]\"",
		"drover strategy swap ledger", `--strategy-config '{\"zones\":2}'`,
	} {
		assert.True(t, a.log.contains(text), "the log lacks %s:\n%s", text, a.log.tail())
	}
	v := b.view(t)
	assert.Equal(t, sumText(two), v.Digest)
	assert.Equal(t, []string{"a [module config]"}, drifting(v))
	if assert.Len(t, v.Drift, 1) {
		assert.Equal(t, sumText(one), v.Drift[0].Digest)
		assert.Equal(t, c.Types[0].Strategy, v.Drift[0].Source)
	}
	assert.EqualValues(
		t,
		0,
		a.changes(t, swap.FileSwapped)+a.changes(t, swap.FileDelayed)+a.changes(t, swap.FileRefused),
	)
}

// A change that cannot be proposed, because no leader can be reached, is proposed once it can.
func TestProposalWaitsForTheLeader(t *testing.T) { bubble.Test(t, testProposalWaitsForTheLeader) }

func testProposalWaitsForTheLeader(t *testing.T) {
	f := newFleet(t)
	one, two := variant(t, 1), variant(t, 2)
	f.start(f.config("a"))
	f.leaderPatience = 3 * time.Second // also limits each attempt after the partition
	c, path := f.filed("b", one)
	b := f.start(c)
	f.settled()
	leader := f.leader()
	require.Equal(t, "a", leader.cfg.Name)
	b.faults.Partition(transport.Where{Class: transport.Call, Direction: transport.Out, Peer: "a"})
	put(t, path, two)
	require.Eventually(t, func() bool { return b.changes(t, swap.FileDelayed) >= 1 }, patience, poll)
	b.faults.Heal()
	leader.awaitDigest(t, sumText(two))
}

// What the cluster has taken back because it failed does not come in again by the files of the nodes that get it
// later.
func TestWhatWasTakenBackStaysOut(t *testing.T) { bubble.Test(t, testWhatWasTakenBackStaysOut) }

func testWhatWasTakenBackStaysOut(t *testing.T) {
	f := newFleet(t)
	one := variant(t, 1)
	bad, err := os.ReadFile(smallModule(t, "unreachable"))
	require.NoError(t, err)
	var paths []string
	for _, name := range []string{"a", "b"} {
		c, path := f.filed(name, one)
		c.Types[0].MaxFailures, c.Types[0].OnFinding = 1, "warn" // the rehearsal would refuse it
		f.start(c)
		paths = append(paths, path)
	}
	f.settled()
	all := f.all()
	all[0].add(t, accountOn(0), 1)
	require.Eventually(t, func() bool { return all[0].view(t).Worked }, patience, poll)
	put(t, paths[0], bad)
	require.Eventually(t, func() bool { return all[0].changes(t, swap.FileSwapped) == 1 }, patience, poll)
	shard := sharding.ShardID(1)
	require.Eventually(t, func() bool {
		if shard < numShards {
			all[0].add(t, accountOn(shard), 1)
			shard++
		}
		return all[0].view(t).State == spec.StrategyReverted
	}, patience, poll)
	put(t, paths[1], bad)
	require.Eventually(t, func() bool { return all[1].changes(t, swap.FileRefused) == 1 }, patience, poll)
	all[1].awaitLog(t, "was rolled back automatically")
	assert.Equal(t, sumText(one), all[1].view(t).Digest)
}
