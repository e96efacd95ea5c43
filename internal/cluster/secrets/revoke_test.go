package secrets_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
)

// withTokenFiles runs a test on a node whose admin tokens are one and two, and whose client token is three.
func withTokenFiles(t *testing.T, name string, test func(*testing.T, *node)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			require.NoError(t, n.open("http.tokens.admin_file="+n.write("admin", one+" as ada\n"+two+"\n"),
				"http.tokens.client_file="+n.write("client", "allow read for "+three+" as job\n")))
			go n.watcher.Run(t.Context())
			test(t, n)
		})
	})
}

// A token that is no longer in its file stops working, whatever else is wrong with that file or another.
func TestDeletedTokenStopsWorking(t *testing.T) {
	withTokenFiles(t, "the last of its file", func(t *testing.T, n *node) {
		n.change("client", "# nobody\n")
		assert.Empty(t, n.tokens.Client)
		assert.Empty(t, n.tokens.Scopes)
		assert.Equal(t, map[config.Secret]string{one: "ada"}, n.tokens.Names)
		assert.Empty(t, n.watcher.Warnings())
	})
	withTokenFiles(t, "beside an invalid file", func(t *testing.T, n *node) {
		n.write("client", "allow reed for "+three+" as job\n")
		n.change("admin", two+"\n")
		assert.Equal(t, []config.Secret{two}, n.tokens.Admin)
		assert.Equal(t, []config.Secret{three}, n.tokens.Client)
		require.NotNil(t, n.tokens.Scopes[three], "it would have all access")
		assert.Len(t, n.watcher.Warnings(), 1)
	})
	withTokenFiles(t, "in an invalid file", func(t *testing.T, n *node) {
		n.change("admin", "# "+one+"\n"+two+"# keep\n"+two+"-new\n")
		assert.Equal(t, []config.Secret{two}, n.tokens.Admin, "an invalid file adds none")
		assert.Len(t, n.watcher.Warnings(), 1)
	})
	withTokenFiles(t, "with its file", func(t *testing.T, n *node) {
		require.NoError(t, os.Remove(filepath.Join(n.dir, "admin")))
		n.change("unrelated", "")
		assert.Empty(t, n.tokens.Admin)
		assert.Len(t, n.watcher.Warnings(), 1, "the node could not restart")
		n.change("admin", one+" as ada\n"+two+"\n")
		assert.Equal(t, []config.Secret{one, two}, n.tokens.Admin)
		assert.Empty(t, n.watcher.Warnings())
	})
	withTokenFiles(t, "with the key of its file", func(t *testing.T, n *node) {
		require.NoError(t, n.Reload(n.config("http.tokens.client_file=elsewhere")))
		n.change("admin", one+"\n")
		assert.Empty(t, n.tokens.Admin)
		assert.Equal(t, []config.Secret{three}, n.tokens.Client, "a new path needs a restart")
	})
}

func TestTokensCanSwapRoles(t *testing.T) {
	withTokenFiles(t, "at once", func(t *testing.T, n *node) {
		n.write("admin", three+"\n")
		n.change("client", one+"\n")
		assert.Equal(t, config.Tokens{Admin: []config.Secret{three}, Client: []config.Secret{one}}, n.tokens)
		assert.Empty(t, n.watcher.Warnings())
	})
}

func TestNodeStartsAfterItsLastTokenWasDeleted(t *testing.T) {
	n := newNode(t)
	require.NoError(t, n.open("http.tokens.admin_file="+n.write("admin", "")))
	assert.True(t, n.tokens.Empty())
}
