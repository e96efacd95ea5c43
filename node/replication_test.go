package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// replicating is the configuration of a node with one shard of documents, replicated as the package does it.
func (f *fleet) replicating(name string) *Config {
	shipped, err := config.Load(config.Options{
		File: filepath.Join("..", "packaging", "node.toml"),
		Set:  []string{"name=a", "gossip.keys=[]", "transport.insecure_bind=true"},
	})
	require.NoError(f.t, err)
	c := f.keeping(name)
	ty := &c.Types[0]
	ty.Name, ty.Entity, ty.Shards = "kv", "kv", 1
	ty.Standby, ty.MinReplicas = shipped.Types[0].Standby, shipped.Types[0].MinReplicas
	c.Migration.PauseCPU, c.Migration.PauseLatency = 100, 0
	return c
}

// replicatedThree starts three nodes, and returns them with the shard's owner first.
func replicatedThree(t *testing.T, change func(*Config)) (f *fleet, owner, second, third *member) {
	f = newFleet(t)
	for _, name := range []string{"a", "b", "c"} {
		c := f.replicating(name)
		change(c)
		f.start(c)
		f.settled()
	}
	all := f.all()
	all[0].put(t, "first", 10)
	for _, m := range all {
		m.awaitStandbys(t, 2)
	}
	i := slices.IndexFunc(all, func(m *member) bool { return m.self == m.data.Record("kv", 0).Owner })
	return f, all[i], all[(i+1)%3], all[(i+2)%3]
}

func (m *member) api(t *testing.T) *client.Client {
	c, err := client.New(m.addr.HTTP, "")
	require.NoError(t, err)
	c.SetTransport(bubble.Client(t).Transport)
	return c
}

func (m *member) tryPut(id string, bytes int) error {
	var value strings.Builder
	for value.Len() < bytes {
		value.WriteString(rand.Text())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	_, err := m.AskEntity(ctx, "kv", id, fmt.Appendf(nil, "\x01"+`{"put":%q}`, value.String()))
	return err
}

func (m *member) put(t *testing.T, id string, bytes int) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) { assert.NoError(t, m.tryPut(id, bytes)) }, patience, poll)
}

func (m *member) awaitStandbys(t *testing.T, count int) (shard spec.ShardView) {
	t.Helper()
	api, ctx := m.api(t), t.Context()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		v, err := client.Call(ctx, api, spec.Shards, spec.TypeQuery{Type: "kv"})
		require.NoError(t, err)
		require.Len(t, v.Shards, 1)
		require.Len(t, v.Shards[0].Standbys, count)
		shard = v.Shards[0]
	}, patience, 5*poll)
	return shard
}

// awaitStatus waits for the status of the type, and for one warning that contains each text.
func (m *member) awaitStatus(t *testing.T, want spec.TypeReplicationView, warnings ...string) {
	t.Helper()
	api, ctx := m.api(t), t.Context()
	want.Type, want.Standby, want.Shards = "kv", 2, 1
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		v, err := client.Get(ctx, api, spec.Replication)
		require.NoError(t, err)
		assert.Equal(t, []spec.TypeReplicationView{want}, v.Types)
		require.Len(t, v.Warnings, len(warnings))
		for i, text := range warnings {
			assert.Contains(t, v.Warnings[i], text)
		}
	}, patience, 5*poll)
}

func (m *member) awaitEvent(t *testing.T, kind events.Kind, text string) {
	t.Helper()
	ctx := t.Context()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		page, err := m.admin.Events(ctx, events.ID{})
		require.NoError(t, err)
		var told string
		for _, e := range page.Events {
			told += fmt.Sprintf("%s: %s %s\n", e.Kind, e.Text, e.Why)
		}
		assert.Regexp(t, string(kind)+": "+text, told)
	}, patience, 5*poll)
}

func requireProblem(t *testing.T, err error, kind problem.Kind, text string) {
	t.Helper()
	var p *client.Error
	require.ErrorAs(t, err, &p)
	require.Equal(t, kind, p.Kind(), p.Error())
	require.ErrorContains(t, err, text)
}

// A node that has missed too much for the log needs a snapshot, which takes seconds. It is not ready before.
func TestReadinessWaitsForReplicas(t *testing.T) { bubble.Test(t, testReadinessWaitsForReplicas) }

