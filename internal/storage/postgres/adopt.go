package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Adoption describes the tables that Adopt has found.
type Adoption struct {
	Database string   // its name and hosts, for messages
	Former   *Cluster // nil if no cluster had claimed them
	Shards   int64
	Types    []StoredType // sorted by name
}

// StoredType is a type that has rows in the tables.
type StoredType struct {
	Name   sharding.TypeName
	Kind   string // empty if it is unknown
	Layout Layout
}

// AdoptOptions are the options of Adopt.
type AdoptOptions struct {
	ID     sharding.Incarnation // replaces the database's ID, unless it is zero
	DryRun bool
	// Accept may veto the adoption, unless it is nil. Adopt then changes nothing, and returns its error as it is.
	Accept func([]StoredType) error
}

// adoptionGap is added to each position. A node of the former cluster may still run, with the epoch that a new owner
// gets too; beyond the gap it can neither write, nor take the new owner's writes for its own.
const adoptionGap = 1 << 32

// adoptedError ends the logs of a node that still runs. Their owners treat it like a loss: they reopen the shard.
type adoptedError struct{}

func (adoptedError) Error() string {
	return "the database was released with drover cluster adopt while this node was running"
}

func (adoptedError) Unwrap() error { return journal.ErrLost }

// Adopt releases the tables from their cluster, so that the next cluster that starts with them claims them. It resets
// the epochs, since those of a new cluster start at 1, and changes no entity.
func Adopt(ctx context.Context, url string, o AdoptOptions) (Adoption, error) {
	c, err := parseURL(url)
	if err != nil {
		return Adoption{}, err
	}
	a := Adoption{Database: describe(c.ConnConfig)}
	var veto error
	err = withConn(ctx, c.ConnConfig, func(ctx context.Context, conn *pgx.Conn) (err error) {
		if err := retry(ctx, func() error { return a.inspect(ctx, conn) }); err != nil {
			return err
		}
		if a.Types, err = storedTypes(ctx, conn); err != nil {
			return err
		}
		if o.Accept != nil {
			veto = o.Accept(a.Types)
		}
		if veto != nil || o.DryRun {
			return nil
		}
		return retry(ctx, func() error {
			return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return release(ctx, tx, o.ID) })
		})
	})
	return a, cmp.Or(err, veto)
}

func storedTypes(ctx context.Context, q querier) (types []StoredType, err error) {
	names, err := typeNames(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		t := StoredType{Name: name}
		if t.Kind, err = recordedKind(ctx, q, t.Name); err != nil && !hasCode(err, insufficientPrivilege) {
			return nil, err
		}
		if t.Layout, err = readLayout(ctx, q, t.Name); err != nil {
			return nil, err
		}
		types = append(types, t)
	}
	return types, nil
}

func (a *Adoption) inspect(ctx context.Context, q querier) error {
	var version int
	var claim []byte
	err := q.QueryRow(ctx, `
		SELECT version, (SELECT count(*) FROM drover_shards), (SELECT value FROM drover_rows WHERE `+setting+`)
		FROM drover_schema`, []byte(clusterKey)).Scan(&version, &a.Shards, &claim)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == undefinedTable {
		return errors.New("it has no tables of Drover")
	}
	if err != nil {
		return err
	}
	if version < schemaVersion || version > newestVersion {
		return fmt.Errorf("its tables have version %d, and this release knows version %d", version, newestVersion)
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
