//go:build unix

package postgres

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// retrying repeats Open while the store is unavailable, as a shard's owner does. A host that hangs uses up most of the
// time of one attempt.
type retrying struct{ *Store }

func (r retrying) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, durable func(journal.Position, error),
) (journal.Log, error) {
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for ; ; <-tick.C {
		l, err := r.Store.Open(ctx, p, e, durable)
		if !errors.Is(err, journal.ErrUnavailable) || time.Now().After(deadline) {
			return l, err
		}
	}
}

func testFirstHostHangs(t *testing.T, server *pgtest.Server) {
	hanging := pgtest.NewProxy(t, server.URL)
	hanging.Lose()
	first, err := url.Parse(hanging.URL)
	require.NoError(t, err)
	s := open(t, strings.Replace(server.URL, "@", "@"+first.Host+",", 1))
	l := journaltest.Own(t, retrying{s}, place, 1)
	l.Settle(t, add(t, l, change(1)))
	require.NoError(t, s.Close())
}
