package node

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// dropSettings makes a data_dir look as if a release without settings.json had run it last.
func dropSettings(t *testing.T, dir string) {
	require.NoError(t, os.Remove(filepath.Join(dir, "settings.json")))
	file := filepath.Join(dir, "node.json")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	text = regexp.MustCompile(`,\s*"(recorded|sum)": [^,\n]*`).ReplaceAll(text, nil)
	require.NoError(t, os.WriteFile(file, text, 0o600))
}

func TestCopyFromAnEarlierReleaseIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start(f.config("a"))
		f.start(f.config("b"))
		original := f.config("c")
		c := f.start(original)
		f.settled()
		restart := func(cfg Config) {
			c = f.start(&cfg)
			f.settled()
		}
		require.NoError(t, f.stop(c))

		dropSettings(t, original.DataDir)
		restart(*original) // upgraded, at other addresses
		require.NoError(t, f.stop(c))

		dropSettings(t, original.DataDir)
		renamed := *original
		renamed.Cluster, renamed.Gossip.Bind = "renamed", c.addr.Gossip
		restart(renamed) // upgraded and renamed, in place
		require.NoError(t, f.stop(c))

		dropSettings(t, original.DataDir)
		drill := *original
		drill.Cluster = "drill"
		copied, err := f.tryStart(&drill)
		if err == nil {
			f.awaitEnd(copied)
			err = f.stop(copied)
		}
		require.ErrorAs(t, err, new(*datadir.CopyError))
		require.True(t, IsConfig(err))
		_, err = f.tryStart(&drill)
		require.ErrorAs(t, err, new(*datadir.CopyError), "the next start needs no peer")

		require.NoError(t, os.Remove(filepath.Join(original.DataDir, "settings.json")))
		restart(drill) // as the hint says for the original node
	})
}
