// Package postgres keeps logs in PostgreSQL, or in a database that speaks its protocol.
//
// One goroutine writes, as in the embedded store: what waits is written together, by one statement in a transaction of
// its own (see send). It moves the row of each shard from the epoch and position that its owner believes in to the new
// position, and writes the rows of entities only of those shards whose row it has moved. So an owner that was fenced
// writes nothing, whatever it believes, and nothing that is read first has to hold still.
//
// Concurrent opens share a statement too (open.go), and so do reads that would wait for a connection (read.go).
//
// Where the connection breaks before the answer, nobody knows whether the statement was carried out. Its position
// tells: see settle.
//
// The SQL keeps to what distributed engines document: schema changes run outside transactions, a parameter that is cast
// once is cast everywhere, and bytes other than the empty string are parameters.
//
// Goroutines: the writer; openLogs; watch, which verifies the open logs after a failover; the gauge; and seek, while
// the database cannot be reached. Shared reads have short-lived ones.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Config opens a Store.
type Config struct {
	URL    string // as psql takes it; it is never shown
	Logger *slog.Logger
	// Cluster is the node's. Its ID is zero if the node has never been in one.
	Cluster Cluster
	// OnMismatch is called when the database turns out to belong to another cluster. It must not block.
	OnMismatch func(error)
	// Drops, if set, returns the tombstones of dropped types. It must not block.
	Drops func() []protocol.Drop
}

const (
	// slowAfter is how long the database may take before the store takes nothing more.
	slowAfter = 3 * time.Second
	// againAfter is the pause before a statement is repeated.
	againAfter = 200 * time.Millisecond
	// startFor is how long the start may take, besides connecting.
	startFor = 10 * time.Second
	// answerIn is how long one statement may take, or a new connection. A longer one is given up, and its outcome
	// looked up. Large writes get more time: see timeout.
	answerIn = 10 * time.Second
	// aliveIn is how long a connection may take to show that it still leads to the database.
	aliveIn = time.Second
	// lookEvery is the pause between two looks at whether the store still takes anything.
	lookEvery = 50 * time.Millisecond
)

// Store implements journal.Store.
type Store struct {
	cfg   Config
	pool  *pgxpool.Pool
	scans *pgxpool.Pool
	ctx   context.Context // ends when the last record has been written
	end   context.CancelFunc
	done  sync.WaitGroup
	queue *journal.Queue

	// replan is the mode of the statements that take over shards. A plan that was made for a small table would scan
	// the table for each shard, so it keeps none, unless the URL turns off the cache of descriptions.
	replan pgx.QueryExecMode
	// sizeClass changes when a table has doubled: see checkSizes.
	sizeClass atomic.Int64

	id         sharding.Incarnation
	cluster    atomic.Pointer[Cluster] // nil until Join
	claimed    atomic.Bool
	logNotOurs sync.Once

	endingStalled atomic.Bool // see endStalledSoon
	logCannotEnd  sync.Once

	gauge   *gauge.Gauge
	changes gauge.Batch                      // the writer's
	owned   map[journal.Place]sharding.Epoch // Follow's
	seized  seized

	// writing is full while records are written. A new owner on this node waits for those of the former one.
	writing chan struct{}
	pinged  atomic.Pointer[time.Time] // last with success
	seeking atomic.Bool               // see unread

	separators separators
	leftovers  sync.Map // protocol.Drop → whether its rows block a new type; see checkLeftovers

	opens opens
	reads reads

	deletesApart    bool        // the writer's: see send
	versionRecorded atomic.Bool // see recordVersion

	connected   atomic.Bool   // a connection is new since the logs were last verified: see watch
	unconfirmed atomic.Uint64 // see onNotice
	watching    sync.WaitGroup
	rejected    sync.Map // journal.Place to the time.Time at which the shard may reopen: see isolate
	durability  sync.Map // the name of a setting to its value: see checkDurability
}

var _ journal.Store = (*Store)(nil)

