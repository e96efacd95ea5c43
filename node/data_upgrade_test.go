//go:build unix

package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

// An upgrade brings indexes and feeds to what reads show. An entity that rejects it stops no other, and a revert undoes
// it.
func TestUpgradeOfEntities(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		b := newBoards(d, true, func(*config.Type) {})
		b.open("a")
		b.define()
		var lines strings.Builder
		for i := range 20 {
			fmt.Fprintf(&lines, `{"id":"e%d","version":1,"state":{"n":%[1]d}}`+"\n", i)
		}
		const bad = `{"id":"bad","version":1,"state":{"n":1,"labels":7}}`
		assert.Equal(t, [5]int{20, 4: 1}, b.load(spec.ImportRequest{Type: "ticket"}, lines.String()+bad))
		b.unchecked.Store(true)
		stored, err := b.api().Import(t.Context(), spec.ImportRequest{Type: "ticket"}, strings.NewReader(bad))
		require.NoError(t, err)
		assert.Equal(t, [2]int{1, 1}, [2]int{stored.Created, len(stored.Warnings)})
		require.NoError(t, b.write("e0", boardWrite{N: 500}))
		upgraded := func() int {
			r := spec.CountRequest{Type: "ticket", Index: "states", From: "100", Partial: true}
			v, err := client.Call(t.Context(), b.api(), spec.Count, r)
			require.NoError(t, err)
			return v.Count
		}
		upgrade := func(dryRun bool) {
			r := spec.UpgradeEntitiesRequest{Type: "ticket", DryRun: dryRun}
			v, err := client.Call(t.Context(), b.api(), spec.UpgradeEntities, r)
			require.NoError(t, err)
			assert.Equal(t, [2]int{19, 1}, [2]int{v.Upgraded, v.Unchanged})
			assert.Equal(t, []spec.StateVersionView{
				{Version: 1, Before: 20, After: 1}, {Version: 2, Before: 1, After: 20},
			}, v.Versions)
			require.Len(t, v.Rejected, 1)
			assert.Equal(t, "bad", v.Rejected[0].ID)
		}
		upgrade(true)
		require.Eventually(t, func() bool {
			_, err := b.count("states", "")
			return needsUpgrade(err)
		}, patience, patience/100)
		assert.Equal(t, 1, upgraded())
		upgrade(false)
		assert.Equal(t, 20, upgraded())

		r := spec.RevertAllRequest{Type: "ticket", WrittenBy: "drover:upgrade"}
		_, err = client.Call(t.Context(), b.api(), spec.RevertAll, r)
		require.NoError(t, err)
		assert.Equal(t, 1, upgraded())
		upgrade(false)
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "bad", AcceptDataLoss: true})
		b.check()

		// Queries say so exactly while a state is older than the code.
		outdated := func() bool {
			r := spec.CountRequest{Type: "ticket", Index: "states", Partial: true}
			v, err := client.Call(t.Context(), b.api(), spec.Count, r)
			require.NoError(t, err)
			return v.Outdated
		}
		require.Eventually(t, func() bool { return !outdated() }, patience, poll)
		b.load(spec.ImportRequest{Type: "ticket"}, `{"id":"late","version":1,"state":{"n":1}}`)
		assert.True(t, outdated())
		v, err := client.Call(t.Context(), b.api(), spec.StateVersions, spec.StateVersionsRequest{Type: "ticket"})
		require.NoError(t, err)
		assert.Equal(t, []spec.VersionCountView{{Version: 1, States: 1}, {Version: 2, States: 20}}, v.Versions)
	})
}
