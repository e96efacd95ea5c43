//go:build unix

package postgres

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

func testFirstHostHangs(t *testing.T, server *pgtest.Server) {
	hanging := pgtest.NewProxy(t, server.URL)
	hanging.Lose()
	first, err := url.Parse(hanging.URL)
	require.NoError(t, err)
	s := open(t, strings.Replace(server.URL, "@", "@"+first.Host+",", 1))
	l := journaltest.Own(t, s, place, 1)
	l.Settle(t, add(t, l, change(1)))
	require.NoError(t, s.Close())
}
