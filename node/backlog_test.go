//go:build unix

package node

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A shutdown also hands off the shards that no other node will take. It cannot forward their tells.
func TestBacklogSurvivesAHandoffWithoutTarget(t *testing.T) {
	for name, standby := range map[string]int{"no other replica": 0, "the target stops too": 1} {
		bubble.Run(t, name, func(t *testing.T) {
			var mu sync.Mutex
			var got, want []int
			f := newFleet(t)
			f.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
				durable.On(jarFill, func(_ *jar, _ *durable.Turn, n int) (jarView, error) {
					<-time.After(100 * time.Millisecond)
					mu.Lock()
					defer mu.Unlock()
					got = append(got, n)
					return jarView{}, nil
				}))}
			for _, name := range []string{"a", "b"} {
				c := f.keeping(name)
				c.Types[0].Name, c.Types[0].Entity, c.Types[0].Shards, c.Types[0].Standby = "jar", "jar", 1, standby
				f.start(c)
			}
			f.settled()
			owner := f.all()[0]
			home := func() protocol.ShardRecord { return owner.data.Record("jar", 0) }
			tell := func(n int) {
				require.NoError(t, jarFill.Tell(owner.Node, durable.Type[jar]("jar").Ref("x"), n))
				want = append(want, n)
			}
			tell(0)
			require.Eventually(t, func() bool {
				h := home()
				return !h.Owner.IsZero() && (standby == 0 || h.Copies != nil && len(h.Copies.Set) > standby)
			}, patience, poll)
			owner = f.nodes[string(home().Owner.Node)]
			<-time.After(time.Second)
			for n := range 30 {
				tell(n + 1)
			}
			owner.cancel()
			if standby > 0 {
				<-time.After(300 * time.Millisecond)
				f.nodes[string(home().Target.Node)].cancel()
			}
			f.awaitEnd(owner)
			mu.Lock()
			defer mu.Unlock()
			assert.Equal(t, want, got)
		})
	}
}
