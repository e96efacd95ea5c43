//go:build unix

package node

import (
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func TestBacklogSurvivesASplitAndAHandoff(t *testing.T) {
	for name, drain := range map[string]bool{"shutdown": false, "drain": true} {
		bubble.Run(t, name, func(t *testing.T) {
			id := "0"
			for i := 0; sharding.ShardOf(id, 2) != 1; i++ {
				id = strconv.Itoa(i)
			}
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
			for _, name := range []string{"a", "b", "c"} {
				cfg := f.keeping(name)
				ty := &cfg.Types[0]
				ty.Name, ty.Entity, ty.Shards, ty.Standby = "jar", "jar", 1, 2
				f.start(cfg)
			}
			f.settled()
			sender := f.all()[0]
			tell := func(count int) {
				for range count {
					require.NoError(t, jarFill.Tell(sender.Node, durable.Type[jar]("jar").Ref(id), len(want)))
					want = append(want, len(want))
				}
			}
			tell(1)
			require.Eventually(t, func() bool {
				h := sender.data.Record("jar", 0)
				return h.Copies != nil && len(h.Copies.Set) == 3
			}, patience, poll)
			owner := f.nodes[string(sender.data.Record("jar", 0).Owner.Node)]
			sender = f.all()[slices.IndexFunc(f.all(), func(m *member) bool { return m != owner })]
			tell(400)
			_, err := client.Call(t.Context(), sender.api(t), spec.Reshard, spec.ReshardRequest{Type: "jar", Shards: 2})
			require.NoError(t, err)
			switched := func() bool { return owner.data.Record("jar", 1).Split >= protocol.SplitSwitched }
			for until := time.Now().Add(10 * time.Second); !switched() && time.Now().Before(until); {
				<-time.After(poll)
			}
			if drain {
				request := spec.DrainRequest{Node: owner.data.Record("jar", 0).Owner.Node, On: true}
				require.NoError(t, client.Do(t.Context(), sender.api(t), spec.Drain, request))
			} else {
				require.NoError(t, f.stop(owner))
			}
			<-time.After(time.Minute)
			assert.Equal(t, protocol.SplitDone, sender.data.Record("jar", 1).Split)
			mu.Lock()
			defer mu.Unlock()
			assert.Equal(t, want, got)
		})
	}
}
