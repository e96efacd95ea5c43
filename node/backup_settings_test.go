package node

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// inRegions starts the nodes a, b and so on, each with a tag. They have the types kv and notes, with one standby.
func inRegions(t *testing.T, change func(*Config), regions ...string) (f *fleet, nodes []*member) {
	f = newFleet(t)
	for i, region := range regions {
		c := f.replicating(string(rune('a' + i)))
		c.Tags = map[string]string{"region": region}
		c.Types[0].Standby, c.Types[0].MinReplicas = 1, 1
		c.Types = append(c.Types[:1], c.Types[0])
		c.Types[1].Name = "notes"
		change(c)
		nodes = append(nodes, f.start(c))
		f.settled()
	}
	return f, nodes
}

func (m *member) clusterSet(t *testing.T, name, value string) {
	t.Helper()
	_, err := client.Call(t.Context(), m.api(t), spec.Set, spec.SetRequest{Name: name, Value: value})
	require.NoError(t, err)
}

func (m *member) clusterSettings(t *testing.T) map[string]string {
	v, err := client.Get(t.Context(), m.api(t), spec.Settings)
	require.NoError(t, err)
	values := map[string]string{}
	for _, s := range v.Settings {
		values[s.Name] = s.Value
	}
	return values
}

// beforeRows calls a function before a restore sends rows.
type beforeRows struct {
	backup.Cluster
	check func()
}

func (c beforeRows) Ask(ctx context.Context, node sharding.Member, r backup.Request) (backup.Page, error) {
	if len(r.Rows) > 0 {
		c.check()
	}
	return c.Cluster.Ask(ctx, node, r)
}

func TestRestoreAppliesSettings(t *testing.T) {
	files := func(c *Config) { c.Types[0].Require, c.Types[1].Prefer = "region in (us,eu)", []string{"name=b"} }
	var file bytes.Buffer
	var want map[string]string
	bubble.Test(t, func(t *testing.T) {
		f, _ := inRegions(t, files, "eu", "eu")
		m := f.leader()
		m.clusterSet(t, "type.kv.require", "region=eu")
		m.clusterSet(t, "type.kv.prefer", "name=b; name=c")
		m.clusterSet(t, "type.kv.min_replicas", "2")
		m.clusterSet(t, "type.notes.colocate_with", "kv")
		_, err := client.Call(t.Context(), m.api(t), spec.SetRule, spec.SetRuleRequest{Type: "notes", Rule: "prefer"})
		require.NoError(t, err)
		m.clusterSet(t, "lease_ttl", "17s")
		m.put(t, "x", 10)
		want = m.clusterSettings(t)
		require.NoError(t, m.backups.Backup(t.Context(), &file, true))
	})
	restore := func(t *testing.T, c backup.Cluster, only ...sharding.TypeName) error {
		return backup.Restore(t.Context(), c, bytes.NewReader(file.Bytes()), only...)
	}

	bubble.Run(t, "empty replicas leave a forbidden node first", func(t *testing.T) {
		f, nodes := inRegions(t, files, "us", "eu", "eu")
		m := f.leader()
		require.NoError(t, m.raft.Commit(t.Context(), coordinator.MoveShard{Type: "kv", To: "a"}))
		bubble.Sleep(3 * time.Second)
		var holders []sharding.NodeID
		require.NoError(t, restore(t, beforeRows{nodes[1].backups, func() {
			m.raft.ViewState(func(s *metadata.State) { holders = s.StoreNodes("kv") })
		}}))
		assert.Equal(t, []sharding.NodeID{"b", "c"}, holders)
		assert.Equal(t, want, m.clusterSettings(t))
	})
	bubble.Run(t, "no node matches until the operator chooses a rule", func(t *testing.T) {
		f, _ := inRegions(t, func(c *Config) { c.Types[0].Standby = 0 }, "us")
		m := f.leader()
		before := m.clusterSettings(t)
		assert.Equal(t, problem.Conflict, kindOf(restore(t, m.backups)))
		assert.Equal(t, before, m.clusterSettings(t))
		m.clusterSet(t, "type.kv.require", "name")
		require.NoError(t, restore(t, m.backups), "min_replicas does not fit, and is skipped")
		assert.Equal(t, "name", m.clusterSettings(t)["type.kv.require"])
	})
	bubble.Run(t, "a minimum that the permitted hosts cannot meet is skipped", func(t *testing.T) {
		f, _ := inRegions(t, files, "us", "eu")
		m := f.leader()
		require.NoError(t, restore(t, m.backups))
		assert.Equal(t, "region=eu", m.clusterSettings(t)["type.kv.require"])
		m.put(t, "y", 10)
	})
	bubble.Run(t, "a follower alone keeps its inherited rule", func(t *testing.T) {
		f, _ := inRegions(t, func(*Config) {}, "eu")
		m := f.leader()
		m.put(t, "y", 10)
		expected := m.clusterSettings(t)
		assert.Equal(t, problem.Conflict, kindOf(restore(t, m.backups)), "kv has state")
		require.NoError(t, restore(t, m.backups, "notes"))
		expected["type.notes.require"], expected["type.notes.colocate_with"] = "region=eu", "kv"
		assert.Equal(t, expected, m.clusterSettings(t))
	})
}

// Release v0.5.0 wrote the file, with the entity x of kv.
func TestAReleasedBackupChangesNoSettings(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file, err := os.ReadFile("testdata/kv-4072222.backup")
		require.NoError(t, err)
		f, _ := inRegions(t, func(c *Config) { c.Types[0].Require = "region=eu" }, "eu")
		m := f.leader()
		before := m.clusterSettings(t)
		require.NoError(t, m.backups.Restore(t.Context(), bytes.NewReader(file)))
		assert.Equal(t, before, m.clusterSettings(t))
		v, err := client.Call(t.Context(), m.api(t), spec.InspectEntity, spec.EntityRequest{Type: "kv", ID: "x"})
		require.NoError(t, err)
		assert.Contains(t, string(v.State), "released")
	})
}

// A file's require waits while too few hosts match it. That is not an operator's decision to remove it.
func TestRestoreKeepsARuleThatWasNotYetInForce(t *testing.T) {
	var waiting, removed bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		f, nodes := inRegions(t, func(*Config) {}, "us")
		m := nodes[0]
		m.put(t, "x", 10)
		require.NoError(t, f.stop(m))
		m.cfg.Types[0].Require = "region=eu"
		m = f.start(m.cfg)
		f.settled()
		require.NoError(t, m.backups.Backup(t.Context(), &waiting, true))
		_, err := client.Call(t.Context(), m.api(t), spec.SetRule, spec.SetRuleRequest{Type: "kv", Rule: "require"})
		require.NoError(t, err)
		require.NoError(t, m.backups.Backup(t.Context(), &removed, true))
	})
	for want, file := range map[string]*bytes.Buffer{"region=eu": &waiting, "": &removed} {
		bubble.Test(t, func(t *testing.T) {
			f, _ := inRegions(t, func(c *Config) { c.Types[0].Require = "region=eu" }, "eu")
			require.NoError(t, f.leader().backups.Restore(t.Context(), file))
			assert.Equal(t, want, f.leader().clusterSettings(t)["type.kv.require"])
		})
	}
}
