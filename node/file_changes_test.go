package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// fileEdit makes a node read an edited file, and returns the node that then runs.
type fileEdit func(f *fleet, m *member, edit func(*Config)) *member

func editByRestart(f *fleet, m *member, edit func(*Config)) *member {
	require.NoError(f.t, f.stop(m))
	c := again(m, edit)
	c.Gossip.Join = nil
	m = f.start(c)
	f.settled()
	return m
}

func editByReload(f *fleet, m *member, edit func(*Config)) *member {
	m.cfg = again(m, edit)
	require.NoError(f.t, m.Reload(m.cfg))
	return m
}

func byRestartAndReload(t *testing.T, test func(*testing.T, fileEdit)) {
	bubble.Run(t, "restart", func(t *testing.T) { test(t, editByRestart) })
	bubble.Run(t, "reload", func(t *testing.T) { test(t, editByReload) })
}

func noEdit(*Config) {}

func (m *member) forgetPreviousConfig(t *testing.T) {
	require.NoError(t, os.Remove(filepath.Join(m.cfg.DataDir, "previous-config.json")))
}

func (m *member) storedSetting(t *testing.T, name string) spec.SettingView {
	all, _ := m.admin.Settings(t.Context())
	for _, s := range all.Settings {
		if s.Name == name {
			return s
		}
	}
	return spec.SettingView{}
}

func (m *member) awaitSettings(t *testing.T, want map[string]string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for name, value := range want {
			assert.Equal(c, value, m.storedSetting(t, name).Value, name)
		}
	}, patience, 20*poll)
}

// keepsSettings checks that they stay for longer than any change of a file takes.
func (m *member) keepsSettings(t *testing.T, want map[string]string) {
	t.Helper()
	bubble.Sleep(3 * time.Second)
	for name, value := range want {
		assert.Equal(t, value, m.storedSetting(t, name).Value, name)
	}
}

// Each key that the cluster stores follows an edit and its reversal. A node with an outdated file restores none.
func TestAnEditedFileChangesTheSettings(t *testing.T) {
	byRestartAndReload(t, func(t *testing.T, apply fileEdit) {
		f := newFleet(t)
		start := func(name string) *member {
			c := f.withPoller(name)
			c.Types[0].Entity, c.Types[0].Standby, c.Types[0].MinReplicas = "kv", 1, 2
			c.Types[1].Worker.MaxShards = 50
			return f.start(c)
		}
		a, b, _ := start("a"), start("b"), start("c")
		f.settled()
		original := again(a, noEdit)
		before := map[string]string{
			"lease_ttl": a.cfg.Sharding.LeaseTTL.String(), "type.counter.min_replicas": "2",
			"type.counter.prefer": "", "type.counter.indexes.color": "",
			"type.poller.worker.max_shards": "50", "type.poller.worker.start_rate": "",
			"type.poller.load.metrics": "cost",
		}
		a.awaitSettings(t, before)

		a = apply(f, a, func(c *Config) {
			c.Sharding.LeaseTTL = 7 * time.Second
			c.Types[0].MinReplicas, c.Types[0].Prefer = 1, []string{"name=b"}
			c.Types[0].Indexes = map[string]any{"color": map[string]any{"by": []any{"color"}}}
			c.Types[1].Worker.MaxShards, c.Types[1].Worker.StartRate = 7, "3/m"
			c.Types[1].Load.Metrics = []string{"cost", "heap"}
		})
		after := map[string]string{
			"lease_ttl": "7s", "type.counter.min_replicas": "1", "type.counter.prefer": "name=b",
			"type.counter.indexes.color":    config.Projections(a.cfg.Types[0])["indexes.color"],
			"type.poller.worker.max_shards": "7", "type.poller.worker.start_rate": "3/m",
			"type.poller.load.metrics": "cost,heap",
		}
		require.NotEmpty(t, after["type.counter.indexes.color"])
		b.awaitSettings(t, after)

		b = editByRestart(f, b, noEdit)
		b.keepsSettings(t, after)
		drift := []spec.FiledView{{Node: "b", Value: "50"}, {Node: "c", Value: "50"}}
		assert.ElementsMatch(t, drift, b.storedSetting(t, "type.poller.worker.max_shards").Drift)

		apply(f, a, func(c *Config) { c.Sharding, c.Types = original.Sharding, original.Types })
		b.awaitSettings(t, before)
	})
}

