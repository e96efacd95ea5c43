// Package journal is where what entities keep lives: one interface, one suite that every store passes (journaltest).
//
// A store has a log for each shard. A log is a row of records with contiguous positions, and a record is what one
// message has changed: rows, each under a key of its entity. The store applies the records in order, so that it can
// be asked for the rows as they are now.
//
// The owner of a shard opens its log under the epoch of its ownership. From then on the store refuses what comes under
// an older epoch, whatever that owner believes.
//
// This package knows nothing of what rows mean, of leases or of other nodes.
package journal

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// The stores and the machine of copies share these.
type (
	// Place names a shard of a type.
	Place = replication.Place
	// Position is that of a record in its shard's log.
	Position = replication.Position
	// Row is a value under a key of an entity.
	Row = replication.Row
)

// The limits of every store.
const (
	MaxRecord = 16 << 20 // bytes of all rows of a record, keys and ids included
	MaxKey    = 2 << 10  // bytes of a row's key
)

// Why a store does not take a record or gives no rows.
var (
	// ErrFenced: another owner has opened the log under a newer epoch. This one may go on with nothing.
	ErrFenced = errors.New("a newer owner of the shard has opened its log")
	// ErrUnavailable: nothing has been written, and the same may succeed later. The error says what has to be done.
	ErrUnavailable = errors.New("the store is not accepting writes")
	// ErrLost: nobody knows whether the latest records are durable. The log has to be opened anew.
	ErrLost = errors.New("the latest records may be lost")
	// ErrDamaged: the rows that are asked for cannot be read, and asking again does not help. Others can.
	ErrDamaged = errors.New("state on the disk of this node is damaged")
	// ErrTooLarge: the record passes a limit and has not been written.
	ErrTooLarge = errors.New("too large")
)

// ErrDiskFull is an ErrUnavailable that lasts until an operator frees space. Older releases match its text.
var ErrDiskFull = reason.With(reason.DiskFull, fmt.Errorf("%w: the disk of data_dir is full", ErrUnavailable))

// Cause gives the words of an ErrUnavailable alone, for a sentence that has said already that nothing is taken.
func Cause(err error) string { return strings.TrimPrefix(err.Error(), ErrUnavailable.Error()+": ") }

// Store keeps logs. All its methods may be called by many at a time.
type Store interface {
	// Open gives the log of a shard to its owner under an epoch, which is durable by then. An epoch older than one that
	// the store has seen is ErrFenced. The log that was open before, if any, is fenced: what its owner has appended and
	// not heard of may be there or not.
	//
	// durable is called, one call at a time and in order, when more of the log has become durable, with the last such
	// position; or with an error, once: what lies behind the last position that it named is ErrLost or ErrFenced, and
	// the log takes no more. It must not block, and not call the log's Append or the store's Close.
	Open(ctx context.Context, p Place, e sharding.Epoch, durable func(Position, error)) (Log, error)
	// Stirring gives those of the shards that have rows of their own, not counting those aside, in order. Nothing is
	// opened for that.
	Stirring(ctx context.Context, t sharding.TypeName, shards []sharding.ShardID) ([]sharding.ShardID, error)
	// List gives the entities that have rows, ordered by shard and by the bytes of the id. Nothing is opened for that.
	// Its cost depends on the limit and the number of shards, not on the number of rows. See also Applying.
	List(ctx context.Context, q Listing) ([]Listed, error)
	// Drop forgets a shard's rows. Its epoch stays known. Nobody may have the log open.
	Drop(ctx context.Context, p Place) error
	// Refuses says why the store takes no changes at present, and wraps ErrUnavailable; nil: it takes them, as far as
	// it knows. It waits for nothing.
	Refuses() error
	// Close ends all logs, once what they have taken is durable.
	Close() error
}

// Log is the log of one shard in the hands of one owner.
type Log interface {
	Reader
	// Append adds a record at the end and gives its position. It does not wait for the record to be durable: Durable
	// tells, and the function that was given to Open. The rows belong to the log from then on.
	//
	// It blocks while more waits to be written than the store has room for. After ErrUnavailable or ErrTooLarge the log
	// is as it was before.
	Append(rows []Row) (Position, error)
}

// Reader is a Log without Append.
type Reader interface {
	// Durable is the position up to which all is durable.
	Durable() Position
	// Rows gives the rows of an entity in the order of their keys, beginning with key from, and at most as many as most
	// says (0: all). Every record up to after counts, durable or not, and later ones may. Rows aside, whose keys begin
	// with sharding.Aside, are left out and cost nothing, unless from is such a key.
	Rows(ctx context.Context, after Position, entity string, from []byte, most int) ([]Row, error)
	// Select returns the rows of an entity that a query selects. It waits for no record: it shows those that are
	// durable, or for a Lagging log applied, and may show later ones.
	Select(ctx context.Context, entity string, q Query) ([]Row, error)
	// Entities gives the ids of entities that have rows, in an order of the store's own, beginning behind the id after.
	Entities(ctx context.Context, after string, most int) ([]string, error)
	// Scan gives all rows of the shard to each, up to its first error, in any order. The shard's own rows and those
	// aside are among them. They are as they were behind one record, which is after or a later one. Appends go on
	// meanwhile, and a scan that has begun outlives its log. each may keep a row, but not change it.
	Scan(ctx context.Context, after Position, each func(Row) error) error
	// Close gives the log back. What it has taken becomes durable all the same, but nobody is told.
	Close()
}

// Lagging is a Log that applies records to its rows some time after they are durable. Its Rows waits for that.
type Lagging interface {
	// Applied is the position up to which the rows have all records.
	Applied() Position
	// AppliedRows is Rows, but waits only for the records up to after.
	AppliedRows(ctx context.Context, after Position, entity string, from []byte, most int) ([]Row, error)
}

// IsAside says that a row with the key lies aside.
func IsAside(key []byte) bool { return len(key) > 0 && key[0] == sharding.Aside }

// CheckRows holds a record against the limits.
func CheckRows(rows []Row) (size int, err error) {
	for _, r := range rows {
		if len(r.Key) > MaxKey {
			return 0, fmt.Errorf("%w: a key has %d bytes, and at most %d are kept", ErrTooLarge, len(r.Key), MaxKey)
		}
		size += len(r.Entity) + len(r.Key) + len(r.Value)
	}
	if size > MaxRecord {
		return 0, fmt.Errorf("%w: one message changes %d bytes of its entity, and at most %d are kept",
			ErrTooLarge, size, MaxRecord)
	}
	return size, nil
}