func testReadinessWaitsForReplicas(t *testing.T) {
	f, owner, _, away := replicatedThree(t, func(c *Config) {
		c.Migration.Rate, c.Migration.CatchUpLog = config.Rate(config.MiB), config.MiB
	})
	require.NoError(t, f.stop(away))
	for i := range 40 {
		owner.put(t, fmt.Sprint(i), 100<<10)
	}
	owner.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 2, UnderReplicated: 1}, "1 under-replicated shard")
	assert.Contains(t, scrape(t, owner.addr.HTTP), `drover_shards_under_replicated{type="kv"} 1`)
	assert.Contains(t, scrape(t, owner.addr.HTTP), `drover_shards_without_standby{type="kv"} 0`)

	back := f.start(away.cfg)
	back.waitsFor(t, "replicas: 1 replica on this node is still catching up")
	back.becomesReady(t)
	assert.Contains(t, back.peers.Volumes().AppendStandbys(nil, new(back.data.Record("kv", 0))), back.self.Node)
	assert.False(t, back.log.contains("no progress"))
}

func TestDrainAndLeaveKeepTheMinimum(t *testing.T) {
	bubble.Test(t, testDrainAndLeaveKeepTheMinimum)
}

func testDrainAndLeaveKeepTheMinimum(t *testing.T) {
	_, owner, stays, goes := replicatedThree(t, func(*Config) {})
	shard := owner.awaitStandbys(t, 2)
	assert.ElementsMatch(t, []sharding.NodeID{stays.self.Node, goes.self.Node}, shard.Standbys)
	assert.Equal(t, shard.Standbys[0], shard.Standby)
	assert.Equal(t, 2, shard.MinReplicas)

	require.NoError(t, client.Do(t.Context(), owner.api(t), spec.Drain, spec.DrainRequest{
		Node: sharding.NodeID(goes.cfg.Name), On: true,
	}))
	assert.Equal(t, stays.self.Node, owner.awaitStandbys(t, 1).Standby)
	const why = "would leave kv with 1 host, and its min_replicas is 2"
	requireProblem(t, client.Do(t.Context(), owner.api(t), spec.Drain, spec.DrainRequest{
		Node: sharding.NodeID(stays.cfg.Name), On: true,
	}), problem.Conflict, why)
	requireProblem(t, client.Do(t.Context(), stays.api(t), spec.Leave, spec.None{}), problem.Conflict, why)
	assert.False(t, stays.life.Leaving())
	require.NoError(t, client.Do(t.Context(), owner.api(t), spec.Drain, spec.DrainRequest{
		Node: sharding.NodeID(goes.cfg.Name),
	}))
	owner.awaitStandbys(t, 2)

	require.NoError(t, client.Do(t.Context(), owner.api(t), spec.Leave, spec.None{}))
	select {
	case <-owner.done:
	case <-time.After(patience):
		t.Fatal("the leave does not complete")
	}
	require.NoError(t, owner.err)
	stays.put(t, "after", 10)
	stays.awaitStandbys(t, 1)
}

// A single node with the packaged settings acknowledges writes alone. The second host raises the minimum, its absence
// blocks writes, and an operator unblocks them.
func TestMinReplicasFromOneNodeOn(t *testing.T) { bubble.Test(t, testMinReplicasFromOneNodeOn) }

func testMinReplicasFromOneNodeOn(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.replicating("a"))
	f.settled()
	a.put(t, "alone", 10)
	const few = "min_replicas of kv is 2, but the cluster has only had 1 host"
	a.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 2, UnderReplicated: 1, BelowMinReplicas: 1},
		few, "under-replicated")
	require.Eventually(t, func() bool { return a.log.contains(few) }, patience, poll)

	c := f.replicating("b")
	c.Roles = []string{"compute"} // it has no Raft state, and has to ask the leader
	b := f.start(c)
	b.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 2, UnderReplicated: 1}, "under-replicated")
	require.NoError(t, f.stop(b))
	require.Error(t, a.tryPut("blocked", 10))
	a.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 2, UnderReplicated: 1, Blocked: 1},
		"node a rejects writes to 1 shard", "under-replicated")
	ready := a.admin.Ready()
	assert.True(t, ready.Ready)
	assert.Contains(t, fmt.Sprint(ready.Warnings), "than min_replicas (shard 0 of kv)")
	assert.Contains(t, scrape(t, a.addr.HTTP), `drover_shards_blocked{type="kv"} 1`)

	api, name := a.api(t), "type.kv.min_replicas"
	requireProblem(t, client.Do(t.Context(), api, spec.Set, spec.SetRequest{
		Name: name, Value: "4",
	}), problem.BadRequest, "from 1 to 3")
	requireProblem(t, client.Do(t.Context(), api, spec.Set, spec.SetRequest{
		Name: "type.nope.min_replicas", Value: "1",
	}), problem.UnknownType, "nope")
	require.NoError(t, client.Do(t.Context(), api, spec.Set, spec.SetRequest{Name: name, Value: "1"}))
	settings, err := client.Get(t.Context(), api, spec.Settings)
	require.NoError(t, err)
	assert.Contains(t, settings.Settings,
		spec.SettingView{Name: name, Value: "1", Drift: []spec.FiledView{{Node: "a", Value: "2"}}})
	a.put(t, "unblocked", 10)
	const drift = "min_replicas of kv is 1 in the cluster, but the file says 2 on node a"
	a.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 1, UnderReplicated: 1}, drift, "under-replicated")
	require.Eventually(t, func() bool { return a.log.contains(drift) }, patience, poll)
	a.awaitEvent(t, events.SettingsChanged, "Type kv now has min_replicas = 1")
}

