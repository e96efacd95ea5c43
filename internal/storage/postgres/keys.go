package postgres

import (
	"context"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/sharding"
)

// A new cluster that adopts the tables must find each entity in its shard, so they record a type's key separator. The
// record is a setting like the claim (binding.go), and a type without one has no separator.
//
// A node writes it after it has opened a shard and before it writes to it. Only then does it know that the cluster has
// accepted its separator, and that the type has not been dropped.

// keyVersion is recorded with the first separator. The tables are the same, but an older release would misplace rows.
const keyVersion = 3

func separatorKey(t sharding.TypeName) []byte { return []byte("key_separator " + t) }

// separators has those that this node is to record.
type separators struct {
	wanted   sync.Map // sharding.TypeName to string
	recorded sync.Map // the same keys; see forgetMetadata
}

// UseKeySeparator declares that of a type, before any of its shards is opened. found is the type's layout.
func (s *Store) UseKeySeparator(t sharding.TypeName, separator string, found Layout) {
	if separator != "" || found.KeySeparator != "" {
		s.separators.wanted.Store(t, separator)
	}
}

// recordSeparator makes the record of a type agree with UseKeySeparator.
func (s *Store) recordSeparator(t sharding.TypeName) error {
	separator, wanted := s.separators.wanted.Load(t)
	if _, recorded := s.separators.recorded.Load(t); !wanted || recorded {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, slowAfter)
	defer cancel()
	err := retry(ctx, func() error { return writeSeparator(ctx, s.pool, t, separator.(string)) })
	if err != nil {
		return s.unread(err)
	}
	s.separators.recorded.Store(t, true)
	return nil
}

func writeSeparator(ctx context.Context, e executor, t sharding.TypeName, separator string) error {
	if separator == "" {
		_, err := e.Exec(ctx, `DELETE FROM drover_rows WHERE `+setting, separatorKey(t))
		return err
	}
	if _, err := e.Exec(ctx, raiseVersion, keyVersion); err != nil {
		return err
	}
	_, err := e.Exec(ctx, `
		INSERT INTO drover_rows (type, shard, entity, key, value) VALUES ('', 0, '', $1, $2)
		ON CONFLICT (type, shard, entity, key) DO UPDATE SET value = excluded.value`,
		separatorKey(t), []byte(separator))
	return err
}

func readSeparator(ctx context.Context, q querier, t sharding.TypeName) (string, error) {
	values, err := collect(ctx, q, pgx.RowTo[[]byte], `SELECT value FROM drover_rows WHERE `+setting, separatorKey(t))
	if len(values) == 0 {
		return "", err
	}
	return string(values[0]), err
}
