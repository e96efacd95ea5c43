//go:build unix

package node

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// A new cluster on adopted tables must have the number of shards that the rows were written with.
func TestOtherShardsAfterAdoption(t *testing.T) {
	t.Parallel()
	database := pgtest.Start(t)
	start := func(f *fleet, shards int) (*member, error) {
		c := f.keeping("a")
		c.Types[0].Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(database.URL)
		c.Types[0].Shards = shards
		return f.tryStart(c)
	}
	f := newFleet(t)
	old, err := start(f, 4)
	require.NoError(t, err)
	require.Equal(t, 1, old.adds(t))
	require.NoError(t, f.stop(old))
	database.SQL(`INSERT INTO drover_rows VALUES ('forgotten', 0, 'x', 's', '')`)
	_, err = postgres.Adopt(t.Context(), database.URL, postgres.AdoptOptions{})
	require.NoError(t, err)

	f = newFleet(t)
	_, err = start(f, 97)
	require.ErrorContains(t, err, "and the configuration has shards = 97")
	heir, err := start(f, 4)
	require.NoError(t, err)
	assert.Equal(t, 2, heir.adds(t))
	require.Eventually(t, func() bool {
		view, _ := heir.admin.Members(t.Context())
		return strings.Contains(strings.Join(view.Warnings, ""), "type forgotten has rows in PostgreSQL")
	}, patience, poll)
	require.NoError(t, f.stop(heir))
}

// A node that the cluster refuses leaves its database unclaimed, so another cluster can use it.
func TestRefusedNodeClaimsNoDatabase(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	ours := pgtest.Start(t)
	other := ours.NewDatabase(t)
	start := func(name string, database *pgtest.Server) *member {
		c := f.keeping(name)
		c.Types[0].Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(database.URL)
		return f.start(c)
	}
	a := start("a", ours)
	require.Equal(t, 1, a.adds(t))

	b := start("b", other)
	f.awaitEnd(b)
	require.ErrorContains(t, b.err, "postgres.url leads to the one with ID")
	const claims = `SELECT count(*) FROM drover_rows WHERE type = '' AND key = 'cluster'`
	assert.Equal(t, "1", ours.SQL(claims))
	assert.Equal(t, "0", other.SQL(claims))

	// A store claims its database at first use, which a node that ends at once may never reach.
	_, err := b.stores[string(config.PersistPostgres)].Stirring(t.Context(), "ledger", nil)
	require.ErrorContains(t, err, "the cluster has not accepted this node yet")
	require.NoError(t, f.stop(a))
}