// flipBit damages the middle of the largest table of a node's store.
func flipBit(t *testing.T, c *Config) {
	tables, err := filepath.Glob(filepath.Join(c.DataDir, "store", "*.sst"))
	require.NoError(t, err)
	var path string
	var largest []byte
	for _, table := range tables {
		b, err := os.ReadFile(table)
		require.NoError(t, err)
		if len(b) > len(largest) {
			path, largest = table, b
		}
	}
	require.NotEmpty(t, largest)
	largest[len(largest)/2] ^= 1
	require.NoError(t, os.WriteFile(path, largest, 0o600))
}

func (m *member) scrubs(t *testing.T, of *member) (health spec.NodeHealthView) {
	t.Helper()
	api, ctx := m.api(t), t.Context()
	started, err := client.Call(ctx, api, spec.Scrub, spec.NodeRequest{Node: sharding.NodeID(of.cfg.Name)})
	require.NoError(t, err)
	require.Len(t, started.Nodes, 1)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		v, err := client.Get(ctx, api, spec.Replication)
		require.NoError(t, err)
		i := slices.IndexFunc(v.Nodes, func(n spec.NodeHealthView) bool { return n.Node == of.self.Node })
		require.GreaterOrEqual(t, i, 0)
		require.False(t, v.Nodes[i].Scrub.Running)
		health = v.Nodes[i]
	}, patience, 5*poll)
	require.NotNil(t, health.Scrub.Finished)
	return health
}

func TestScrubRepairsACorruptReplica(t *testing.T) {
	for name, tc := range map[string]struct {
		owns bool
		kind events.Kind
		text string
	}{
		"standby": {false, events.ReplicasDropped, "Node . was removed from the in-sync replicas of shard 0.*corrupt"},
		"owner":   {true, events.OwnerResigned, "Node . is handing over shard 0 of kv.*corrupt"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			f, owner, _, victim := replicatedThree(t, func(*Config) {})
			for i := range 40 {
				owner.put(t, fmt.Sprint(i), 10<<10)
			}
			assert.Zero(t, owner.scrubs(t, victim).Found)
			_, err := client.Call(t.Context(), owner.api(t), spec.Scrub, spec.NodeRequest{Node: "zoe"})
			requireProblem(t, err, problem.UnknownNode, "zoe")

			require.NoError(t, f.stop(victim))
			flipBit(t, victim.cfg)
			victim = f.start(victim.cfg)
			f.settled()
			owner.awaitStandbys(t, 2)
			if tc.owns {
				require.NoError(t, owner.admin.PinShard(t.Context(), "kv", 0, victim.self.Node))
				require.Eventually(t, func() bool { return victim.data.Record("kv", 0).Owner == victim.self },
					patience, poll)
			}
			assert.EqualValues(t, 1, owner.scrubs(t, victim).Found)
			assert.Contains(t, scrape(t, victim.addr.HTTP), "drover_corruptions_total 1")
			owner.awaitEvent(t, tc.kind, tc.text)
			owner.awaitStatus(t, spec.TypeReplicationView{MinReplicas: 2})
			after := owner.scrubs(t, victim)
			assert.Zero(t, after.Corrupt)
			assert.EqualValues(t, 1, after.Found)
		})
	}
}

func TestCorruptReplicaLeavesANodeReady(t *testing.T) {
	bubble.Test(t, testCorruptReplicaLeavesANodeReady)
}

func testCorruptReplicaLeavesANodeReady(t *testing.T) {
	f := newFleet(t)
	m := f.start(f.replicating("a"))
	for i := range 40 {
		m.put(t, fmt.Sprint(i), 10<<10)
	}
	require.NoError(t, f.stop(m))
	flipBit(t, m.cfg)
	m = f.start(m.cfg)
	m.becomesReady(t)
	m.put(t, "new", 10)
	assert.Equal(t, 1, m.scrubs(t, m).Corrupt)
	ready := m.admin.Ready()
	assert.True(t, ready.Ready)
	assert.Contains(t, fmt.Sprint(ready.Warnings), "this node has 1 corrupt replica (shard 0 of kv)")
	assert.Contains(t, scrape(t, m.addr.HTTP), "drover_replicas_corrupt 1")
	assert.Contains(t, scrape(t, m.addr.HTTP), "drover_stores_corrupt 0")
}
