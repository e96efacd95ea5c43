package modules

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/trust"
)

// The signatures of a module are in a file that has the module's digest in hexadecimal as its name, as in the first
// release: what a node has kept must be found after an upgrade.
func TestSignaturesKeepTheirPlace(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, nil)
	require.NoError(t, err)
	d, one := digest.Of([]byte("module")), trust.Signature{1}
	require.NoError(t, os.WriteFile(filepath.Join(dir, hex.EncodeToString(d[:])+".sig"), one[:], 0o600))
	assert.Equal(t, []trust.Signature{one}, s.Signatures(d))
	require.NoError(t, s.PutSignatures(d, []trust.Signature{{2}}))
	assert.Equal(t, []trust.Signature{one, {2}}, s.Signatures(d))
}
