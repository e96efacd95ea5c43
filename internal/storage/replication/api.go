package replication

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Config configures a Machine. A zero limit takes its default.
type Config struct {
	Self  sharding.Member
	Store sharding.Incarnation
	// MaxJoins is how many snapshots this node sends at once, and how many it receives; default 4. See priority.
	MaxJoins int
	// MaxLog bounds the bytes of records that this node keeps for all joiners; default 1 GiB.
	MaxLog int64
	// MaxTail bounds the bytes of committed records that this node keeps for former replicas; default 128 MiB.
	MaxTail int64
	// Timeout is how long a follower may delay a record; default 1 s. It grows while this node's own disk stalls, and
	// does not apply to a follower that is suspected. All other durations derive from it.
	Timeout time.Duration
	Off     Mutations
}

// Mutations lists the rules that a mutation test can disable. Each comment describes the resulting bug.
type Mutations struct {
	CountFirst  bool // C1: count a joiner only once the map has it in the set
	CountLast   bool // C1: stop counting a follower before its removal is committed
	FirstRecord bool // C3: serve a new owner's log before the set has it
	ApplyEarly  bool // C4: apply records that are not committed
	Order       bool // C5: accept the pieces of a snapshot in any order
	Terms       bool // accept the records of a former owner
	Yield       bool // let an owner with an old disk truncate the records that it lacks
	Roster      bool // keep only the members' stores in the roster
	Minimum     bool // C6: commit with a set below the minimum
	Retain      bool // C6: remove a stalled replica that the minimum needs
	Compare     bool // C6: remove replicas before the owner has compared logs with one
	Rebuild     bool // C6: wait for that comparison even with a log that is proven complete
	Lineage     bool // C6: accept a proof from before the store may have lost writes
	Stamp       bool // C6: record the lineage in a replica that is not confirmed
	Resume      bool // C7: catch up from a position without comparing hashes
	KeepFormer  bool // C8: wipe a former replica before it is replaced
	Handover    bool // C9: keep a shard whose disk is faulty
	Verify      bool // C8: overwrite a complete replica from an unverified one
	Evict       bool // C10: keep a replica on an unhealthy node
	Floor       bool // C10: evict it even if that leaves one replica, or fewer than the minimum
}

// Head is the durable metadata of a replica. A shard that has never had a second replica has none.
type Head struct {
	// Term is the newest term that the replica has accepted. It ignores the messages of earlier ones.
	Term Term `cbor:"0,keyasint"`
	// Applied is the last record that is applied to the rows. All records up to it are committed.
	Applied Mark `cbor:"1,keyasint"`
	// Filling is true until the last piece of a snapshot is written.
	Filling bool `cbor:"2,keyasint,omitempty"`
	// CompleteAt is the position that the log must reach before the replica is complete. The pieces of a snapshot are
	// read at different times, and the records up to here make them consistent.
	CompleteAt Position `cbor:"3,keyasint,omitempty"`
	// Life and Number are those of the newest protocol.Copies that the replica was written under. Life rises when the
	// shard's state is given up, and Number when its set changes.
	Life   uint64 `cbor:"4,keyasint,omitempty"`
	Number uint64 `cbor:"5,keyasint,omitempty"`
	// Corrupt is true if rows have failed their checksum.
	Corrupt bool `cbor:"6,keyasint,omitempty"`
	// Lags is true while a joiner has no record of Term yet, so a replica of an older term may have more.
	Lags bool `cbor:"7,keyasint,omitempty"`
	// Lineage is that of the store when the replica was last confirmed.
	Lineage Lineage `cbor:"8,keyasint,omitempty"`
}

// isCompleteAt reports whether a replica with this head is complete if its log ends at end.
func (h Head) isCompleteAt(end Position) bool { return !h.Filling && end >= h.CompleteAt }

// Kept is a replica as it is stored on a disk: its head, and the records after Head.Applied.
type Kept struct {
	Place Place
	Head  Head
	Log   []Record
}

// Event is an input of the machine.
type Event interface{ event() }