// An edit of one key leaves alone what an operator has set for the others.
func TestAnEditChangesNoOtherKey(t *testing.T) {
	byRestartAndReload(t, func(t *testing.T, apply fileEdit) {
		f := newFleet(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		require.NoError(t, a.admin.Set(t.Context(), "type.poller.worker.lease", "20s"))
		require.NoError(t, a.admin.Set(t.Context(), "type.counter.prefer", "name=a"))
		_, _, err := a.strategies.Swap(t.Context(), swap.Request{Type: "counter", Module: variant(t, 1)})
		require.NoError(t, err)

		a = apply(f, a, func(c *Config) { c.Types[0].MaxFailures, c.Types[1].Worker.Expect = 9, 2 })
		a.awaitSettings(t, map[string]string{
			"type.poller.worker.expect": "2", "type.poller.worker.lease": "20s", "type.counter.prefer": "name=a",
		})
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			active, err := a.strategies.Of(t.Context(), "counter")
			require.NoError(c, err)
			assert.EqualValues(c, 9, active.Spec.MaxFailures)
			assert.Equal(c, sumText(variant(t, 1)), digest.Digest(active.Spec.Digest).String())
		}, patience, poll)
	})
}

// A rule that a file adds or narrows takes the replicas off the nodes that it forbids.
func TestAnEditedRequireMovesTheData(t *testing.T) {
	for name, first := range map[string]string{"added": "", "narrowed": "region in (eu, us)"} {
		t.Run(name, func(t *testing.T) {
			byRestartAndReload(t, func(t *testing.T, apply fileEdit) {
				f, nodes := inRegions(t, func(c *Config) { c.Types[0].Require = first }, "us", "eu")
				nodes[0].put(t, "x", 10)
				nodes[0].awaitStandbys(t, 1)
				c := f.replicating("c")
				c.Tags, c.Types = nodes[1].cfg.Tags, nodes[1].cfg.Types
				third := f.start(c)
				f.settled()

				apply(f, third, func(c *Config) { c.Types[0].Require = "region=eu" })
				require.EventuallyWithT(t, func(c *assert.CollectT) {
					all, err := nodes[0].admin.Rules(t.Context())
					require.NoError(c, err)
					require.Len(c, all.Types, 1)
					assert.Equal(c, "region=eu", all.Types[0].Require)
					assert.Empty(c, all.Types[0].Violations)
				}, 6*patience, 20*poll)
			})
		})
	}
}

