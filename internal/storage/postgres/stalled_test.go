//go:build unix

package postgres

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// stall sends a statement like a node that stops right afterwards, and returns once the server waits for that node.
// For the event ClientRead, the message that commits the statement is lost. For ClientWrite, the result must be large.
func stall(t *testing.T, server *pgtest.Server, event, statement string) {
	conn, err := pgconn.Connect(t.Context(), server.URL)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Conn().Close() })
	f := conn.Frontend()
	f.Send(&pgproto3.Parse{Query: statement})
	f.Send(&pgproto3.Bind{})
	f.Send(&pgproto3.Execute{})
	if event == "ClientWrite" {
		f.Send(&pgproto3.Sync{})
	}
	require.NoError(t, f.Flush())
	server.Await(`SELECT count(*) > 0 FROM pg_stat_activity
		WHERE datname = current_database() AND backend_xid IS NOT NULL AND wait_event = '` + event + `'`)
}

// The next owner ends the session of a node that has stalled in a write, and no other.
func testStalledWrite(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL+"&pool_max_conns=1")
	defer s.Close()
	for shard := range 3 {
		journaltest.Own(t, s, cart(shard), 1)
	}
	const move = `UPDATE drover_shards SET position = 9 WHERE shard = `
	stall(t, server, "ClientRead", move+`0`)
	stall(t, server, "ClientWrite", move+`1 RETURNING repeat('x', 32 << 20)`)
	stall(t, server, "ClientRead", move+`2`)
	for shard := range 2 {
		start := time.Now()
		l := journaltest.Own(t, s, cart(shard), 2)
		t.Log("opened after", time.Since(start))
		assert.Zero(t, l.Durable())
		l.Settle(t, add(t, l, change(1)))
	}
	assert.Equal(t, "1", server.SQL(`
		SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query = '`+move+`2'`))
}

// A node may also stall while it inserts a shard's row, or claims the database.
func testStalledOpen(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL+"&pool_max_conns=1")
	defer s.Close()
	require.NoError(t, s.claim(t.Context()))
	for shard, statement := range []string{
		`INSERT INTO drover_shards VALUES ('cart', 0, 1, 0)`,
		`UPDATE drover_rows SET value = value WHERE type = ''`,
	} {
		stall(t, server, "ClientRead", statement)
		start := time.Now()
		journaltest.Own(t, s, cart(shard), 2)
		t.Log("opened after", time.Since(start))
	}
}

// A former owner's late write could set an alarm that the new owner has already looked for.
func testLateWriteAfterFailover(t *testing.T, server *pgtest.Server) {
	former, next := open(t, server.URL), open(t, server.URL)
	defer former.Close()
	defer next.Close()
	journaltest.Own(t, former, cart(0), 1)
	journaltest.Own(t, former, cart(1), 1)

	self := sharding.Member{Node: "next"}
	next.Follow("cart", []protocol.ShardRecord{
		{Shard: 0, Owner: self, Epoch: 2, Chain: 2},
		{Shard: 1, Owner: self, Epoch: 2, Chain: 1}, // handed off
	}, self)
	stirring, err := next.Stirring(t.Context(), "cart", []sharding.ShardID{0, 1})
	require.NoError(t, err)
	assert.Empty(t, stirring)
	assert.Equal(t, "2,2", server.SQL(`SELECT string_agg(epoch::text, ',' ORDER BY shard) FROM drover_shards`))
}
