//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
)

func TestExposedSecretsWarn(t *testing.T) {
	var c config.Config
	c.TLS.CA, c.TLS.Key = filepath.Join(t.TempDir(), "ca"), filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(c.TLS.Key, nil, 0o600))
	require.Empty(t, checkExposure(&c))
	require.NoError(t, os.Chmod(c.TLS.Key, 0o644))
	require.NoError(t, os.WriteFile(c.TLS.CA, []byte("-----BEGIN EC PRIVATE KEY-----"), 0o600))
	warnings := checkExposure(&c)
	require.Len(t, warnings, 2)
	require.Contains(t, warnings[0], "private key")
	require.Contains(t, warnings[1], "world-readable")
}
