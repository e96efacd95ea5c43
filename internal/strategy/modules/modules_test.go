package modules

import (
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"

	"github.com/droverhq/drover/internal/base/digest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStore(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "modules")
	s, err := Open(dir, SetOf([]byte("builtin")))
	require.NoError(t, err)
	d, err := s.Put([]byte("one"))
	require.NoError(t, err)
	assert.Equal(t, digest.Of([]byte("one")), d)
	_, err = s.Put([]byte("one"))
	require.NoError(t, err)
	got, err := s.Get(d)
	require.NoError(t, err)
	assert.Equal(t, "one", string(got))
	got, err = s.Get(sha256.Sum256([]byte("builtin")))
	require.NoError(t, err)
	assert.Equal(t, "builtin", string(got))
	_, err = s.Get(digest.Digest{1})
	require.ErrorIs(t, err, ErrNotHere)
	_, err = s.Put(make([]byte, MaxSize+1))
	require.ErrorContains(t, err, "at most")
}

// A torn or rotten copy is never handed out, and a good one can be stored in its place.
func TestDamagedModuleIsNotThere(t *testing.T) {
	s, err := Open(t.TempDir(), nil)
	require.NoError(t, err)
	d, err := s.Put([]byte("one"))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(s.path(d), []byte("on"), 0o600))
	_, err = s.Get(d)
	require.ErrorIs(t, err, ErrNotHere)
	require.ErrorContains(t, err, "damaged")
	_, err = s.Put([]byte("one"))
	require.NoError(t, err)
	assert.True(t, s.Has(d))
}

// A module that a build embeds, and the next one no longer: what the log names must outlive the change.
func TestBuiltinIsKept(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, SetOf([]byte("builtin")))
	require.NoError(t, err)
	d, err := s.Put([]byte("builtin"))
	require.NoError(t, err)
	next, err := Open(dir, SetOf([]byte("another")))
	require.NoError(t, err)
	got, err := next.Get(d)
	require.NoError(t, err)
	assert.Equal(t, "builtin", string(got))
}
