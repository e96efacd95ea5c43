package replication

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Config makes a Machine. Zero limits take their defaults.
type Config struct {
	Self  sharding.Member
	Store sharding.Incarnation
	// AtOnce is how many shards this node sends at once, and how many it receives; default 4. See priority.
	AtOnce int
	// MaxLog bounds the bytes of records that this node keeps for all copies that join; default 1 GiB.
	MaxLog int64
	// MaxTail bounds the bytes of committed records that this node keeps for former replicas; default 128 MiB.
	MaxTail int64
	// Patience is how long a copy may hold up a record; default 1 s. All other times follow from it.
	Patience time.Duration
	Off      Mutations
}

// Mutations names the rules that a mutation test can take out.
type Mutations struct {
	CountFirst  bool // C1: count a copy only once the map has it in the set
	CountLast   bool // C1: stop counting a copy before its removal is committed
	FirstRecord bool // C3: serve what a new owner finds, before the set has it
	SureRows    bool // C4: write rows from records that are not sure
	Order       bool // C5: take pieces of a snapshot as they come
	Terms       bool // take records of an older owner
	Yield       bool // let an owner with an old disk cut off what it lacks
	Roster      bool // keep only the members' stores in the roster
	Minimum     bool // C6: commit with a set below the minimum
	Retain      bool // C6: remove a stalled replica that the minimum needs
	Compare     bool // C6: remove replicas before the owner has compared logs with one
	Rebuild     bool // C6: wait for that comparison even with a log that is proven complete
	Lineage     bool // C6: accept a proof from before the store may have lost writes
	Stamp       bool // C6: take a replica for complete that has not been in step with the set
	Resume      bool // C7: catch up from a position without comparing hashes
	KeepFormer  bool // C8: wipe a former replica before it is replaced
	Handover    bool // C9: keep a shard whose disk is faulty
	Verify      bool // C8: overwrite a complete replica from an unverified one
	Evict       bool // C10: keep a replica on an unhealthy node
	Floor       bool // C10: evict it even if that leaves one replica, or fewer than the minimum
}

// Head is what a disk keeps about its copy of a shard. A shard that has never had a second copy has none.
type Head struct {
	Term    Term `cbor:"0,keyasint"` // the newest that it has heard of
	Applied Mark `cbor:"1,keyasint"` // the rows have all records up to here
	// Filling says that the snapshot is not complete. A complete one has rows of several moments, and is a state that
	// the shard had once the records up to Whole follow it.
	Filling bool     `cbor:"2,keyasint,omitempty"`
	Whole   Position `cbor:"3,keyasint,omitempty"`
	// Life and Number are those of the newest protocol.Copies that it was written under.
	Life   uint64 `cbor:"4,keyasint,omitempty"`
	Number uint64 `cbor:"5,keyasint,omitempty"`
	// Corrupt says that rows have failed their checksum.
	Corrupt bool `cbor:"6,keyasint,omitempty"`
	// Lags says that the replica is joining and has no record of Term yet, so an older term may have more.
	Lags bool `cbor:"7,keyasint,omitempty"`
	// Lineage is that of the store when the replica was last known to be complete.
	Lineage Lineage `cbor:"8,keyasint,omitempty"`
}

// isWholeAt says that a copy whose log ends at a position is a state that its shard once had.
func (h Head) isWholeAt(end Position) bool { return !h.Filling && end >= h.Whole }

// Kept is a copy as a disk has it: its head, and the records behind Head.Applied.
type Kept struct {
	Place Place
	Head  Head
	Log   []Record
}

// Event happens to the machine.
type Event interface{ event() }

// Command is what the machine wants done, in order.
type Command interface{ command() }

