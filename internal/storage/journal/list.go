package journal

import (
	"strings"

	"github.com/droverhq/drover/sharding"
)

// Listing selects entities for Store.List.
type Listing struct {
	Type        sharding.TypeName
	First, Last sharding.ShardID // both included
	After       string           // in shard First, only greater ids
	Prefix      string           // of the ids
	Limit       int              // at least 1
	// Probe is the key of a row whose presence is reported, and Fetch that of a row whose value is. Neither is empty,
	// and Fetch is less than Probe.
	Probe, Fetch []byte
	// Omit, if set, lets the store leave out an entity that lacks the row Probe, and for whose Listed.Fetched it
	// returns true. Those do not count towards Limit.
	Omit func(fetched []byte) bool
}

// Listed is an entity that has at least one row.
type Listed struct {
	Shard   sharding.ShardID
	ID      string
	Probed  bool   // it has the row Listing.Probe
	Fetched []byte // the value of its row Listing.Fetch; nil if it has none
}

// From returns the least id that the listing admits in a shard. It is never empty, which excludes the shard's own rows.
func (q Listing) From(shard sharding.ShardID) string {
	if shard == q.First {
		return max(q.Prefix, q.After+"\x00")
	}
	return max(q.Prefix, "\x00")
}

// Matches reports whether an id has the prefix.
func (q Listing) Matches(id string) bool { return strings.HasPrefix(id, q.Prefix) }

// Applying is a Store whose List may lack durable records, because it applies them to its rows later. Its List may
// also show rows that the next Open discards. List is exact once its open Log has read the shard's own rows.
type Applying interface {
	// Behind reports whether a shard may have records that are not applied yet.
	Behind(Place) bool
}
