//go:build unix

package node

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Node a's file lacks the type. In the end there is no leader, so the last host stays registered although it is down.
func TestMetricsAgreeWithHealth(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) {
			c.Types = slices.Delete(c.Types[:3], 1, 2)
			if c.Name == "a" {
				c.Types = c.Types[:1]
			}
		}
		d.open("a", "b", "c")
		a, b := d.nodes["a"], d.nodes["b"]
		shard, _ := b.data.ShardOf("gauge", "x")
		require.NoError(t, b.admin.MoveShard(t.Context(), "gauge", shard, "c"))
		_, err := b.AskEntity(t.Context(), "gauge", "x", []byte("\x01"+`{"write":1}`))
		require.NoError(t, err)
		for _, name := range []string{"c", "b"} {
			d.kill(d.nodes[name])
			bubble.Sleep(30 * time.Second)
			v, err := a.admin.Health(t.Context())
			require.NoError(t, err)
			var hosts, waiting int
			for _, row := range v.Types {
				hosts, waiting = hosts+row.Hosts, waiting+row.Waiting
			}
			assert.EqualValues(t, hosts, a.gaugeSum(t, "drover_type_hosts"), name)
			if name == "c" { // Health leaves out a type without any node
				require.NotZero(t, waiting)
				assert.EqualValues(t, waiting, a.gaugeSum(t, "drover_shards_waiting"))
			}
		}
	})
}

// Only the file of a node that may not have the shard asks for a standby.
func TestMetricsAgreeWithReplication(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		for standby, name := range []string{"a", "b"} {
			c := f.replicating(name)
			c.Types[0].Standby, c.Types[0].MinReplicas, c.Types[0].Require = standby, 1, "name in (a)"
			f.start(c)
			f.settled()
		}
		owner := f.nodes["a"]
		owner.put(t, "x", 10)
		v, err := client.Get(t.Context(), owner.api(t), spec.Replication)
		require.NoError(t, err)
		require.Equal(t, 1, v.Types[0].UnderReplicated)
		assert.EqualValues(t, 1, owner.gaugeSum(t, "drover_shards_without_standby"))
	})
}