// A change that needs --force waits, across restarts too, until the cluster can take it or an operator decides.
func TestARefusedEditWaits(t *testing.T) {
	const name = "type.kv.require"
	refused := func(t *testing.T) (*fleet, *member, *member) {
		f, nodes := inRegions(t, func(c *Config) { c.Types[0].Require = "region" }, "eu", "us")
		a := editByReload(f, nodes[0], func(c *Config) { c.Types[0].Require = "region=eu" })
		a.awaitLog(t, "event=setting_file_refused")
		assert.Contains(t, strings.Join(a.admin.Ready().Warnings, "\n"), name)
		a = editByRestart(f, a, noEdit)
		a.keepsSettings(t, map[string]string{name: "region"})
		return f, a, nodes[1]
	}
	bubble.Run(t, "another node matches", func(t *testing.T) {
		_, a, b := refused(t)
		b.reloadTags(t, map[string]string{"region": "eu"})
		a.awaitSettings(t, map[string]string{name: "region=eu"})
		bubble.Sleep(time.Second)
		assert.NotContains(t, strings.Join(a.admin.Ready().Warnings, "\n"), name)
	})
	bubble.Run(t, "the edit is taken back", func(t *testing.T) {
		f, nodes := inRegions(t, noEdit, "eu", "eu")
		nodes[0].clusterSet(t, name, "region=eu")
		a := editByReload(f, nodes[0], func(c *Config) { c.Types[0].Require = "region=mars" })
		a.awaitLog(t, "event=setting_file_refused")
		editByReload(f, a, func(c *Config) { c.Types[0].Require = "" })
		a.keepsSettings(t, map[string]string{name: "region=eu"})
		assert.NotContains(t, strings.Join(a.admin.Ready().Warnings, "\n"), name)
	})
	bubble.Run(t, "an operator sets another rule", func(t *testing.T) {
		f, a, b := refused(t)
		require.NoError(t, b.admin.Set(t.Context(), name, "region!=asia"))
		b.reloadTags(t, map[string]string{"region": "eu"})
		a.awaitLog(t, "event=setting_file_superseded")
		editByRestart(f, a, noEdit).keepsSettings(t, map[string]string{name: "region!=asia"})
	})
}

// Only an edit counts. A node that has no previous file has made none, nor has one that the cluster has refused.
func TestAFileWithoutAPredecessorChangesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		start := func(name string) *member {
			c := f.withPoller(name)
			c.Types[0].Prefer = []string{"name=a"}
			return f.start(c)
		}
		a, b, _ := start("a"), start("b"), start("c")
		f.settled()
		edit := func(c *Config) {
			c.Gossip.Join = nil
			c.Types[0].Prefer, c.Types[0].MaxFailures = []string{"name=b"}, 9
			c.Types[1].Worker.Expect = 2
		}
		unchanged := func() {
			a.keepsSettings(t, map[string]string{"type.counter.prefer": "name=a"})
			assert.NotEqual(t, "2", a.storedSetting(t, "type.poller.worker.expect").Value)
			active, err := a.strategies.Of(t.Context(), "counter")
			require.NoError(t, err)
			assert.EqualValues(t, 1, active.Seq)
		}
		require.NoError(t, f.stop(b))

		misfit := f.start(again(b, func(c *Config) {
			edit(c)
			c.Types[0].Shards, c.Types[1].Require = c.Types[0].Shards+1, "zone=a"
		}))
		f.awaitEnd(misfit)
		errorAs[*RefusedError](t, misfit.err)
		unchanged()
		assert.Empty(t, a.storedSetting(t, "type.poller.require").Value)

		b.forgetPreviousConfig(t)
		b = f.start(again(b, edit))
		f.settled()
		unchanged()
		b.awaitLog(t, "event=strategy_drift")
		b.awaitLog(t, "type.poller.worker.expect is")
	})
}

// An edit takes effect once. A node that gets it late undoes neither a later edit nor a later swap.
func TestALateEditRestoresNothing(t *testing.T) {
	byRestartAndReload(t, func(t *testing.T, apply fileEdit) {
		const name = "type.counter.prefer"
		f := newFleet(t)
		a, b, _ := f.start(f.keeping("a")), f.start(f.keeping("b")), f.start(f.keeping("c"))
		f.settled()
		maxFailures := func() uint32 {
			active, _ := a.strategies.Of(t.Context(), "counter")
			return active.Spec.MaxFailures
		}
		edit := func(prefer string, failures int) func(*Config) {
			return func(c *Config) { c.Types[0].Prefer, c.Types[0].MaxFailures = []string{prefer}, failures }
		}
		await := func(prefer string, failures uint32) {
			a.awaitSettings(t, map[string]string{name: prefer})
			require.Eventually(t, func() bool { return maxFailures() == failures }, patience, poll)
			bubble.Sleep(time.Second)
		}
		editByReload(f, a, edit("name=a", 7))
		await("name=a", 7)
		editByReload(f, a, edit("name=c", 8))
		await("name=c", 8)

		b = apply(f, b, edit("name=a", 7))
		a.keepsSettings(t, map[string]string{name: "name=c"})
		assert.EqualValues(t, 8, maxFailures())
		apply(f, b, edit("name=b", 9))
		await("name=b", 9)
	})
}

