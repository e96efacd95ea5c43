//go:build unix

package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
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

// Each configuration has one secret, in the file FILE or else in itself.
func TestConfigCheckWarnsOfEveryWorldReadableSecret(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	const service = "[[type]]\nname = 'a'\nentity = 'http'\nurl = 'http://127.0.0.1:9/"
	for _, text := range []string{
		"http.tokens.admin = '" + secret + "'",
		"http.tokens.client_file = 'FILE'",
		"gossip.keys = ['" + secret + "']",
		"telemetry.headers = 'authorization=x'",
		"postgres.url = 'postgres://app:x@127.0.0.1:9/app'",
		"postgres.url = 'postgres://app@127.0.0.1:9/app?password=x'",
		"postgres.url = 'postgres://app@127.0.0.1:9/app?passfile=FILE'",
		"postgres.url = 'postgres://app@127.0.0.1:9/app?sslkey=FILE'",
		service + "?code=x'",
		service + "'\nservice.secret_file = 'FILE'",
	} {
		dir := t.TempDir()
		file, toml := filepath.Join(dir, "secret"), filepath.Join(dir, "node.toml")
		require.NoError(t, os.WriteFile(file, []byte(secret+"\n"), 0o600))
		require.NoError(t, os.WriteFile(toml, []byte(strings.ReplaceAll(text, "FILE", file)), 0o600))
		require.NoError(t, os.Chmod(toml, 0o644))
		if !strings.Contains(text, "FILE") {
			file = toml
		}
		for mode, want := range map[os.FileMode]int{0o640: 0, 0o644: 1} {
			require.NoError(t, os.Chmod(file, mode))
			var out bytes.Buffer
			run([]string{"config", "check", toml, "--set", "data_dir=" + filepath.Join(dir, "data")}, nil, &out, &out)
			assert.Equal(t, want, strings.Count(out.String(), "world-readable"), "%s\n%s", text, &out)
			assert.NotContains(t, out.String(), secret)
		}
	}
}
