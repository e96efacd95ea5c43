package cli

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

func newKeyFile(t *testing.T) (path string, key *age.HybridIdentity) {
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	path = filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(path, []byte("\uFEFF# a comment\r\n"+key.String()+"\r\n"), 0o600))
	return path, key
}

// A manual backup is encrypted to the cluster's key unless it names another, and only that key reads it.
func TestEncryptedBackups(t *testing.T) {
	ownFile, own := newKeyFile(t)
	otherFile, other := newKeyFile(t)
	node := &httpapitest.Node{Archive: archive(t)}
	s := httpapi.New(config.Default().HTTP, node, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.Backups, func(context.Context, spec.BackupsRequest) (spec.BackupsView, error) {
		return spec.BackupsView{Recipients: []string{own.Recipient().String()}}, nil
	})
	server := httptest.NewServer(s)
	defer server.Close()
	expect := func(code int, says, in string, args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		args = append([]string{"cluster"}, append(args, "--address", server.URL)...)
		assert.Equal(t, code, run(args, strings.NewReader(in), &out, &errs), errs.String())
		assert.Contains(t, out.String()+errs.String(), says)
		assert.NotContains(t, errs.String(), own.String())
		return out.String()
	}
	dir := t.TempDir()
	expect(0, "to 1 key", "", "backup", dir)
	expect(1, "--identity", "", "restore", dir)
	expect(1, "another key", "", "restore", dir, "--identity", otherFile)
	expect(0, "cluster release", "", "restore", dir, "--identity", ownFile, "--hold")

	stream := expect(0, "to 1 key", "", "backup", "-", "--recipient", other.Recipient().String())
	expect(1, "another key", stream, "restore", "-", "--identity", ownFile)
	expect(1, "cut off", stream[:len(stream)-1], "restore", "-", "--check", "--identity", otherFile)
	expect(0, "is restored", stream, "restore", "-", "--identity", otherFile)

	expect(2, "not a public key", "", "backup", dir, "--recipient", own.String())
	expect(2, "takes a file", "", "restore", dir, "--identity", own.String())
}

func TestPastedIdentities(t *testing.T) {
	path, key := newKeyFile(t)
	require.NoError(t, os.WriteFile(path, []byte("  # a comment\n \n\t"+key.String()+" \u00a0\n"+key.String()), 0o600))
	keys, err := readIdentities(path)
	require.NoError(t, err)
	assert.Len(t, keys, 2)
}

// A proxy may forward only the route of the backup itself.
func TestBackupWhenRecipientsCannotBeRead(t *testing.T) {
	file := archive(t)
	current := httpapi.New(config.Default().HTTP, &httpapitest.Node{Archive: file}, "v1", slog.New(slog.DiscardHandler))
	backUp := func(node http.Handler) (code int, out, errs string) {
		proxy := http.NewServeMux()
		proxy.Handle("POST /cluster/backup", node)
		server := httptest.NewServer(proxy)
		defer server.Close()
		var stdout, stderr strings.Builder
		code = run([]string{"cluster", "backup", "-", "--address", server.URL}, strings.NewReader(""), &stdout, &stderr)
		return code, stdout.String(), stderr.String()
	}
	code, out, errs := backUp(current)
	assert.Equal(t, 1, code)
	assert.Empty(t, out, "the cluster may require encryption")
	assert.Contains(t, errs, "--recipient")

	code, out, errs = backUp(http.HandlerFunc(func(to http.ResponseWriter, _ *http.Request) {
		w, err := backup.NewWriter(to, backup.Head{ID: sharding.Incarnation{1}, Cluster: sharding.Incarnation{2}})
		assert.NoError(t, err)
		assert.NoError(t, w.End())
	}))
	assert.Equal(t, 1, code)
	assert.Empty(t, out, "the proxy has dropped the header")
	assert.Contains(t, errs, "--recipient")
}

// Behind a load balancer, the request for the recipients can fail, or reach a node that does not have them yet.
func TestBackupIsNotLeftUnencryptedByAccident(t *testing.T) {
	for name, c := range map[string]struct {
		header string
		status int
		body   string
	}{
		"the other node has none":      {"required", 200, `{}`},
		"the other node has no route":  {"supported", 404, `{"type":"urn:drover:problem:not-found","title":"x"}`},
		"no header, and no leader":     {"", 503, `{"type":"urn:drover:problem:unavailable","title":"x"}`},
		"no header, and a bad gateway": {"", 502, ""},
	} {
		t.Run(name, func(t *testing.T) {
			file := archive(t)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					w.Header().Set(spec.RecipientsHeader, c.header)
					_, _ = w.Write(file)
					return
				}
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(c.status)
				_, _ = w.Write([]byte(c.body))
			}))
			defer server.Close()
			var out, errs strings.Builder
			args := []string{"cluster", "backup", "-", "--address", server.URL}
			assert.Equal(t, 1, run(args, strings.NewReader(""), &out, &errs))
			assert.Zero(t, out.Len())
			assert.Contains(t, errs.String(), "--recipient")
		})
	}
}