// Command is an output of the machine. The shell runs commands in order.
type Command interface{ command() }

// The events.
type (
	// Loaded carries the contents of the disk: at the start, and when the disk is back after Lost.
	Loaded struct {
		Replicas []Kept
		Lineage  Lineage
		Holders  []Holder // from its roster, since the map does not name nodes that are down
	}
	// Lost reports that the disk has failed. The outcome of the pending writes is unknown.
	Lost struct{}
	// Written reports that the next Count Write commands are done. Writes finish in order.
	Written struct{ Count int }
	// Ticked advances the time. While the machine is Busy, it must come at least ten times per Config.Timeout.
	Ticked struct{}
	// MapChanged carries changed records of the shard map. The machine gets them before the region does.
	MapChanged struct {
		Type    sharding.TypeName
		Shards  uint32 // the type's number of shards
		Initial uint32 // the number that it was created with, if it has been doubled
		Records []protocol.ShardRecord

		KeySeparator string // of the type
	}
	// MapAdvanced follows the MapChanged events of a revision, and lists all members of the map.
	MapAdvanced struct {
		Cluster  sharding.Incarnation
		Revision uint64
		Members  []protocol.MemberRecord
		Drops    []protocol.Drop
	}
	// Opened reports that the entities of a shard need its log. They may read once Advanced.Applied has reached the
	// log's End.
	Opened struct {
		Place Place
		Epoch sharding.Epoch
	}
	// Appended adds a record after End. It is ignored unless the log is open under Epoch.
	Appended struct {
		Place Place
		Epoch sharding.Epoch
		Rows  []Row
		// Batched lets the record wait for the next Flush.
		Batched bool
	}
	// Flush writes and sends the batched records of all shards.
	Flush struct{}
	// Received carries a message of an authenticated peer. Refuses is why this node rejects writes, or empty.
	Received struct {
		From    sharding.Member
		Message *Message
		Refuses string
	}
	// Scanned answers Scan. Next is where to continue, or nil after the last row. Failure is why the scan failed, or
	// empty.
	Scanned struct {
		Scan    Scan
		Rows    []Row
		Next    []byte
		Failure string
	}
	// Polled reports the disk's health. Refuses is why the disk rejects writes, or empty.
	Polled struct{ Refuses string }
	// Verified reports that a read has found a shard's rows corrupt, or that a read of all of them has succeeded.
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
	// Write changes a replica on the disk atomically, in the order of the fields.
	Write struct {
		Place Place
		Wipe  bool       // delete the rows and the head
		Unlog []Position // records to delete from the stored log
		Apply []Record   // records to apply to the rows
		Log   []Record   // records to add to the stored log
		Head  *Head      // the new head; nil if the replica has none
		// Roster replaces the store's roster. A write that has nothing else has no Place.
		Roster *Roster
		// Revision, unless it is 0, raises that of the store's roster.
		Revision uint64
		// Lazy lets the write finish as soon as it is readable. It must be durable once a later write is. A write that
		// adds or truncates records is never lazy.
		Lazy bool
	}
	// Send sends a message, which may be lost. Bulk messages use a separate connection.
	Send struct {
		To      sharding.Member
		Message *Message
		Bulk    bool
	}
	// ToCoordinator sends a message to the leader. The machine repeats it for as long as it is needed.
	ToCoordinator struct{ Message protocol.Message }
	// Scan asks for the next rows of a shard in their current state. The shell limits the rate of a snapshot by
	// delaying its answer.
	Scan struct {
		Place Place
		Try   uint64
		From  []byte // Scanned.Next; nil: the beginning
		// Verify asks for a check of all rows instead. The answer has none.
		Verify bool
	}
	// Advanced reports that the records up to Committed are committed, so their writes may be acknowledged. Those up
	// to Applied can also be read from the rows. Applied never exceeds Committed.
	Advanced struct {
		Place              Place
		Committed, Applied Position
	}
	// Ended reports that a log accepts no more records: the disk was Lost, or this node's epoch is over. The outcome
	// of its uncommitted records is unknown.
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
