//go:build unix

package node

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// A follower gets the owner of its leading shard, and keeps up with a move and a drain.
func TestAFollowerKeepsUp(t *testing.T) {
	for _, persistence := range []string{"memory", "embedded", "postgres"} {
		runOn(t, persistence, func(t *testing.T) {
			k := keyedType{shards: 2, inMemory: persistence == "memory"}
			if persistence == "postgres" {
				k.database = pgtest.Start(t).URL
			}
			p := newPantry(t, "")
			for _, name := range []string{"a", "b"} {
				c := p.keyed(name, k)
				lid := c.Types[0]
				lid.Name, lid.Shards, lid.KeySeparator, lid.ColocateWith = "lid", 4, ":", "jar"
				c.Types = append(c.Types, lid)
				p.start(c)
				p.settled()
			}
			a, beans := p.all()[0], 0
			check := func(node sharding.NodeID) {
				t.Helper()
				require.Eventually(t, func() bool {
					return a.data.Owner("jar", "ada").Node == node && a.data.Owner("lid", "ada:17").Node == node
				}, patience, poll)
				v, err := jarFill.Ask(t.Context(), a.Node, durable.Type[jar]("lid").Ref("ada:17"), 1)
				require.NoError(t, err)
				if beans++; !k.inMemory {
					assert.Equal(t, beans, v.Beans)
				}
			}
			require.NoError(t, a.StartEntity(t.Context(), "lid", "ada:17"))
			check("a")
			leading := sharding.ShardOf("ada", 2)
			require.Eventually(t, func() bool {
				return a.admin.MoveShard(t.Context(), "jar", leading, "b") == nil
			}, patience, poll)
			check("b")
			v, err := client.Call(t.Context(), p.client(), spec.Explain,
				spec.ShardRequest{Type: "lid", Shard: sharding.ShardOf("ada", 4)})
			require.NoError(t, err)
			assert.Equal(t, &spec.LocationView{Type: "jar", Shard: leading}, v.Follows)
			require.NoError(t, a.admin.Drain(t.Context(), "b", true))
			check("a")
		})
	}
}
