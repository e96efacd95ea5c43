//go:build unix

package node

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A standby misses the drop and deletes its old replicas late, and each node restarts, so the leader changes. When the
// standby takes over the new type of that name, it has all of the new state and none of the old.
func TestDropWithStandbysAcrossALeaderChange(t *testing.T) {
	bubble.Test(t, testDropWithStandbysAcrossALeaderChange)
}

func testDropWithStandbysAcrossALeaderChange(t *testing.T) {
	p := newPantry(t, "")
	p.hasty()
	configs := map[string]Config{}
	start := func(name string, shards int) *member {
		c := configs[name]
		c.Types = slices.Clone(c.Types)
		if c.Types[1].Shards = shards; shards == 0 {
			c.Types = c.Types[:1]
		}
		return p.start(&c)
	}
	restartAll := func(shards int) {
		for _, m := range p.all() {
			require.NoError(t, p.stop(m))
			start(m.cfg.Name, shards)
			p.settled()
		}
	}
	awaitStandbys := func() {
		require.Eventually(t, func() bool {
			v, err := client.Call(t.Context(), p.client(), spec.Shards, spec.TypeQuery{Type: "jar"})
			return err == nil && len(v.Shards) > 0 &&
				!slices.ContainsFunc(v.Shards, func(s spec.ShardView) bool { return len(s.Standbys) < 2 })
		}, patience, 5*poll)
	}
	fill := func(ids, beans, want int) {
		for id := range ids {
			assert.Equal(t, want, p.ask(jarFill, id, beans).Beans, "jar %d", id)
		}
	}
	for _, name := range []string{"a", "b", "c"} {
		c := p.keeping(name)
		jar := c.Types[0]
		jar.Name, jar.Entity, jar.Standby = "jar", "jar", 2
		c.Types = []config.Type{c.Types[0], jar}
		configs[name] = *c
		start(name, 3)
		p.settled()
	}
	fill(12, 100, 100)
	awaitStandbys()
	restartAll(0)

	late := p.all()[2]
	require.NoError(t, p.stop(late))
	p.settled()
	v, err := client.Call(t.Context(), p.client(), spec.DropType, spec.DropRequest{Type: "jar", Confirm: true})
	require.NoError(t, err)
	require.Equal(t, spec.DropDone, v.State)
	require.NoError(t, late.dir.RecordPurge("jar", 1<<60)) // so that it does not purge its old replicas
	start(late.cfg.Name, 0)
	p.settled()

	restartAll(2)
	fill(6, 7, 7)
	awaitStandbys()
	require.NoError(t, p.stop(p.all()[2]))
	require.NoError(t, late.dir.RecordPurge("jar", 0))
	late = start(late.cfg.Name, 2)
	p.settled()
	require.Eventually(t, func() bool { return late.dir.Purged("jar") > 0 }, patience, poll)
	awaitStandbys()
	for shard := range sharding.ShardID(2) {
		if late.data.Record("jar", shard).Owner != late.self {
			require.NoError(t, late.admin.MoveShard(t.Context(), "jar", shard, late.self.Node))
		}
	}
	for id := range 12 {
		assert.Equal(t, 7*(1-id/6), p.ask(jarFill, id, 0).Beans, "jar %d", id)
	}
}
