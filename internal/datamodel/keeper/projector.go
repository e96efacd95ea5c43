package keeper

import (
	"context"
	"encoding/binary"
	"log/slog"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// Projector adds the rows of indexes and feeds to the record of one call of Handle. Its answers do not change during
// the call. A state is given as in its row, without the version, and is nil if there is none.
type Projector interface {
	// Reserve bounds the bytes that it adds for the state.
	Reserve() int
	// CheckState returns an error if a new state exceeds a limit of an index that the old one does not.
	CheckState(old, state []byte) error
	// CheckEntry does the same for an entry. In either case, it returns the bytes that the change adds.
	CheckEntry(EntryChange) (size int, refusal error)
	// Changed ends the call, if it has written anything.
	Changed(Changes)
}

// NoProjections is the Projector of a host without indexes and feeds.
type NoProjections struct{}

// Reserve implements Projector, as do the following methods.
func (NoProjections) Reserve() int { return 0 }

func (NoProjections) CheckState(_, _ []byte) error        { return nil }
func (NoProjections) CheckEntry(EntryChange) (int, error) { return 0, nil }
func (NoProjections) Changed(Changes)                     {}

// Changes describes a record.
type Changes struct {
	StateChanged    bool
	OldState, State []byte // both nil for a kind with events
	OldUnknown      bool   // OldState may differ from the stored one
	OldCorrupt      bool   // the entity knows the stored one's version, but could not decode it
	Logged          bool   // the log has new entries
	Entries         []EntryChange
	OldTask, Task   TaskState

	Version int    // of the stored state afterwards; 0 if unknown
	ByCode  bool   // turns of one release have made the changes, and not an operator
	Release string // that release, or for a compiled-in kind Source.Schema
}

// EntryChange is a change of an entry of a collection. The values are JSON, or nil if there is no entry.
type EntryChange struct {
	Collection, Key string
	Old, Value      []byte
}

// TaskState says how the rows of an entity's collections differ from its entries. It is stored.
type TaskState uint8

// The states.
const (
	NoTask    TaskState = 0
	Clearing  TaskState = 1 // they are left over from a deletion
	Reverting TaskState = 2 // they are a mixture of old and new
)

// Source is a new Keeper that serves the indexes and feeds of its kind. It is safe for concurrent use, as long as
// Export gets no log.
type Source interface {
	Exporter
	// Capabilities returns the names of a compiled-in kind's effects, and whether it has events.
	Capabilities() (effects []string, hasEvents bool)
	// StateVersion returns the version of a compiled-in kind's state.
	StateVersion() int
	// Schema identifies the fields and the version of a compiled-in kind's state, and its declared types of entries.
	Schema() string
	// Upgrade returns what a compiled-in kind makes of the row of a state, and of some entries of one collection.
	Upgrade(row []byte, collection string, entries []contract.Item) Upgrading
	// IndexedJSON converts a state, or returns nil. It runs none of the kind's code, so all releases agree.
	IndexedJSON(state []byte) []byte
	// RunEffect makes one attempt at an effect of a compiled-in kind, with a message in JSON.
	RunEffect(ctx context.Context, log *slog.Logger, name string, message []byte, key string) error
}

// Upgrading is what an upgrade would store.
type Upgrading struct {
	State       []byte // as JSON; nil: it is unchanged
	Writes      []contract.Write
	Collections []string // whose entries the code upgrades
	Failed      bool     // it cannot be told
}

// StateIn returns the state in the value of its row.
func StateIn(row []byte) []byte {
	_, used := binary.Uvarint(row)
	return row[max(used, 0):]
}

// RecentEvents returns the range of keys, and the number, of the events that the stored state does not include.
func RecentEvents(meta []byte) (from, to []byte, n int) {
	var m struct {
		Event  uint64 `cbor:"2,keyasint"`
		Stated uint64 `cbor:"3,keyasint"`
	}
	if cbor.Unmarshal(meta, &m) != nil || m.Event <= m.Stated {
		return nil, nil, 0
	}
	after := func(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{sharding.Aside}, number+1) }
	return after(m.Stated), after(m.Event), int(m.Event - m.Stated)
}
