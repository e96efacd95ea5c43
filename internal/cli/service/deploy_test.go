package service

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/service/deploy"
)

func TestForcedRollbackWarnsInAnOlderCluster(t *testing.T) {
	for warns, cluster := range map[bool]spec.UpgradeView{true: {Active: 11}, false: {Active: 12}} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var reply any = spec.ServiceView{Type: "cart"}
			if r.URL.Path == "/cluster/upgrade" {
				reply = cluster
			}
			w.Header().Set("Content-Type", "application/json")
			assert.NoError(t, json.NewEncoder(w).Encode(reply))
		}))
		t.Cleanup(server.Close)
		var stderr strings.Builder
		cmd := changeCommand(&cobra.Command{Use: "rollback"}, &deploy.Change{Op: deploy.Rollback})
		cmd.SetArgs([]string{"cart", "--force", "--address", server.URL})
		cmd.SetOut(io.Discard)
		cmd.SetErr(&stderr)
		require.NoError(t, cmd.ExecuteContext(t.Context()))
		assert.Equal(t, warns, strings.Contains(stderr.String(), "drover entity export cart"))
	}
}
