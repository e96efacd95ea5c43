//go:build linux

package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// A primary fails over to its synchronous replica under load, -e2e.rounds times: half of them with both servers in
// the URL, and half behind PgBouncer. It crashes and turns read-only in turn. Nothing is lost or applied twice.
func TestLongDatabaseFailovers(t *testing.T) {
	t.Run("direct", func(t *testing.T) {
		pair := pgtest.StartPair(t)
		failOver(t, pair, pair.URL, *rounds/2, func(*pgtest.Server) {})
	})
	t.Run("PgBouncer", func(t *testing.T) {
		pair := pgtest.StartPair(t)
		bouncer := pgtest.StartBouncer(t, pair.Primary)
		failOver(t, pair, bouncer.URL, *rounds-*rounds/2, bouncer.Point)
	})
}

func failOver(t *testing.T, pair *pgtest.Pair, url string, times int, promoted func(*pgtest.Server)) {
	c := newCluster(t, quick...)
	for _, name := range []string{"a", "b", "c"} {
		c.inPostgres(name, url).start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	l := startKeptLoad(t, c.nodes...)
	l.awaitWrites()
	for round := range times {
		l.note(round)
		l.progress(some())
		if round%2 == 0 {
			pair.Primary.Crash()
		} else {
			pair.Primary.Demote()
		}
		pair.Promote()
		promoted(pair.Primary)
		pair.Rebuild()
		l.awaitWrites()
	}
	l.end()
	for _, n := range c.nodes {
		require.True(t, n.running())
		require.NotContains(t, n.log(), "has lost")
	}
}

// A cluster that keeps state in PostgreSQL is upgraded node by node under load, and one node goes back and forth.
// Once the new version is active, a node with another database is refused.
func TestLongUpgradeInPostgres(t *testing.T) {
	older, config := filepath.Join(t.TempDir(), "older"), keepingConfig(t, "postgres")
	if *released == "" {
		older = olderRelease(t)
	} else {
		source := checkOut(t, *released)
		build := exec.CommandContext(t.Context(), "go", "build", "-o", older, "./cmd/drover")
		build.Dir, build.Stdout, build.Stderr = source, os.Stderr, os.Stderr
		require.NoError(t, build.Run())
		config = keepingConfigFrom(t, filepath.Join(source, "node.toml"), "postgres")
	}
	server := pgtest.Start(t)
	c := newCluster(t, slices.Concat(quick, []string{"raft.activate_after=0s"})...)
	for _, name := range []string{"a", "b", "c"} {
		n := c.inPostgres(name, server.URL)
		n.binary, n.config = older, config
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	a := c.nodes[0]
	eventually(t, "all vote", func() error { return voters(a, 3) })
	l := startKeptLoad(t, c.nodes...)
	l.awaitWrites()
	a.install(drover)
	l.awaitWrites()
	a.install(older)
	for _, n := range c.nodes {
		l.awaitWrites()
		n.install(drover)
	}
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	a.install(drover) // the others name their database only with their next periodic registration
	l.awaitWrites()

	d := c.inPostgres("d", server.NewDatabase(t).URL)
	d.config = config
	d.start()
	require.NotZero(t, d.awaitEnd())
	require.Contains(t, d.log(), "postgres.url leads to the one with ID")
	l.end()
}
