package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func TestConfigCheckRefusesACopiedDataDir(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(file, []byte("name = \"a\"\ncluster = \"renamed\"\n"), 0o600))
	d, err := datadir.Open(dir, "a")
	require.NoError(t, err)
	require.NoError(t, d.RecordSettings(datadir.Settings{Cluster: "shop", Address: "127.0.0.1:7101"}))
	require.NoError(t, d.SetCluster(sharding.NewIncarnation()))
	require.NoError(t, d.Close())
	for bind, want := range map[string]int{"127.0.0.1:7101": 0, "127.0.0.1:7102": command.ExitUsage} {
		var out bytes.Buffer
		args := []string{"config", "check", file, "--set", "data_dir=" + dir, "--set", "transport.bind=" + bind}
		assert.Equal(t, want, run(args, nil, &out, &out), &out)
	}
}