// The events.
type (
	// Loaded tells what the disk has: at the start, and when it is back after Lost.
	Loaded struct {
		Copies  []Kept
		Lineage Lineage
		Holders []Holder // of its roster; the map does not name nodes that are down
	}
	// Lost says that the disk has failed. Nobody knows what has become of the writes that it has not answered.
	Lost struct{}
	// Written says that so many more Write commands are done, in their order.
	Written struct{ Count int }
	// Ticked carries the time, ten times a Patience or more often while the machine is Busy.
	Ticked struct{}
	// MapChanged has records of the shard map. The machine gets them before the region does.
	MapChanged struct {
		Type    sharding.TypeName
		Shards  uint32 // that the type has
		Initial uint32 // that it was created with, if it has been doubled
		Records []protocol.ShardRecord

		KeySeparator string // of the type
	}
	// MapAdvanced follows the records of a revision, and has all members of the map.
	MapAdvanced struct {
		Cluster  sharding.Incarnation
		Revision uint64
		Members  []protocol.MemberRecord
		Drops    []protocol.Drop
	}
	// Opened says that the entities of a shard need its log. They may read once Advanced shows its End.
	Opened struct {
		Place Place
		Epoch sharding.Epoch
	}
	// Appended adds a record behind End.
	Appended struct {
		Place Place
		Epoch sharding.Epoch
		Rows  []Row
		// Batched lets the record wait for the next Flush.
		Batched bool
	}
	// Flush writes and sends the batched records of all shards.
	Flush struct{}
	// Received is a message of an authenticated peer. Refuses is why this node's disk rejects writes.
	Received struct {
		From    sharding.Member
		Message *Message
		Refuses string
	}
	// Scanned answers Scan. Next is where to go on, and nil behind the last row. Failure says why there are no rows.
	Scanned struct {
		Scan    Scan
		Rows    []Row
		Next    []byte
		Failure string
	}
	// Polled has the disk's health: Refuses is why it takes no changes, or empty.
	Polled struct{ Refuses string }
	// Verified says that a read has found a shard's rows corrupt, or that a read of all of them has not.
	Verified struct {
		Place   Place
		Corrupt bool
	}
)

func (Loaded) event()      {}
func (Lost) event()        {}
func (Written) event()     {}
func (Ticked) event()      {}
func (MapChanged) event()  {}
func (MapAdvanced) event() {}
func (Opened) event()      {}
func (Appended) event()    {}
func (Flush) event()       {}
func (Received) event()    {}
func (Scanned) event()     {}
func (Polled) event()      {}
func (Verified) event()    {}

// The commands.
type (
	// Write changes a copy on the disk, wholly or not at all, in the order of the fields.
	Write struct {
		Place Place
		Wipe  bool       // the rows and the head go
		Unlog []Position // records that are kept beside the rows no longer
		Apply []Record   // whose rows are written
		Log   []Record   // that are kept beside the rows
		Head  *Head
		// Roster takes the place of the store's roster. A write that has nothing else has no Place.
		Roster *Roster
		// Revision, unless it is 0, raises that of the store's roster.
		Revision uint64
		// Lazy says that the write is done once it can be read. It has to be durable only when a later one is.
		Lazy bool
	}
	// Send sends a message, which may get lost. Bulk ones have a connection of their own.
	Send struct {
		To      sharding.Member
		Message *Message
		Bulk    bool
	}
	// ToCoordinator sends a message to the leader. The machine repeats it while it matters.
	ToCoordinator struct{ Message protocol.Message }
	// Scan asks for the next rows of a shard as they are now. The shell sets the pace of copying by when it answers.
	Scan struct {
		Place Place
		Try   uint64
		From  []byte // Scanned.Next; nil: the beginning
		// Verify asks for a check of all rows instead. The answer has none.
		Verify bool
	}
	// Advanced says that what rests on records up to Sure may leave, and that the rows have those up to Shown.
	Advanced struct {
		Place       Place
		Sure, Shown Position
	}
	// Ended says that a log takes no more: the disk was Lost, or else the shard has a newer owner.
	Ended struct {
		Place Place
		Lost  bool
	}
)

func (*Write) command()        {}
func (Send) command()          {}
func (ToCoordinator) command() {}
func (Scan) command()          {}
func (Advanced) command()      {}
func (Ended) command()         {}
