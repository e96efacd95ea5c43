package secrets_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/cluster/secrets"
	"github.com/droverhq/drover/internal/config"
)

const (
	one   = "hunter2-token-one-0123456789"
	two   = "hunter2-token-two-0123456789"
	three = "hunter2-token-three-0123456789"
)

func raw(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }
func key(b byte) string { return base64.StdEncoding.EncodeToString(raw(b)) }

// node is a Store with what its followers have heard last.
type node struct {
	*secrets.Store
	t       *testing.T
	dir     string
	log     bytes.Buffer
	watcher *reload.Watcher
	tokens  config.Tokens
	keys    [][]byte
}

func newNode(t *testing.T) *node { return &node{t: t, dir: t.TempDir()} }

// write returns the file's path.
func (n *node) write(name, text string) string {
	path := filepath.Join(n.dir, name)
	require.NoError(n.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (n *node) config(set ...string) *config.Config {
	c, err := config.Load(config.Options{Set: append(set, "name=a")})
	require.NoError(n.t, err)
	return c
}

func (n *node) open(set ...string) error {
	log := slog.New(slog.NewTextHandler(&n.log, nil))
	n.Store, n.watcher = secrets.New(n.config(set...), log), reload.NewWatcher(log)
	if err := n.Open(n.watcher); err != nil {
		return err
	}
	n.FollowTokens(func(t config.Tokens) { n.tokens = t })
	return n.FollowKeys(func(keys [][]byte) error { n.keys = keys; return nil })
}

// change writes a file, and waits in synctest's time until a failure would be reported.
func (n *node) change(name, text string) {
	n.write(name, text)
	<-time.After(10*time.Second + time.Millisecond)
	synctest.Wait()
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	utf16 := "\xff\xfe" + strings.Join(strings.Split(one+"\r\n"+two+"\r\n", ""), "\x00") + "\x00"
	for _, text := range []string{
		one + "\n" + two, "\ufeff" + one + " \r\n\r\n\t" + two + "\u00a0\r\n", utf16,
		"# until May\n" + one + "\n#" + three + "\n" + two + "\n",
	} {
		n := newNode(t)
		require.NoError(t, n.open("http.tokens.read_file="+n.write("read", text)))
		assert.Equal(t, config.Tokens{Read: []config.Secret{one, two}}, n.tokens)
	}
}

func TestTokenPerTenant(t *testing.T) {
	var text []byte
	for i := range 10_000 {
		text = fmt.Appendf(text, "allow write prefix=tenant%d: for %032[1]d as tenant%[1]d\n", i)
	}
	n := newNode(t)
	require.NoError(t, n.open("http.tokens.client_file="+n.write("client", string(text))))
	assert.Len(t, n.tokens.Scopes, 10_000)
}

func TestInvalidFiles(t *testing.T) {
	var manyKeys string
	for i := range 65 {
		manyKeys += key(byte(i)) + "\n"
	}
	var manyTokens []byte
	for i := range 10_001 {
		manyTokens = fmt.Appendf(manyTokens, "%s%d\n", one, i)
	}
	const admin, keys = "http.tokens.admin_file", "gossip.keys_file"
	for _, tc := range []struct{ key, text, want string }{
		{admin, one + "\nhunter2\n", "line 2: want at least 16 characters"},
		{admin, one + " " + two, "line 1: want at least 16 characters"},
		{admin, one + "\x01\x01", "line 1: want at least 16 characters"},
		{admin, one + "\x00\x00", "is not text"},
		{admin, one + "\xe9", "is not text"},
		{admin, string(manyTokens), "more than 10000 tokens"},
		{admin, one + "\n" + three, "http.tokens.client: shares a token with http.tokens.admin_file"},
		{keys, " \n", "has no key"},
		{keys, key(1) + "\n\nhunter2!", "line 3: key 2 is not base64"},
		{keys, "AAAA", "key 1 is 3 bytes long"},
		{keys, key(1) + "\n" + key(1), "key 2 is there twice"},
		{keys, manyKeys, "more than 16 keys"},
	} {
		n := newNode(t)
		err := n.open("http.tokens.client="+three, tc.key+"="+n.write("file", tc.text))
		require.ErrorContains(t, err, tc.want)
		assert.ErrorContains(t, err, tc.key)
		assert.NotRegexp(t, "hunter2|"+key(1)[:8], err.Error())
	}
	for _, set := range [][]string{
		{admin + "=f", "http.tokens.admin=" + one}, {keys + "=f", "gossip.keys=" + key(1)},
	} {
		_, err := config.Load(config.Options{Set: append(set, "name=a")})
		assert.ErrorContains(t, err, "is set too")
	}
}

func TestFilesAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		require.NoError(t, n.open("http.tokens.admin_file="+n.write("admin", one),
			"http.tokens.read="+three, "gossip.keys_file="+n.write("keys", key(1))))
		go n.watcher.Run(t.Context())

		for name, whole := range map[string]string{"admin": one, "keys": key(1)} {
			for cut := range len(whole) {
				if cut == 0 && name == "admin" {
					continue // see TestDeletedTokenStopsWorking
				}
				n.change(name, whole[:cut])
				require.Equal(t, []config.Secret{one}, n.tokens.Admin, cut)
				require.Equal(t, [][]byte{raw(1)}, n.keys, cut)
				require.Len(t, n.watcher.Warnings(), 1)
			}
			n.change(name, whole)
			require.Empty(t, n.watcher.Warnings())
		}

		n.change("admin", one+"\n"+two)
		assert.Equal(t, config.Tokens{Admin: []config.Secret{one, two}, Read: []config.Secret{three}}, n.tokens)
		n.change("admin", one[:20]+"\n")
		assert.Equal(t, []config.Secret{config.Secret(one[:20])}, n.tokens.Admin, "a whole line is not truncated")

		for _, step := range [][]byte{{1, 2}, {2, 1}} {
			n.change("keys", key(step[0])+"\n"+key(step[1]))
			assert.Equal(t, [][]byte{raw(step[0]), raw(step[1])}, n.keys)
		}
		n.change("keys", key(2))
		assert.NotContains(t, n.log.String(), "skips a step")
		n.change("keys", key(0))
		assert.Contains(t, n.log.String(), "skips a step")
		assert.Equal(t, []string{"51643eac"}, n.KeyFingerprints(), "as sha256sum prints it")
		assert.NotRegexp(t, "hunter2|"+key(1)[:8], n.log.String())
	})
}

