package postgres

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// retry runs a transaction until the database no longer aborts it for a conflict with another, or ctx ends.
func retry(ctx context.Context, transaction func() error) error {
	const serializationFailure, deadlockDetected = "40001", "40P01"
	for pause := time.Millisecond; ; pause = min(2*pause, againAfter) {
		err := transaction()
		e, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || e.Code != serializationFailure && e.Code != deadlockDetected {
			return err
		}
		select {
		case <-time.After(rand.N(pause)):
		case <-ctx.Done():
			return err
		}
	}
}

// collect returns all rows of a query, with retry. pgx reports most errors only when the rows are read.
func collect[T any](ctx context.Context, pool *pgxpool.Pool, row pgx.RowToFunc[T], sql string, args ...any) (
	found []T, err error,
) {
	err = retry(ctx, func() error {
		rows, _ := pool.Query(ctx, sql, args...) // rows has the error too
		found, err = pgx.CollectRows(rows, row)
		return err
	})
	return found, err
}
