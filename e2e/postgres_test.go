//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// inPostgres adds a node that keeps state in a database.
func (c *cluster) inPostgres(name, url string) *node {
	n := c.add(name, "postgres.url="+url)
	n.config = keepingConfig(c.t, "postgres")
	return n
}

// A cluster and its database belong together.
func TestDatabaseBinding(t *testing.T) {
	beside(t)
	server := pgtest.Start(t)
	c := newCluster(t, quick...)
	a := c.inPostgres("a", server.URL)
	a.start()
	a.awaitReady()
	_, err := a.addTo("ada", 5)
	require.NoError(t, err)

	b := c.inPostgres("b", server.NewDatabase(t).URL)
	b.start()
	require.NotZero(t, b.awaitEnd())
	require.Contains(t, b.log(), "postgres.url leads to the one with ID")

	lost := a.awaitClusterID()
	a.kill()
	heir := newCluster(t, quick...).inPostgres("a", server.URL)
	heir.start()
	require.NotZero(t, heir.awaitEnd())
	require.Contains(t, heir.log(), lost)
	require.Contains(t, heir.log(), "drover cluster adopt")

	config := filepath.Join(t.TempDir(), "node.toml")
	const named = "[[type]]\nname = 'camera'\nentity = 'worker'\nworker.named = true\n"
	require.NoError(t, os.WriteFile(config, []byte(readWhole(t, heir.config)+named), 0o600))
	adopt := func(flags ...string) (string, error) {
		args := append([]string{"cluster", "adopt", config, "--set", "postgres.url=" + server.URL}, flags...)
		out, err := exec.CommandContext(t.Context(), drover, args...).CombinedOutput()
		return string(out), err
	}
	said, err := adopt()
	require.Error(t, err)
	require.Contains(t, said, "nothing was changed")
	require.Contains(t, said, "the names of camera are not in the database")
	require.Regexp(t, `counter +\d.* ok\n`, said)
	said, err = adopt("--confirm", "--json")
	require.NoError(t, err, said)
	require.Regexp(t, `(?s)"shards": ?1,\s*"formerCluster": ?"`+lost+`".*"status": ?"ok"`, said)
	heir.start()
	heir.awaitReady()
	require.EqualValues(t, 5, heir.valueOf("ada"))
}
