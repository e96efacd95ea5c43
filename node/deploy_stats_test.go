package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestServiceStatsCoverTheCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const turns = 40 // too few for an automatic rollback
		broken, fixed := startRelease(t, "broken", 1), startRelease(t, "fixed", 1)
		f := newFleet(t)
		start := func(name string) *member {
			return f.start(f.deploying(name, func(ty *config.Type) {
				ty.Entity, ty.URL, ty.Service.Allow, ty.Role = "http", broken.url, []string{fixed.url}, "worker"
			}))
		}
		a, b, c := start("a"), start("b"), start("c") // a is no host
		f.settled()
		a.awaitHosts(t, 2)
		api := a.api(t)
		fail := func() {
			for i := range turns {
				_, err := api.Ask(t.Context(), "cart", fmt.Sprint(i), []byte(`{"add":1}`), "", patience)
				require.Error(t, err)
			}
		}
		commands := func() []spec.CommandStatsView {
			v, err := a.deployer.Commands(t.Context(), "cart")
			require.NoError(t, err)
			assert.Empty(t, v.Unmeasured)
			return v.Commands
		}

		fail()
		v := a.service(t)
		assert.EqualValues(t, turns, v.Recent.Failed)
		assert.EqualValues(t, turns, v.Nodes[0].Recent.Failed+v.Nodes[1].Recent.Failed)
		assert.Empty(t, v.Unmeasured)
		rows := commands()
		require.Len(t, rows, 1)
		assert.Equal(t, "add", rows[0].Command)
		assert.EqualValues(t, turns, rows[0].Failed)

		bubble.Sleep(time.Minute + time.Second)
		assert.Zero(t, a.service(t).Recent.Failed, "after a minute")
		assert.Empty(t, commands())

		fail()
		v, err := a.deploy(t, to(deploy.Swap, fixed))
		require.NoError(t, err)
		assert.Zero(t, v.Recent.Failed, "new code is not blamed for the old")
		assert.Empty(t, commands())
		assert.EqualValues(t, 2*turns, v.Total.Failed)

		history, err := a.deployer.History(t.Context(), "cart")
		require.NoError(t, err)
		assert.Empty(t, history.Unmeasured)
		var failed uint64
		for _, minute := range history.Minutes {
			failed += minute.Failed
		}
		assert.EqualValues(t, 2*turns, failed, "the history outlasts the minute and the code")

		_, _ = f.stop(b), f.stop(c)
		a.awaitHosts(t, 0)
		assert.Equal(t, "fixed", a.service(t).Active.Release)
	})
}