// Open connects to the database and sees to its tables.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	c, err := parseURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, queue: journal.NewQueue(), writing: make(chan struct{}, 1)}
	err = withConn(ctx, c.ConnConfig, func(ctx context.Context, conn *pgx.Conn) error {
		if err := migrate(ctx, conn); err != nil {
			return err
		}
		if c.ConnConfig.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement && isPooled(ctx, conn) {
			c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
		}
		if !cfg.Cluster.ID.IsZero() {
			if err := checkClaim(ctx, conn, cfg.Cluster); err != nil && !errors.Is(err, errUnclaimed) {
				return err
			}
		}
		s.checkDurability(ctx, conn)
		s.id, err = identify(ctx, conn)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.replan = c.ConnConfig.DefaultQueryExecMode
	if s.replan == pgx.QueryExecModeCacheStatement && c.ConnConfig.DescriptionCacheCapacity > 0 {
		s.replan = pgx.QueryExecModeCacheDescribe
	}
	c.ConnConfig.OnNotice = s.onNotice
	c.BeforeConnect = reloadCredentials(cfg.URL, c.ConnConfig)
	c.PrepareConn = s.discardOutdatedPlans
	c.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		s.connected.Store(true)
		s.forgetMetadata()
		s.checkDurability(ctx, conn)
		return preferIndexes(ctx, conn)
	}
	if s.pool, err = pgxpool.NewWithConfig(ctx, c); err != nil {
		return nil, fmt.Errorf("%s: %w", describe(c.ConnConfig), plain(err))
	}
	if s.scans, err = scanPool(ctx, c); err != nil {
		s.pool.Close()
		return nil, fmt.Errorf("%s: %w", describe(c.ConnConfig), plain(err))
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.opens.added = make(chan struct{}, 1)
	s.reads.free = max(1, int(c.MaxConns)-1) // one connection is left for writes and opens
	s.gauge, s.owned = gauge.New(s.readPage), map[journal.Place]sharding.Epoch{}
	s.watching.Go(func() { s.gauge.Run(s.ctx) })
	s.done.Go(s.write)
	s.watching.Go(s.watch)
	s.watching.Go(s.openLogs)
	return s, nil
}

// turn waits until no records are being written. That is never long while the database answers, and who waits hears
// when it does not.
func (s *Store) turn(ctx context.Context) error {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case s.writing <- struct{}{}:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", journal.ErrUnavailable, ctx.Err())
		case <-look.C:
			if err := s.queue.Refuses(); err != nil {
				return err
			}
		}
	}
}

// Stirring implements journal.Store.
func (s *Store) Stirring(ctx context.Context, t sharding.TypeName, shards []sharding.ShardID) (
	out []sharding.ShardID, err error,
) {
	if err := s.claim(ctx); err != nil {
		return nil, err
	}
	out = s.fence(ctx, t, shards)
	numbers := make([]int64, len(shards))
	for i, id := range shards {
		numbers[i] = int64(id)
	}
	found, err := collect(ctx, s.pool, pgx.RowTo[int64], `
		SELECT b.shard FROM unnest($2::bigint[]) AS b (shard), LATERAL (
			SELECT 1 FROM drover_rows WHERE type = $1 AND shard = b.shard AND entity = '' AND key < $3
			ORDER BY key LIMIT 1
		) r`, s.replan, string(t), numbers, []byte{sharding.Aside})
	if err != nil {
		return nil, plain(err)
	}
	for _, id := range found {
		out = append(out, sharding.ShardID(id))
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// Refuses implements journal.Store.
func (s *Store) Refuses() error { return s.queue.Refuses() }

// Drop implements journal.Store.
func (s *Store) Drop(ctx context.Context, p journal.Place) error {
	if err := s.claim(ctx); err != nil {
		return err
	}
	err := s.confirmed(ctx, func() error {
		_, err := s.pool.Exec(ctx, `DELETE FROM drover_rows WHERE type = $1 AND shard = $2 AND `+withWarnings,
			string(p.Type), int64(p.Shard))
		return err
	})
	s.gauge.Rescan(p)
	return plain(err)
}

// Close implements journal.Store. Where the database does not answer it waits no longer than a statement may take.
func (s *Store) Close() error {
	trouble := s.queue.Refuses()
	s.queue.Close()
	if trouble != nil {
		s.end()
	}
	s.done.Wait()
	s.end()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		s.watching.Wait()
		s.pool.Close()
		s.scans.Close()
	}()
	select {
	case <-closed:
	case <-time.After(slowAfter): // connections that lead nowhere any more take their time
	}
	return trouble
}

// shardLog implements journal.Log.
type shardLog struct {
	*journal.Tail
	store *Store
	use   *gauge.Shard
}

// Entities implements journal.Log.
func (l *shardLog) Entities(ctx context.Context, after string, most int) ([]string, error) {
	if err := l.Await(ctx, 0); err != nil {
		return nil, err
	}
	row := func(r pgx.CollectableRow) (string, error) {
		id, err := pgx.RowTo[[]byte](r)
		return string(id), err
	}
	found, err := collect(ctx, l.store.pool, row, `
		SELECT DISTINCT entity FROM drover_rows WHERE type = $1 AND shard = $2 AND entity > $3
		ORDER BY entity LIMIT $4`,
		string(l.Place.Type), int64(l.Place.Shard), []byte(after), int64(most))
	if err != nil {
		return nil, l.store.unread(err)
	}
	return found, nil
}
