package journal

import (
	"context"

	"github.com/droverhq/drover/sharding"
)

// Snapshotter is a Store that can read many shards as of one moment.
type Snapshotter interface {
	// NewSnapshot does whatever is slow, such as connecting, so that Pin is quick.
	NewSnapshot(ctx context.Context) (Snapshot, error)
}

// Snapshot is a view of a store that does not change. It is not safe for concurrent use.
type Snapshot interface {
	// Pin chooses the moment. It is called once, before Scan. The view has every record that is durable by then, and
	// applied if its log is Lagging.
	Pin(ctx context.Context) error
	// Scan is like Reader.Scan, also for a shard that has left the node since Pin. at is the position that its log had
	// then. A store that may have gone back, as a database does in a failover, fails if the view is older.
	// The rows of an entity are consecutive, and ordered by key.
	Scan(ctx context.Context, p Place, at Position, each func(Row) error) error
	// Close releases the view. The store's Close may wait for it.
	Close()
}

// Blockable is a Store whose shards cannot commit while they have too few replicas.
type Blockable interface {
	// Blocked reports whether a shard that this node owns cannot commit, although its whole log can be read. It then
	// returns the changes, in order, that a snapshot which is pinned afterwards may lack. Some may be acknowledged
	// writes of a former owner.
	Blocked(p Place, e sharding.Epoch) (unapplied []Row, blocked bool)
}

// Shared is a Store that all nodes use, so each can read the shards of the others.
type Shared interface {
	Snapshotter
	// AllowSplits keeps releases that do not know of splits from using the store.
	AllowSplits(ctx context.Context) error
	// OwnRow returns the committed value of a row of the shard itself, or nil.
	OwnRow(ctx context.Context, p Place, key []byte) ([]byte, error)
}
