package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Follow takes records of the shard map, and measures the shards that self owns. It must not be called concurrently.
func (s *Store) Follow(t sharding.TypeName, records []protocol.ShardRecord, self sharding.Member) {
	for i := range records {
		r := &records[i]
		p := journal.Place{Type: t, Shard: r.Shard}
		if r.Owner != self {
			if _, had := s.owned[p]; had {
				s.seized.note(p, r, false)
			}
			delete(s.owned, p)
			s.gauge.Forget(p)
			continue
		}
		if epoch, had := s.owned[p]; had && epoch != r.Epoch { // another node may have written in between
			s.gauge.Rescan(p)
		}
		if s.owned[p] != r.Epoch {
			s.seized.note(p, r, true)
		}
		s.owned[p] = r.Epoch
		s.gauge.Follow(p, true)
	}
}

// Measure adds the owned shards to a report of the node's load. They do not count as stored on the node.
func (s *Store) Measure(load *protocol.NodeLoad, now sharding.Instant) { s.gauge.Report(load, now) }

// measure tells the gauge of records that are settled. Those of a log that has ended may or may not be written.
func (s *Store) measure(records []*journal.Record) {
	for _, r := range records {
		if r.Tail.Ended() {
			s.gauge.Rescan(r.Tail.Place)
		} else {
			s.changes.Add(r.Tail.Place, r.Rows)
		}
	}
	s.gauge.Apply(&s.changes)
}

// Append implements journal.Log.
func (l *shardLog) Append(rows []journal.Row) (journal.Position, error) {
	at, err := l.Tail.Append(rows)
	if err == nil {
		l.use.Wrote(replication.Size(rows))
	}
	return at, err
}

// pageRows is how many rows the gauge reads at a time.
const pageRows = 4096

// readPage implements gauge.Reader. Both queries read one shard by the primary key, and no value: octet_length takes
// the length from its header.
func (s *Store) readPage(ctx context.Context, p journal.Place, page *gauge.Page) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	first, after, args := page.Key == nil, "", []any{string(p.Type), int64(p.Shard), int64(pageRows)}
	if !first {
		after, args = `AND (entity, key) > ($4::bytea, $5::bytea)`, append(args, []byte(page.Entity), page.Key)
	}
	rows, err := s.scans.Query(ctx, `
		SELECT entity, key, octet_length(value) FROM drover_rows WHERE type = $1 AND shard = $2 `+after+`
		ORDER BY entity, key LIMIT $3`, args...)
	if err != nil {
		return false, err
	}
	var entity, key []byte
	var size, n int
	_, err = pgx.ForEachRow(rows, []any{&entity, &key, &size}, func() error {
		page.Add(string(entity), key, size)
		n++
		return nil
	})
	if err != nil || n < pageRows || !first {
		return n < pageRows, err
	}
	// If the sum takes too long, the figure grows with the scan instead.
	return false, s.scans.QueryRow(ctx, `
		SELECT coalesce(sum(octet_length(entity) + octet_length(key) + octet_length(value)), 0)::bigint
		FROM drover_rows WHERE type = $1 AND shard = $2`, args[:2]...).Scan(&page.Estimate)
}
