package config

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// refusedAt checks that a load has one error, at a line and key of the file, and returns its message.
func refusedAt(t *testing.T, o Options, line int, key string) string {
	t.Helper()
	o.Hostname = host
	_, err := Load(o)
	list, _ := errors.AsType[Errors](err)
	if !assert.Len(t, list, 1, "%v", o.Set) {
		return ""
	}
	assert.Equal(t, key, list[0].Key)
	assert.Equal(t, line, list[0].Line, key)
	return list[0].Message
}

func accepted(t *testing.T, file string, set ...string) {
	t.Helper()
	_, err := Load(Options{Data: []byte(file), Set: set, Hostname: host})
	assert.NoError(t, err, set)
}

func TestGossipBeyondLoopbackNeedsAKeyDespiteTLS(t *testing.T) {
	const tls = "tls = {ca = 'ca', cert = 'cert', key = 'key'}\n"
	for key, value := range map[string]string{"gossip.bind": "0.0.0.0:7946", "gossip.advertise": "192.0.2.1"} {
		file := tls + key + " = '" + value + "'"
		assert.Contains(t, refusedAt(t, Options{Data: []byte(file)}, 2, key), "gossip.keys")
		accepted(t, file, "gossip.keys=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA")
		accepted(t, file, "gossip.keys_file=keys")
		accepted(t, file, "transport.insecure_bind=true")
	}
	accepted(t, tls, "transport.bind=0.0.0.0:7947")
}

func TestTokensBeyondLoopbackNeedHTTPS(t *testing.T) {
	for _, token := range []string{"admin = '0123456789abcdef'", "client_file = 'tokens'"} {
		file := "[http]\naddress = '0.0.0.0:8080'\ntokens." + token
		for _, set := range [][]string{nil, {"http.insecure_bind=true"}} {
			message := refusedAt(t, Options{Data: []byte(file), Set: set}, 2, "http.address")
			assert.Contains(t, message, "http.allow_unencrypted = true")
		}
		accepted(t, file, "http.tls.cert=cert", "http.tls.key=key")
		accepted(t, file, "http.allow_unencrypted=true")
		accepted(t, file, "http.address=127.0.0.1:8080", "http.advertise=proxy.example:443")
	}
	file := "http = {address = '0.0.0.0:8080', allow_unencrypted = true}"
	assert.Contains(t, refusedAt(t, Options{Data: []byte(file)}, 1, "http.address"), "no token")
}

func TestProxyBesideOtherNodesSaysHowItsServerForgets(t *testing.T) {
	const file = `[[type]]
		name = "doc"
		entity = "proxy"
		url = "http://127.0.0.1:1234"
		proxy.listen = "127.0.0.1:8000"
		proxy.key = "host"`
	const release = "type.doc.proxy.release=/release"
	accepted(t, file)
	for _, cluster := range []string{"gossip.join=127.0.0.1:8946", "raft.bootstrap_expect=3"} {
		for _, set := range [][]string{{cluster}, {cluster, release}} {
			message := refusedAt(t, Options{Data: []byte(file), Set: set}, 1, "type.doc.proxy.forget")
			assert.Contains(t, message, "proxy.server_forgets = true")
		}
		accepted(t, file, cluster, release, "type.doc.proxy.forget=/forget")
		accepted(t, file, cluster, "type.doc.proxy.server_forgets=true")
		accepted(t, file, cluster, "type.doc.role=other")
	}
}

// fileElsewhere writes a node.toml outside of a new working directory.
func fileElsewhere(t *testing.T, text string) (dir, file string) {
	dir = t.TempDir()
	file = filepath.Join(dir, "node.toml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	t.Chdir(t.TempDir())
	return dir, file
}

func TestRelativePathsFollowTheFile(t *testing.T) {
	dir, file := fileElsewhere(t, `tls = {ca = "ca.pem", cert = "cert.pem", key = "key.pem"}
		backup.to = "s3://bucket/a"
		[[type]]
		name = "c"
		entity = "counter"
		persistence = "embedded"
		strategy = "../s.wasm"
		backup.to = "backups"`)
	given := DefaultType()
	given.Name, given.Entity, given.Strategy = "given", "counter", "given.wasm"
	c, err := Load(Options{File: file, Hostname: host, Types: []Type{given},
		Env: []string{"DROVER_TLS_CERT=cert.pem"}, Set: []string{"tls.key=key.pem"}})
	require.NoError(t, err)
	assert.Equal(t, filepath.Join(dir, "data"), c.DataDir, "the default follows it too")
	assert.Equal(t, TLS{CA: filepath.Join(dir, "ca.pem"), Cert: "cert.pem", Key: "key.pem"}, c.TLS)
	assert.Equal(t, "s3://bucket/a", c.Backup.To)
	assert.Equal(t, filepath.Join(dir, "backups"), c.Types[0].Backup.To)
	assert.Equal(t, filepath.Join(dir, "..", "s.wasm"), c.Types[0].Strategy)
	assert.Equal(t, "given.wasm", c.Types[1].Strategy)

	c, err = Load(Options{File: os.DevNull, Hostname: host})
	require.NoError(t, err)
	assert.Equal(t, "data", c.DataDir, "a device or a pipe is in no directory of the user's")
}

// Earlier releases resolved paths against the working directory, and what they left there must not be abandoned.
func TestPathInTheWorkingDirectoryIsRefused(t *testing.T) {
	dir, file := fileElsewhere(t, "data_dir = 'state'\nlog.audit_file = 'audit'")
	o := Options{File: file, Hostname: host, Files: true}
	require.NoError(t, os.Mkdir("state", 0o700))
	_, err := Load(o)
	require.NoError(t, err, "no node has used it")

	require.NoError(t, os.WriteFile("state/node.json", nil, 0o600))
	old, err := filepath.Abs("state")
	require.NoError(t, err)
	assert.Contains(t, refusedAt(t, o, 1, "data_dir"), old)

	require.NoError(t, os.Symlink(old, filepath.Join(dir, "state")))
	require.NoError(t, os.WriteFile("audit", nil, 0o600))
	refusedAt(t, o, 2, "log.audit_file")
}

// A deployment often names its release by a link. Each name of the file must lead to the same data_dir.
func TestParentOfALinkedDirectory(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	release, current := filepath.Join(root, "releases", "1"), filepath.Join(root, "current")
	require.NoError(t, os.MkdirAll(release, 0o700))
	require.NoError(t, os.Symlink(release, current))
	text := "data_dir = '../state'\nlog.audit_file = 'audit'"
	require.NoError(t, os.WriteFile(filepath.Join(release, "node.toml"), []byte(text), 0o600))
	load := func(from, file string) *Config {
		t.Chdir(from)
		c, err := Load(Options{File: file, Hostname: host})
		require.NoError(t, err)
		return c
	}
	want := filepath.Join(root, "releases", "state")
	for _, file := range []string{"releases/1/node.toml", "current/node.toml", "current/../1/node.toml"} {
		assert.Equal(t, want, load(root, file).DataDir, file)
	}
	require.NoError(t, os.Mkdir(filepath.Join(root, "releases", "2"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(root, "releases", "2", "node.toml"), []byte(text), 0o600))
	assert.Equal(t, want, load(current, "../2/node.toml").DataDir)
	assert.Equal(t, filepath.Join(current, "audit"), load(root, "current/node.toml").Log.AuditFile,
		"other links stay, because their targets may change")
}
