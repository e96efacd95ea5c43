package postgres

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// SQLSTATE codes.
const (
	featureNotSupported   = "0A000"
	uniqueViolation       = "23505"
	insufficientPrivilege = "42501"
	duplicateObject       = "42710"
	undefinedFunction     = "42883"
	undefinedTable        = "42P01"
	duplicateTable        = "42P07"
)

// hasCode reports whether err is an error of the database with one of the codes.
func hasCode(err error, codes ...string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains(codes, e.Code)
}

// retry runs a transaction until the database no longer aborts it for a conflict with another, or ctx ends.
func retry(ctx context.Context, transaction func() error) error {
	const serializationFailure, deadlockDetected = "40001", "40P01"
	for pause := time.Millisecond; ; pause = min(2*pause, againAfter) {
		err := transaction()
		if !hasCode(err, serializationFailure, deadlockDetected) {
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
func collect[T any](ctx context.Context, q querier, row pgx.RowToFunc[T], sql string, args ...any) (
	found []T, err error,
) {
	err = retry(ctx, func() error {
		rows, _ := q.Query(ctx, sql, args...) // rows has the error too
		found, err = pgx.CollectRows(rows, row)
		return err
	})
	return found, err
}
