package modules

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
)

// aged returns a store of modules that were last used so long ago, the oldest first. Module i is the byte i.
func aged(t *testing.T, count int, age time.Duration) (s *Store, all []digest.Digest) {
	s, err := Open(t.TempDir(), nil)
	require.NoError(t, err)
	for i := range count {
		wasm := []byte{byte(i)}
		d, at := digest.Of(wasm), time.Now().Add(time.Duration(i)*time.Second-age)
		for path, data := range map[string][]byte{s.path(d): wasm, s.signaturePath(d): new(trust.Signature)[:]} {
			require.NoError(t, os.WriteFile(path, data, 0o600))
			require.NoError(t, os.Chtimes(path, at, at))
		}
		all = append(all, d)
	}
	return s, all
}

func prune(t *testing.T, s *Store, inUse ...digest.Digest) []digest.Digest {
	deleted, err := s.Prune(inUse)
	require.NoError(t, err)
	return deleted
}

func TestPruneKeepsUsedAndLatestModules(t *testing.T) {
	s, all := aged(t, keepUnused+3, time.Hour)
	foreign := filepath.Join(s.dir, all[1].Hex()+".wasm.bak")
	require.NoError(t, os.WriteFile(foreign, nil, 0o600))
	require.NoError(t, os.Remove(s.path(all[2]))) // only its signature has arrived

	assert.ElementsMatch(t, all[1:3], prune(t, s, all[0]))
	for i, d := range all {
		kept := i == 0 || i > 2
		assert.Equal(t, kept, s.Has(d), i)
		assert.Equal(t, kept, len(s.Signatures(d)) > 0, i)
	}
	assert.FileExists(t, foreign)
	assert.Equal(t, all[3:4], prune(t, s), "a module that was in use until now is the latest")
}

func TestPruneSparesModulesOfSwapsInProgress(t *testing.T) {
	s, _ := aged(t, keepUnused+3, gracePeriod/2)
	assert.Empty(t, prune(t, s))

	s, all := aged(t, keepUnused+2, time.Hour)
	_, err := s.Put([]byte{0})
	require.NoError(t, err)
	s.Touch(all[1])
	assert.ElementsMatch(t, all[2:4], prune(t, s))
}

func TestPruneSparesReleasedBuiltins(t *testing.T) {
	s, all := aged(t, keepUnused+1, time.Hour)
	hash, err := digest.Parse("sha256:d7620e4faa3f46c338cd5fc6b17a6ac1e7bb695d8af1c5aff636f6b975d9bd88") // of v0.2.0
	require.NoError(t, err)
	longAgo := time.Now().Add(-24 * time.Hour)
	require.NoError(t, os.WriteFile(s.path(hash), nil, 0o600))
	require.NoError(t, os.Chtimes(s.path(hash), longAgo, longAgo))
	assert.Equal(t, all[:1], prune(t, s))
	assert.FileExists(t, s.path(hash))
}
