package dev

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSourcesFollowLinksOnce(t *testing.T) {
	home, shared := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(home, "build"), 0o700))
	for _, path := range []string{home + "/a.py", home + "/node.toml", home + "/build/b.py", shared + "/c.py"} {
		require.NoError(t, os.WriteFile(path, nil, 0o600))
	}
	require.NoError(t, os.Symlink(shared, filepath.Join(home, "lib")))
	require.NoError(t, os.Symlink(home, filepath.Join(shared, "cycle")))

	paths, _, err := sources(home, filepath.Join(home, "node.toml"))
	require.NoError(t, err)
	assert.Equal(t, []string{filepath.Join(home, "a.py"), filepath.Join(home, "lib", "c.py")}, paths)
}
