//go:build unix

package postgres

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// said is what a store has logged.
type said struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *said) Write(b []byte) (int, error) { s.mu.Lock(); defer s.mu.Unlock(); return s.b.Write(b) }
func (s *said) String() string              { s.mu.Lock(); defer s.mu.Unlock(); return s.b.String() }
func (s *said) reset()                      { s.mu.Lock(); defer s.mu.Unlock(); s.b.Reset() }

func openLoud(t testing.TB, url string) (*Store, *said) {
	log := &said{}
	s, err := Open(t.Context(), Config{URL: url, Logger: slog.New(slog.NewTextHandler(log, nil))})
	require.NoError(t, err)
	require.Regexp(t, `^.*setting=fsync.*\n$`, log.String(), "test servers run without fsync")
	log.reset()
	s.Join(testCluster)
	return s, log
}

// refused waits until the store takes nothing, and gives the reason that users see.
func refused(t testing.TB, l *journaltest.Owner, n *int) (why error) {
	require.Eventually(t, func() bool {
		_, why = l.Append(change(*n + 1))
		if why == nil {
			*n++
		}
		return why != nil
	}, patience, time.Millisecond)
	require.ErrorIs(t, why, journal.ErrUnavailable)
	return why
}

// resumed waits until the store takes changes again, and looks that each one is there once.
func resumed(t testing.TB, s *Store, l *journaltest.Owner, n int) {
	l.Settle(t, journal.Position(n))
	require.Eventually(t, func() bool { return s.queue.Refuses() == nil }, patience, time.Millisecond)
	at, err := l.Append(change(n + 1))
	require.NoError(t, err)
	require.Equal(t, journal.Position(n+1), at)
	got, err := l.Rows(t.Context(), at, "ada", nil, 0)
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprint(n+1), string(got[0].Value))
}

// The network to the database is gone, and nobody says so: what was sent is never answered, and connections that were
// open stay silent for ever. Whoever wants to change or to open something hears that within seconds, not when the
// network is back. Then everything goes on.
func TestNetworkGone(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	network := pgtest.NewProxy(t, fresh(t, pgtest.Start(t)))
	s, log := openLoud(t, network.URL)
	l := journaltest.Own(t, s, place, 1)
	n := 1
	at, err := l.Append(change(n))
	require.NoError(t, err)
	l.Settle(t, at)
	var readers sync.WaitGroup // each has a connection, and leaves it to the next one
	held := make(chan struct{})
	for range s.pool.Config().MaxConns {
		c, err := s.pool.Acquire(t.Context())
		require.NoError(t, err)
		readers.Go(func() { <-held; c.Release() })
	}
	close(held)
	readers.Wait()

	network.Lose()
	n++
	_, err = l.Append(change(n))
	require.NoError(t, err, "nobody knows yet")
	opened := make(chan error, 1)
	go func() {
		_, err := s.Open(context.WithoutCancel(t.Context()), journal.Place{Type: "cart", Shard: 8}, 1,
			func(journal.Position, error) {})
		opened <- err
	}()
	// The write and a ping both time out after 3 s, and either may be first.
	require.Regexp(t, "the database (has not answered for 3s|cannot be reached)", refused(t, l, &n).Error())
	select {
	case err := <-opened:
		require.ErrorIs(t, err, journal.ErrUnavailable)
	case <-time.After(patience):
		t.Fatal("whoever opens a shard waits for the network")
	}
	network.Mend()
	resumed(t, s, l, n)
	assert.Contains(t, log.String(), "durable entities accept writes again")
	require.NoError(t, s.Close())
}

// The database has carried out a change, and its answer is lost on the way. The change is there once, and the store
// takes more.
func TestLostAnswer(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	network := pgtest.NewProxy(t, fresh(t, pgtest.Start(t)))
	s, _ := openLoud(t, network.URL)
	l := journaltest.Own(t, s, place, 1)
	at, err := l.Append(change(1))
	require.NoError(t, err)
	l.Settle(t, at)
	network.LoseAnswers()
	_, err = l.Append(change(2))
	require.NoError(t, err)
	resumed(t, s, l, 2)
	require.NoError(t, s.Close())
}

// The database takes no more connections, and those that were open have ended. Changes are refused by that cause, and
// go on once there are connections.
func TestNoConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	server := pgtest.Start(t)
	admin, err := pgx.Connect(t.Context(), server.URL)
	require.NoError(t, err)
	defer admin.Close(t.Context())
	tell := func(statement string) {
		_, err := admin.Exec(t.Context(), statement)
		require.NoError(t, err)
	}
	u, err := url.Parse(fresh(t, server))
	require.NoError(t, err)
	u.User = url.User("app")
	tell(`CREATE ROLE app LOGIN`)
	tell(`ALTER DATABASE ` + u.Path[1:] + ` OWNER TO app`)
	s, _ := openLoud(t, u.String())
	l := journaltest.Own(t, s, place, 1)
	n := 1
	at, err := l.Append(change(n))
	require.NoError(t, err)
	l.Settle(t, at)

	tell(`ALTER ROLE app CONNECTION LIMIT 0`)
	tell(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'`)
	refused(t, l, &n)
	require.Eventually(t, func() bool { // the first reason is that the connection has ended
		return strings.Contains(fmt.Sprint(s.queue.Refuses()), `too many connections for role "app"`)
	}, patience, time.Millisecond)
	tell(`ALTER ROLE app CONNECTION LIMIT -1`)
	resumed(t, s, l, n)
	require.NoError(t, s.Close())
}

// The database fails over to a replica that lacks the latest commits. That is told loudly; nobody goes on from what is
// gone, and no position is used for two changes that one owner has seen.
func TestFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	for name, lost := range map[string]func(t *testing.T, s *Store, l *journaltest.Owner) *journaltest.Owner{
		"changes": func(t *testing.T, _ *Store, l *journaltest.Owner) *journaltest.Owner {
			at, err := l.Append(change(2))
			require.NoError(t, err)
			l.Settle(t, at)
			return l
		},
		"an owner": func(t *testing.T, s *Store, _ *journaltest.Owner) *journaltest.Owner {
			return journaltest.Own(t, s, place, 2)
		},
		"the shard": func(t *testing.T, s *Store, _ *journaltest.Owner) *journaltest.Owner {
			return journaltest.Own(t, s, journal.Place{Type: "cart", Shard: 8}, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := pgtest.Start(t)
			s, log := openLoud(t, fresh(t, server))
			l := journaltest.Own(t, s, place, 1)
			at, err := l.Append(change(1))
			require.NoError(t, err)
			l.Settle(t, at)
			replica := server.Copy()
			require.Eventually(t, func() bool { // the restart is over for the store
				_, err := s.Stirring(t.Context(), "cart", nil)
				return err == nil
			}, patience, time.Millisecond)
			l = lost(t, s, l)
			server.FailOver(replica)

			if _, err = l.Append(change(3)); err != nil { // the store has noticed by itself
				require.ErrorIs(t, err, journal.ErrLost)
			}
			require.ErrorIs(t, l.Ended(t), journal.ErrLost)
			assert.Contains(t, log.String(), "the database has lost acknowledged writes")
			require.Eventually(t, func() bool { return s.queue.Refuses() == nil }, patience, time.Millisecond)
			l = journaltest.Own(t, s, place, 2)
			got, err := l.Rows(t.Context(), 0, "ada", nil, 0)
			require.NoError(t, err)
			require.Len(t, got, 1)
			assert.Equal(t, "1", string(got[0].Value))
			require.NoError(t, s.Close())
		})
	}
}
