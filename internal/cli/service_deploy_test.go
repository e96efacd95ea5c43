package cli

import (
	"bytes"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
)

func TestServiceDeployCommands(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "services", "deploying.md"))
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("cart.wasm", []byte("\x00asm1234"), 0o600))
	require.NoError(t, os.WriteFile("cart.wasm.sig", make([]byte, 64), 0o600))
	require.NoError(t, os.WriteFile("cart.ts", []byte("export {}"), 0o600))
	n, cfg := &httpapitest.Node{}, config.Default().HTTP
	cfg.AdminToken, cfg.ReadToken = "admin-token-0123456789", "read-token-0123456789"
	server := httptest.NewServer(httpapi.New(cfg, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	drover := func(token config.Secret, line string, code int) string {
		var out bytes.Buffer
		args := append(strings.Fields("service "+line), "--address", server.URL, "--token", string(token))
		assert.Equal(t, code, run(args, strings.NewReader(""), &out, &out), "%s\n%s", line, &out)
		assert.NotContains(t, out.String(), "\x1b")
		return out.String()
	}

	for _, tc := range []struct{ line, call string }{
		{"swap counter http://127.0.0.1:9001/ --one-way", "swap counter url=http://127.0.0.1:9001/ .* one-way=true"},
		{"swap counter --from-config", "swap counter url= digest=00 source= bytes=0"},
		{"swap counter sha256:" + strings.Repeat("ab", 32), "swap counter url= digest=ab"},
		{"shadow counter cart.wasm", "shadow counter .* source=cart.wasm bytes=8 signatures=1"},
		{"shadow counter --off", "end-shadow counter"},
		{"promote counter --one-way", "promote counter .* one-way=true"},
		{"rollback counter --force", "rollback counter .* one-way=false force=true"},
	} {
		before := len(n.Calls())
		drover(cfg.ReadToken, tc.line, 1)
		assert.Contains(t, drover(cfg.AdminToken, tc.line, 0), "warning: node b: no reply")
		assert.Regexp(t, "^service "+tc.call, strings.Join(n.Calls()[before:], "|"))
	}
	for _, line := range []string{
		"swap counter", "swap counter cart.wasm --from-config", "swap counter sha256:1",
		"shadow counter cart.wasm --off",
	} {
		drover(cfg.AdminToken, line, 2)
	}
	assert.Contains(t, drover(cfg.AdminToken, "swap counter cart.ts", 1), "neither a WebAssembly module")
	assert.Contains(t, drover(cfg.ReadToken, "list", 0), "node.toml of node a names other code")
	assert.Regexp(t, `\nadd +2.00 +120 +3 +2 +1 +0 +≤2.5ms +>5s\n.*get.* 6 +- +-\nnode b is not included`,
		drover(cfg.ReadToken, "stats counter", 0))

	assert.NotContains(t, drover(cfg.ReadToken, "shadow counter", 0), "ada")
	for line := range strings.Lines(drover(cfg.AdminToken, "shadow counter", 0)) {
		if !strings.HasPrefix(line, "node b") {
			assert.Contains(t, string(page), strings.Replace(line, "counter", "cart", 1))
		}
	}
}

// A backup shows the versions of its states, even one that v0.7.0 has written.
func TestRestoreRefusesOlderCode(t *testing.T) {
	n := &httpapitest.Node{}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	restore := func(code int, flags ...string) string {
		var out bytes.Buffer
		args := []string{"cluster", "restore", "testdata/upgraded-3e348fd8.backup", "--address", server.URL}
		assert.Equal(t, code, run(append(args, flags...), strings.NewReader(""), &out, &out), &out)
		return out.String()
	}
	assert.Regexp(t, "(?s)too old for 1 state.*needs code of state version 3", restore(0, "--check"))
	assert.Contains(t, restore(1), "too old for 1 state")
	assert.Empty(t, n.Calls())
	restore(0, "--allow-unreadable")
}
