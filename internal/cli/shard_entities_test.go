package cli

import (
	"net"
	"os"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

func TestLiveEntitiesScript(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node")
	}
	testscript.Run(t, testscript.Params{
		Files:               []string{"testdata/live_entities.txtar"},
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			free, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			env.Setenv("XDG_CACHE_HOME", os.Getenv("XDG_CACHE_HOME"))
			env.Setenv("LISTEN", free.Addr().String())
			return free.Close()
		},
	})
}