func TestReload(t *testing.T) {
	n := newNode(t)
	client := "http.tokens.client_file=" + n.write("client", three)
	require.NoError(t, n.open(client, "http.tokens.admin="+one, "gossip.keys="+key(1)))
	keys := "gossip.keys=" + key(1) + "," + key(2)
	require.NoError(t, n.Reload(n.config(client, "http.tokens.admin="+two, keys)))
	applied := func() {
		t.Helper()
		assert.Equal(t, config.Tokens{Admin: []config.Secret{two}, Client: []config.Secret{three}}, n.tokens)
		assert.Equal(t, [][]byte{raw(1), raw(2)}, n.keys)
	}
	applied()

	err := n.Reload(n.config(client, "http.tokens.admin="+three, "gossip.keys="+key(3)))
	require.ErrorContains(t, err, "shares a token")
	applied()
	require.NoError(t, n.Reload(n.config(client, "http.tokens.admin_file=other", "gossip.keys_file=other")))
	applied()
	require.NoError(t, n.Reload(n.config()))
	assert.True(t, n.tokens.Empty())
	assert.Equal(t, [][]byte{raw(1), raw(2)}, n.keys)
	assert.Equal(t, 4, strings.Count(n.log.String(), "needs a restart"))
}

func TestReloadAddsAndRevokesTheOnlyToken(t *testing.T) {
	n := newNode(t)
	require.NoError(t, n.open())
	require.NoError(t, n.Reload(n.config("http.tokens.admin="+one, "gossip.keys="+key(1))))
	assert.Empty(t, n.keys)
	assert.Equal(t, []config.Secret{one}, n.tokens.Admin)
	require.NoError(t, n.Reload(n.config()))
	assert.True(t, n.tokens.Empty())
}
