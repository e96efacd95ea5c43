package dev

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cli/strategy"
)

// A node gets the commands' cache only while it can start with it, and never loses its own.
func TestShareCache(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	fresh, used := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(used, "cache"), 0o700))
	shareCache(t.Context(), used)
	assert.DirExists(t, filepath.Join(used, "cache"))

	shareCache(t.Context(), fresh)
	target, err := os.Readlink(filepath.Join(fresh, "cache"))
	require.NoError(t, err)
	assert.Equal(t, strategy.CacheDir(), target)

	require.NoError(t, os.Chmod(target, 0o777))
	shareCache(t.Context(), fresh)
	assert.NoFileExists(t, filepath.Join(fresh, "cache"))
}
