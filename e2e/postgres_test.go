//go:build linux

package e2e

import (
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
}