// A file that has lost its content must not reset the cluster's settings.
func TestAReloadRefusesAnEmptyFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a := f.start(f.config("a"))
		f.settled()
		assert.Error(t, a.Reload(again(a, func(c *Config) { c.Name = "b" })))
		assert.Error(t, a.Reload(again(a, func(c *Config) { c.Types, c.Sharding = nil, config.Default().Sharding })))
		a.keepsSettings(t, map[string]string{"lease_ttl": a.cfg.Sharding.LeaseTTL.String()})
	})
}

// A module that was replaced while the node was stopped is swapped in, once.
func TestAStartSwapsToAChangedModule(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c, path := f.filed("a", variant(t, 1))
		a := f.start(c)
		a.awaitDigest(t, sumText(variant(t, 1)))
		a = editByRestart(f, a, func(*Config) { put(t, path, variant(t, 2)) })
		a.awaitDigest(t, sumText(variant(t, 2)))

		_, _, err := a.strategies.Swap(t.Context(), swap.Request{Type: "ledger", Module: variant(t, 3)})
		require.NoError(t, err)
		a = editByRestart(f, a, noEdit)
		a.awaitLog(t, "event=strategy_drift")
		assert.Equal(t, sumText(variant(t, 3)), a.view(t).Digest)
	})
}

// After a swap, a service follows an edit of the file too.
func TestAStartSwapsToAChangedService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		one, two, three := startRelease(t, "one", 1), startRelease(t, "two", 1), startRelease(t, "three", 1)
		a := f.start(f.deploying("a", func(ty *config.Type) {
			ty.Entity, ty.URL, ty.Service.Allow = "http", one.url, []string{two.url}
		}))
		f.settled()
		a.awaitHosts(t, 1)
		_, err := a.deploy(t, to(deploy.Swap, two))
		require.NoError(t, err)

		a = editByRestart(f, a, noEdit)
		bubble.Sleep(3 * time.Second)
		assert.Equal(t, "two", a.runs(t))
		a = editByRestart(f, a, func(c *Config) { c.Types[0].URL = three.url })
		require.Eventually(t, func() bool { return a.runs(t) == "three" }, patience, poll)
	})
}

func TestARestoreKeepsAWorkerSetting(t *testing.T) {
	const name = "type.poller.worker.max_shards"
	var file bytes.Buffer
	start := func(t *testing.T) *member {
		f := newFleet(t)
		defer f.settled()
		return f.start(f.withPoller("a"))
	}
	bubble.Run(t, "backup", func(t *testing.T) {
		a := start(t)
		a.clusterSet(t, name, "7")
		require.NoError(t, a.backups.Backup(t.Context(), &file, true))
	})
	bubble.Run(t, "restore", func(t *testing.T) {
		a := start(t)
		require.NoError(t, backup.Restore(t.Context(), a.backups, &file))
		a.keepsSettings(t, map[string]string{name: "7"})
	})
}

func TestAWorkerSettingIsChecked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		for name, value := range map[string]string{
			"type.poller.worker.lease":      "10ms",
			"type.poller.worker.max_shards": "many",
			"type.poller.worker.start_rate": "5",
			"type.poller.load.metrics":      "a,a",
			"type.poller.shards":            "64",
			"type.ledger.worker.lease":      "20s",
			"type.absent.worker.lease":      "20s",
		} {
			assert.Error(t, a.admin.Set(t.Context(), name, value), name)
		}
	})
}
