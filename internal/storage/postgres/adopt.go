package postgres

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/sharding"
)

// Adoption describes the tables that Adopt has found.
type Adoption struct {
	Database string   // its name and hosts, for messages
	Former   *Cluster // nil if no cluster had claimed them
	Shards   int64
}

// AdoptOptions are the options of Adopt.
type AdoptOptions struct {
	ID     sharding.Incarnation // replaces the database's ID, unless it is zero
	DryRun bool
}

// adoptionGap is added to each position. A node of the former cluster may still run, with the epoch that a new owner
// gets too; beyond the gap it can neither write, nor take the new owner's writes for its own.
const adoptionGap = 1 << 32

// Adopt releases the tables from their cluster, so that the next cluster that starts with them claims them. It resets
// the epochs, since those of a new cluster start at 1, and changes no entity.
func Adopt(ctx context.Context, url string, o AdoptOptions) (Adoption, error) {
	c, err := parseURL(url)
	if err != nil {
		return Adoption{}, err
	}
	a := Adoption{Database: describe(c.ConnConfig)}
	adopt := func(tx pgx.Tx) error {
		if err := a.inspect(ctx, tx); err != nil || o.DryRun {
			return err
		}
		return release(ctx, tx, o.ID)
	}
	err = withConn(ctx, c.ConnConfig, func(ctx context.Context, conn *pgx.Conn) error {
		return retry(ctx, func() error { return pgx.BeginFunc(ctx, conn, adopt) })
	})
	return a, err
}

func (a *Adoption) inspect(ctx context.Context, tx pgx.Tx) error {
	var version int
	var claim []byte
	err := tx.QueryRow(ctx, `
		SELECT version, (SELECT count(*) FROM drover_shards), (SELECT value FROM drover_rows WHERE `+setting+`)
		FROM drover_schema`, []byte(clusterKey)).Scan(&version, &a.Shards, &claim)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == undefinedTable {
		return errors.New("it has no tables of Drover")
	}
	if err != nil {
		return err
	}
	if version != schemaVersion {
		return fmt.Errorf("its tables have version %d, and this release knows version %d", version, schemaVersion)
	}
	if former, err := parseCluster(claim); err == nil { // a damaged claim is released like any other
		a.Former = &former
	}
	return nil
}

// release deletes the claim first, which waits for the logs that are being opened under it.
func release(ctx context.Context, tx pgx.Tx, id sharding.Incarnation) error {
	if _, err := tx.Exec(ctx, `DELETE FROM drover_rows WHERE `+setting, []byte(clusterKey)); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `UPDATE drover_shards SET epoch = 0, position = position + $1`, int64(adoptionGap))
	if err != nil || id.IsZero() {
		return err
	}
	if _, err := tx.Exec(ctx, `DELETE FROM drover_rows WHERE `+setting, []byte(idKey)); err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `INSERT INTO drover_rows VALUES ('', 0, '', $1, $2)`, []byte(idKey), []byte(id.String()))
	return err
}
