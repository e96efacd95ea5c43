package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// rowsPerDelete bounds a transaction of Purge.
const rowsPerDelete = 1000

var errNewerOwner = errors.New("a shard has had an owner since the type was dropped")

// Purge deletes the rows and the records of a dropped type, if the database is the one that the cluster kept them in.
// Several nodes may run it at once, and it can be repeated.
//
// The rows of drover_shards stay, with the drop's fence as their epoch. They reject writes of former owners. Each
// transaction locks one of them and checks its epoch, so a late Purge cannot delete the rows of a new type.
func Purge(ctx context.Context, url string, ours Cluster, d protocol.Drop) error {
	c, err := parseURL(url)
	if err != nil {
		return err
	}
	conn, err := connect(ctx, c.ConnConfig)
	if err == nil {
		defer conn.Close(ctx)
		err = (&purge{conn: conn, ours: ours, drop: d, shard: -1, entity: []byte{}, key: []byte{}}).run(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", describe(c.ConnConfig), plain(err))
	}
	return nil
}

type purge struct {
	conn *pgx.Conn
	ours Cluster
	drop protocol.Drop

	// The rows up to this position are deleted. Starting there spares the scan over their dead versions.
	shard       int64
	entity, key []byte
}

func (p *purge) run(ctx context.Context) error {
	if err := p.transact(ctx, p.fence); err != nil {
		return err
	}
	for more := true; more; {
		var next *purge
		err := p.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
			next, err = p.deleteSome(ctx, tx)
			return err
		})
		if err != nil {
			return err
		}
		if more = next != nil; more {
			*p = *next
		}
	}
	if err := p.transact(ctx, p.deleteSeparator); err != nil {
		return err
	}
	return p.transact(ctx, p.deleteKind)
}

