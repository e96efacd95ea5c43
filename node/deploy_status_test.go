package node

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestServiceStatusFollowsReplacedProcesses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var name atomic.Value
		name.Store("one")
		server := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"v":1,"name":"cart","release":%q,"version":1}`, name.Load())
		}))
		t.Cleanup(server.Close)
		first, broken := &release{url: server.URL + "/"}, startRelease(t, "broken", 1)
		f := newFleet(t)
		a := f.start(f.deploying("a", func(ty *config.Type) {
			ty.Entity, ty.URL, ty.Service.Allow = "http", first.url, []string{broken.url}
		}))
		f.settled()
		a.awaitHosts(t, 1)

		name.Store("two")
		v, err := a.deploy(t, to(deploy.Swap, first))
		require.NoError(t, err)
		assert.Equal(t, "two", v.Active.Release)
		name.Store("three")
		assert.Equal(t, "three", a.service(t).Active.Release)

		v, err = a.deploy(t, to(deploy.Swap, broken))
		require.NoError(t, err)
		assert.Empty(t, v.PreviousError)
		name.Store("four")
		assert.Contains(t, a.service(t).PreviousError, "four")

		api := a.api(t)
		for i := range 120 {
			_, err := api.Ask(t.Context(), "cart", fmt.Sprint(i), []byte(`{"add":1}`), "", patience)
			require.Error(t, err)
		}
		require.Eventually(t, func() bool { return a.service(t).RollbackError != "" }, patience, poll)
		assert.Equal(t, "broken", a.service(t).Active.Release)

		v, err = a.deploy(t, to(deploy.Swap, first))
		require.NoError(t, err)
		assert.Empty(t, v.RollbackError)
	})
}
