//go:build unix

package node

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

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
	<-b.done
	require.ErrorContains(t, b.err, "postgres.url leads to the one with ID")
	const claims = `SELECT count(*) FROM drover_rows WHERE type = '' AND key = 'cluster'`
	assert.Equal(t, "1", ours.SQL(claims))
	assert.Equal(t, "0", other.SQL(claims))

	// A store claims its database at first use, which a node that ends at once may never reach.
	_, err := b.stores[string(config.PersistPostgres)].Stirring(t.Context(), "ledger", nil)
	require.ErrorContains(t, err, "the cluster has not accepted this node yet")
	require.NoError(t, f.stop(a))
}