// transact runs one step, after it has checked that the database is the right one.
func (p *purge) transact(ctx context.Context, step func(context.Context, pgx.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	return retry(ctx, func() error {
		return pgx.BeginFunc(ctx, p.conn, func(tx pgx.Tx) error {
			// A step locks the claim, which each node writes when it starts. A node that vanishes must not keep it.
			limit := fmt.Sprintf("SET LOCAL idle_in_transaction_session_timeout = %d", answerIn.Milliseconds())
			if _, err := tx.Exec(ctx, limit); err != nil {
				return err
			}
			if err := p.checkDatabase(ctx, tx); err != nil {
				return err
			}
			return step(ctx, tx)
		})
	})
}

func (p *purge) checkDatabase(ctx context.Context, tx pgx.Tx) error {
	var id, claim []byte
	if want := p.drop.Database; !want.IsZero() {
		err := tx.QueryRow(ctx, `SELECT value FROM drover_rows WHERE `+setting, []byte(idKey)).Scan(&id)
		if err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return err
		}
		if string(id) != want.String() {
			return fmt.Errorf("it has ID %q, and the type's rows are in the database with ID %s", id, want)
		}
	}
	// The lock orders the step with an adoption.
	err := tx.QueryRow(ctx, `SELECT value FROM drover_rows WHERE `+setting+` FOR SHARE`, []byte(clusterKey)).
		Scan(&claim)
	switch {
	case err == nil:
		return matches(claim, p.ours)
	case !errors.Is(err, pgx.ErrNoRows):
		return err
	}
	// A database in which no shard was ever opened has no claim, and nothing to lose.
	var hasRows bool
	err = tx.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM drover_rows WHERE type = $1)`, string(p.drop.Type)).
		Scan(&hasRows)
	if err == nil && hasRows {
		return errUnclaimed
	}
	return err
}

// fence waits for the writes of former owners that are in flight, and rejects later ones.
func (p *purge) fence(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `UPDATE drover_shards SET epoch = $2 WHERE type = $1 AND epoch < $2`,
		string(p.drop.Type), int64(p.drop.Fence))
	return err
}

// deleteSome deletes the next rows of one shard. It returns the position after them, or nil if there are none.
func (p *purge) deleteSome(ctx context.Context, tx pgx.Tx) (*purge, error) {
	name, first := string(p.drop.Type), *p
	err := tx.QueryRow(ctx, `
		SELECT shard, entity, key FROM drover_rows
		WHERE type = $1 AND (shard, entity, key) >= ($2::bigint, $3::bytea, $4::bytea)
		ORDER BY shard, entity, key LIMIT 1`,
		name, p.shard, p.entity, p.key).Scan(&first.shard, &first.entity, &first.key)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if first.shard == p.shard && bytes.Equal(first.entity, p.entity) && bytes.Equal(first.key, p.key) {
		return nil, errors.New("it keeps rows that were deleted: check the policies and triggers of drover_rows")
	}
	locked, err := tx.Exec(ctx, `
		INSERT INTO drover_shards AS s (type, shard, epoch, position) VALUES ($1, $2, $3, 0)
		ON CONFLICT (type, shard) DO UPDATE SET epoch = excluded.epoch WHERE s.epoch <= excluded.epoch`,
		name, first.shard, int64(p.drop.Fence))
	if err != nil {
		return nil, err
	}
	if locked.RowsAffected() == 0 {
		return nil, errNewerOwner
	}
	_, err = tx.Exec(ctx, deleteRows+`drover_rows
		WHERE type = $1 AND shard = $2 AND (entity, key) >= ($3::bytea, $4::bytea)
		ORDER BY entity, key LIMIT $5`+byKey,
		name, first.shard, first.entity, first.key, int64(rowsPerDelete))
	return &first, err
}

func (p *purge) deleteSeparator(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `
		DELETE FROM drover_rows
		WHERE `+setting+` AND NOT EXISTS (SELECT 1 FROM drover_shards WHERE type = $2 AND epoch > $3)`,
		separatorKey(p.drop.Type), string(p.drop.Type), int64(p.drop.Fence))
	return err
}

func (p *purge) deleteKind(ctx context.Context, tx pgx.Tx) error {
	var exists bool
	if err := tx.QueryRow(ctx, `SELECT to_regclass('drover_kinds') IS NOT NULL`).Scan(&exists); err != nil || !exists {
		return err
	}
	_, err := tx.Exec(ctx, `
		DELETE FROM drover_kinds
		WHERE type = $1 AND NOT EXISTS (SELECT 1 FROM drover_shards WHERE type = $1 AND epoch > $2)`,
		string(p.drop.Type), int64(p.drop.Fence))
	return err
}

// leftoversStatement finds rows of a type whose shards were last owned before its drop, unless a new type has already
// started. An adoption sets the epochs to 0, and so accepts the rows.
const leftoversStatement = `
SELECT NOT EXISTS (SELECT 1 FROM drover_shards WHERE type = $1 AND epoch > $2)
	AND EXISTS (SELECT 1 FROM drover_shards WHERE type = $1 AND epoch > 0)
	AND EXISTS (SELECT 1 FROM drover_rows WHERE type = $1)`

// checkLeftovers keeps a new type from starting with the rows of a dropped one. They remain if that had changed to
// another persistence, or if the database was restored. The operator may want them, so they are not deleted here.
func (s *Store) checkLeftovers(ctx context.Context, t sharding.TypeName) error {
	if s.cfg.Drops == nil {
		return nil
	}
	drops := s.cfg.Drops()
	i := slices.IndexFunc(drops, func(d protocol.Drop) bool { return d.Type == t })
	if i < 0 {
		return nil
	}
	before, known := s.leftovers.Load(drops[i])
	if known && !before.(bool) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, slowAfter)
	defer cancel()
	var blocked bool
	err := retry(ctx, func() error {
		return s.pool.QueryRow(ctx, leftoversStatement, string(t), int64(drops[i].Fence)).Scan(&blocked)
	})
	if err != nil {
		return s.unread(err)
	}
	_, logged := s.leftovers.Swap(drops[i], blocked)
	if !blocked {
		return nil
	}
	err = fmt.Errorf("%w: PostgreSQL still has rows of a dropped type %s: to delete them, remove the type and drop it "+
		"again; to serve them, stop all nodes, run drover cluster adopt --confirm, and start them again",
		journal.ErrUnavailable, t)
	if !logged { // callers may only see a timeout
		s.cfg.Logger.Error("a type cannot start", "reason", err)
	}
	return err
}
