package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// sampleSize is how many of a type's first entities a Layout has.
const sampleSize = 128

// maxSamplePages bounds the search for that many different shard keys. Each page finds at least one.
const maxSamplePages = 32

// Layout tells from a type's rows which number of shards they were written with. The tables do not record it: earlier
// releases would not maintain a record, and the rows cannot be out of date.
//
// It has the first entities and the last one. A wrong number that divides the right one misplaces the last entity, if
// it misplaces any. Any other wrong number misplaces each entity with a probability of at least 1/2.
//
// A type that has been resharded has markers instead. Any number that doubling reaches from its first one fits.
type Layout struct {
	sample []journal.Listed
	Split  *layout.Layout // nil unless the type has been resharded
	// KeySeparator is the recorded one. It means nothing unless the type has rows.
	KeySeparator string
}

// Layout reads the layout of a type. It needs no claim on the database.
func (s *Store) Layout(ctx context.Context, t sharding.TypeName) (Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	l, err := readLayout(ctx, s.pool, t)
	return l, plain(err)
}

func readLayout(ctx context.Context, q querier, t sharding.TypeName) (l Layout, err error) {
	if l.KeySeparator, err = readSeparator(ctx, q, t); err != nil {
		return l, err
	}
	if l.Split, err = readSplits(ctx, q, t, l.KeySeparator); err != nil || l.Split != nil {
		return l, err
	}
	if more, err := l.readSample(ctx, q, t); err != nil || !more {
		return l, err
	}
	var shard int64
	var id []byte
	err = retry(ctx, func() error {
		return q.QueryRow(ctx, `
			SELECT shard, entity FROM drover_rows WHERE type = $1 AND entity <> ''
			ORDER BY shard DESC, entity DESC LIMIT 1`, string(t)).Scan(&shard, &id)
	})
	if errors.Is(err, pgx.ErrNoRows) { // they were deleted meanwhile
		return Layout{}, nil
	}
	l.sample = append(l.sample, journal.Listed{Shard: sharding.ShardID(shard), ID: string(id)})
	return l, err
}

// readSample reads the first entities, and reports whether there may be more. It takes one of each shard key, since the
// others would prove nothing.
func (l *Layout) readSample(ctx context.Context, q querier, t sharding.TypeName) (more bool, _ error) {
	listing := journal.Listing{Type: t, Last: sharding.MaxShards - 1, Limit: sampleSize}
	key := func(e journal.Listed) string { return sharding.ShardKey(e.ID, l.KeySeparator) }
	for pages := 0; pages < maxSamplePages && len(l.sample) < sampleSize; pages++ {
		page, err := list(ctx, q, listing)
		l.sample = slices.CompactFunc(append(l.sample, page...), func(a, b journal.Listed) bool {
			return a.Shard == b.Shard && key(a) == key(b)
		})
		if err != nil || len(page) < sampleSize {
			return false, err
		}
		last := page[len(page)-1]
		if listing.First, listing.After = last.Shard, last.ID; key(last) != last.ID {
			listing.After = max(last.ID, key(last)+l.KeySeparator+"\xff")
		}
	}
	return true, nil
}

// Fits reports whether a type with that many shards finds its entities.
func (l Layout) Fits(shards uint32) bool {
	if l.Split != nil {
		return layout.Reaches(l.Split.Initial(), shards)
	}
	return !slices.ContainsFunc(l.sample, func(e journal.Listed) bool {
		return sharding.ShardOfEntity(e.ID, l.KeySeparator, shards) != e.Shard
	})
}

// Counts returns the smallest numbers of shards that fit. A few entities may fit several, and any of these is safe.
// There is none if the type has no entities, or if an earlier release let it run with a wrong number.
func (l Layout) Counts() []uint32 {
	const most = 4
	if l.Split != nil {
		return []uint32{l.Split.Count()}
	}
	counts := []uint32{}
	for n := uint32(1); n <= sharding.MaxShards && len(counts) < most && len(l.sample) > 0; n++ {
		if l.Fits(n) {
			counts = append(counts, n)
		}
	}
	return counts
}

// String returns Counts for a message.
func (l Layout) String() string {
	counts := l.Counts()
	if len(counts) == 0 {
		return "unknown"
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(counts), "[]"), " ", " or ")
}

// ErrMixedLayout says that no number of shards finds all entities of a type. It is no reason to refuse the type, since
// no setting would cure it.
var ErrMixedLayout = errors.New("its rows were written with different numbers of shards, so some entities cannot " +
	"be found or exist twice")

// Hint returns the next step after an error of Check other than ErrMixedLayout.
func (l Layout) Hint(separator string) string {
	if separator != l.KeySeparator {
		return fmt.Sprintf("set key_separator = %q; to change it afterwards, restore a backup into an empty database",
			l.KeySeparator)
	}
	return "set shards to the number that the rows were written with; to change it afterwards, run " +
		"drover cluster reshard"
}

// Check returns an error unless a type with that many shards and that key separator finds its entities.
func (l Layout) Check(shards uint32, separator string) error {
	switch {
	case separator != l.KeySeparator && (len(l.sample) > 0 || l.Split != nil):
		return fmt.Errorf("its rows in the database were written with key_separator = %q, and the configuration has "+
			"key_separator = %q", l.KeySeparator, separator)
	case l.Fits(shards):
		return nil
	case len(l.Counts()) == 0:
		return ErrMixedLayout
	}
	return fmt.Errorf("its rows in the database were written with shards = %s, and the configuration has shards = %d",
		l, shards)
}
