package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A database belongs to one cluster. The first node that a coordinator accepts claims it, and each opening of a log
// checks the claim.
//
// The claim is a row of drover_rows with an empty type, which no entity type has. A table of its own would need the
// privilege to create, and earlier releases refuse a higher schema version.
//
// Another such row has the database's random ID, to which the coordinator binds the cluster's types.
const clusterKey, idKey = "cluster", "id"

// setting is the condition for the row that has the key $1.
const setting = `type = '' AND shard = 0 AND entity = '' AND key = $1`

// Cluster identifies a cluster.
type Cluster struct {
	ID   sharding.Incarnation
	Name string // for messages only
}

// record is the value of a claim: the ID, a space and the name.
func (c Cluster) record() []byte { return fmt.Appendf(nil, "%s %s", c.ID, c.Name) }

func (c Cluster) String() string { return fmt.Sprintf("%q (%s)", c.Name, c.ID) }

func parseCluster(record []byte) (c Cluster, err error) {
	id, name, _ := strings.Cut(string(record), " ")
	c.Name = name
	if c.ID, err = sharding.ParseIncarnation(id); err != nil {
		return c, fmt.Errorf("the record of its cluster in drover_rows is damaged: %w", err)
	}
	return c, nil
}

// MismatchError says that the database belongs to another cluster.
type MismatchError struct{ Theirs, Ours Cluster }

func (e *MismatchError) Error() string {
	return fmt.Sprintf("it belongs to cluster %s, and this node to cluster %s", e.Theirs, e.Ours)
}

var (
	errNoCluster = errors.New("the cluster has not accepted this node yet")
	errUnclaimed = errors.New("the database has no record of this cluster any more: it was replaced, restored or " +
		"released with drover cluster adopt; check postgres.url and restart the node")
)

// querier is a connection, a pool or a transaction.
type querier interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// putOnce stores a setting unless it has a value, and returns the value. It writes in either case, so that it returns
// only when a synchronous replica has the row.
func putOnce(ctx context.Context, q querier, key string, value []byte) (stored []byte, err error) {
	err = retry(ctx, func() error {
		return q.QueryRow(ctx, `
			INSERT INTO drover_rows AS r (type, shard, entity, key, value) VALUES ('', 0, '', $1, $2)
			ON CONFLICT (type, shard, entity, key) DO UPDATE SET value = r.value
			RETURNING value`, []byte(key), value).Scan(&stored)
	})
	return stored, err
}

// checkClaim returns errUnclaimed or a MismatchError unless the database belongs to the cluster.
func checkClaim(ctx context.Context, q querier, ours Cluster) error {
	var record []byte
	err := retry(ctx, func() error {
		return q.QueryRow(ctx, `SELECT value FROM drover_rows WHERE `+setting, []byte(clusterKey)).Scan(&record)
	})
	if errors.Is(err, pgx.ErrNoRows) {
		return errUnclaimed
	}
	if err != nil {
		return err
	}
	return matches(record, ours)
}

func matches(record []byte, ours Cluster) error {
	theirs, err := parseCluster(record)
	if err == nil && theirs.ID != ours.ID {
		return &MismatchError{Theirs: theirs, Ours: ours}
	}
	return err
}

// identify returns the ID of the database, and gives it one if it has none.
func identify(ctx context.Context, q querier) (id sharding.Incarnation, err error) {
	text, err := putOnce(ctx, q, idKey, []byte(sharding.NewIncarnation().String()))
	if err != nil {
		return id, err
	}
	if id, err = sharding.ParseIncarnation(string(text)); err != nil {
		return id, fmt.Errorf("its ID in drover_rows is damaged: %w", err)
	}
	return id, nil
}

// ID identifies the database. It is in the tables, so it is the same on replicas and in dumps.
func (s *Store) ID() sharding.Incarnation { return s.id }

// Join tells the store that a cluster has accepted its node. Until then it serves nothing. It does not block.
func (s *Store) Join(id sharding.Incarnation) {
	s.cluster.CompareAndSwap(nil, &Cluster{ID: id, Name: s.cfg.Cluster.Name})
}

// claim binds the database to the node's cluster, once in the life of the store.
func (s *Store) claim(ctx context.Context) error {
	if s.claimed.Load() {
		return nil
	}
	ours := s.cluster.Load()
	if ours == nil {
		return fmt.Errorf("%w: %w", journal.ErrUnavailable, errNoCluster)
	}
	ctx, cancel := context.WithTimeout(ctx, slowAfter)
	defer cancel()
	record, err := putOnce(ctx, s.pool, clusterKey, ours.record())
	if err == nil {
		err = matches(record, *ours)
	}
	if err != nil {
		return s.notOurs(err)
	}
	s.claimed.Store(true)
	return nil
}

// notOurs reports why the claim could not be made or confirmed.
func (s *Store) notOurs(err error) error {
	_, mismatch := errors.AsType[*MismatchError](err)
	if !mismatch && !errors.Is(err, errUnclaimed) {
		return s.unread(err)
	}
	err = fmt.Errorf("%s: %w", describe(s.pool.Config().ConnConfig), err)
	s.logNotOurs.Do(func() { s.cfg.Logger.Error("this node may not use its database", "reason", err) })
	if mismatch && s.cfg.OnMismatch != nil {
		s.cfg.OnMismatch(err)
	}
	return fmt.Errorf("%w: %w", journal.ErrUnavailable, err)
}
