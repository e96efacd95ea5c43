package postgres

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/storage/journal"
)

// watchEvery is the interval at which a store with open logs checks its connection.
const watchEvery = time.Second

// verifyEvery is how many of these checks pass at most before the open logs are verified.
const verifyEvery = 5

// leaveReadOnly closes all connections if err comes from a read-only server, such as a demoted primary. New
// connections go to wherever the address leads now.
func (s *Store) leaveReadOnly(err error) {
	const readOnlyTransaction = "25006"
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == readOnlyTransaction {
		s.reconnect()
	}
}

// errUnconfirmed is the outcome of a commit that the synchronous replica may lack.
var errUnconfirmed = errors.New("the wait for the synchronous replica was canceled")

// withWarnings is a condition that is always true. It makes the server send warnings until the transaction has
// committed, whatever client_min_messages is. Every statement that runs in confirmed needs it.
const withWarnings = `(SELECT set_config('client_min_messages', 'warning', true)) IS NOT NULL`

// onNotice counts canceled waits for the synchronous replica. PostgreSQL reports such a commit as a success, and only
// adds a warning. The routine's name, unlike the text, is not translated.
func (s *Store) onNotice(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" {
		s.unconfirmed.Add(1)
	}
}

// confirmed runs a transaction with retry, and fails if a wait for the synchronous replica was canceled meanwhile.
func (s *Store) confirmed(ctx context.Context, transaction func() error) error {
	before := s.unconfirmed.Load()
	err := retry(ctx, transaction)
	if err == nil && s.unconfirmed.Load() != before {
		return errUnconfirmed
	}
	return err
}

func (s *Store) reconnect() {
	s.pool.Reset()
	s.scans.Reset()
}

// forgetMetadata makes the store record the key separators and the schema version again, because the database may have
// lost them.
func (s *Store) forgetMetadata() {
	s.separators.recorded.Clear()
	s.versionRecorded.Store(false)
}

// watch verifies the open logs after each new connection, which may lead to a server that lacks commits. The ping
// makes an idle node reconnect too. It also verifies them periodically, because a restore from a dump, or a failover
// behind a pooler, breaks no connection.
func (s *Store) watch() {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	var snapshots snapshotWatch
	checksSizes := s.pool.Config().ConnConfig.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement
	for n := 1; ; n++ {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		if s.claim(s.ctx) != nil || len(s.queue.Tails()) == 0 { // an idle cluster claims its database too
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, answerIn)
		if s.pool.Ping(ctx) == nil {
			s.pinged.Store(new(time.Now()))
			if (s.connected.Swap(false) || n%verifyEvery == 0) && !s.verify(ctx) {
				s.connected.Store(true)
			}
			checksSizes = checksSizes && s.checkSizes(ctx)
			if n%verifyEvery == 0 && !snapshots.unsupported {
				s.checkSnapshots(ctx, &snapshots, time.Now())
			}
		}
		cancel()
	}
}

// verify ends the open logs whose position or epoch has gone back in the database, and reports whether it could check
// them all. Positions are noted before the query and only grow, so writes can continue meanwhile.
func (s *Store) verify(ctx context.Context) bool {
	tails := s.queue.Tails()
	var types []string
	var shards, epochs, positions []int64
	for _, t := range tails {
		types, shards = append(types, string(t.Place.Type)), append(shards, int64(t.Place.Shard))
		epochs, positions = append(epochs, int64(t.Epoch)), append(positions, int64(t.Durable()))
	}
	rows, err := s.pool.Query(ctx, `
		SELECT b.n - 1, coalesce(s.epoch, 0), coalesce(s.position, 0), current_setting('transaction_read_only') = 'on'
		FROM unnest($1::text[], $2::bigint[], $3::bigint[], $4::bigint[])
			WITH ORDINALITY AS b (type, shard, epoch, position, n)
		LEFT JOIN drover_shards s ON s.type = b.type AND s.shard = b.shard
		WHERE s.type IS NULL OR s.epoch < b.epoch OR s.position < b.position`, types, shards, epochs, positions)
	if err != nil {
		return false
	}
	behind, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct {
		Index, Epoch, Position int64
		ReadOnly               bool
	}])
	if err != nil || len(behind) == 0 {
		return err == nil
	}
	if behind[0].ReadOnly { // a standby may still catch up
		s.reconnect()
		return false
	}
	if s.turn(ctx) != nil { // an owner is told one thing at a time
		return false
	}
	defer func() { <-s.writing }()
	for _, b := range behind {
		if t := tails[b.Index]; !t.Ended() {
			s.endLost(t, journal.Position(positions[b.Index]), journal.Position(b.Position), b.Epoch)
		}
	}
	return true
}

// endLost ends a log of which the database has lost a part, or which was adopted.
func (s *Store) endLost(t *journal.Tail, was, now journal.Position, epoch int64) {
	if now >= was+adoptionGap {
		s.logNotOurs.Do(func() {
			s.cfg.Logger.Error("this node may not use its database", "reason", adoptedError{}, "hint",
				"stop this node; acknowledged writes are in the tables")
		})
		s.queue.End(t, adoptedError{})
		return
	}
	s.cfg.Logger.Error("the database has lost acknowledged writes", "type", t.Place.Type, "shard", t.Place.Shard,
		"position", now, "was", was, "epoch", epoch, "was_epoch", t.Epoch, "hint",
		"it has failed over to a copy that lagged, or was restored")
	s.forgetMetadata()
	s.gauge.Rescan(t.Place)
	s.queue.End(t, journal.ErrLost)
}
