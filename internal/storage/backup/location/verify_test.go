//go:build unix

package location

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A backup that was damaged on its way to the disk is deleted, so that no restore chooses it.
func TestVerify(t *testing.T) {
	whole, err := os.ReadFile(filepath.Join("..", "testdata", "e9a7720.backup"))
	require.NoError(t, err)
	l, err := New(t.TempDir(), "")
	require.NoError(t, err)
	require.NoError(t, l.Write(t.Context(), "whole", filling(whole, nil)))
	require.NoError(t, l.Write(t.Context(), "short", filling(whole[:len(whole)-1], nil)))
	whole[len(whole)/2] ^= 1
	require.NoError(t, l.Write(t.Context(), "flipped", filling(whole, nil)))

	_, err = l.Verify(t.Context(), "whole", nil)
	require.NoError(t, err)
	assert.FileExists(t, l.Path("whole"))
	for _, name := range []string{"short", "flipped"} {
		_, err = l.Verify(t.Context(), name, nil)
		require.ErrorContains(t, err, "not stored intact")
		assert.NoFileExists(t, l.Path(name))
	}
}
