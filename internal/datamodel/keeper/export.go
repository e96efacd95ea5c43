package keeper

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// Exporter is a Keeper that converts stored rows to JSON. It calls no service, and runs no command.
type Exporter interface {
	// Export may be called many times on a new Keeper, which is not used for anything else.
	Export(Stored) Exported
	// WrittenBy reports whether a release has written an entity, apart from writes that were reverted. meta and state
	// are the values under MetaKey and StateKey, list has the rows for which ListsHistory is true, and entries is the
	// sum in its catalog. before is the key of the state before the release's first write, or nil if that is unknown.
	// The kind does not matter.
	WrittenBy(meta []byte, list []sharding.Row, state []byte, entries uint64, release string) (
		before []byte, written bool)
	// ExportAlarm converts a row whose key begins with AlarmPrefix. The result does not depend on the kind.
	ExportAlarm(sharding.Row) (Alarm, error)
}

// Alarm is an alarm in an export or an import.
type Alarm struct {
	Name    string `cbor:"0,keyasint"`
	At      int64  `cbor:"1,keyasint"`           // ns since 1970
	Message []byte `cbor:"2,keyasint,omitempty"` // JSON
	Stored  []byte `cbor:"3,keyasint,omitempty"` // the payload of its command, if that is not JSON
}

// Stored has rows of one entity. It is sent between nodes.
type Stored struct {
	Meta  []byte `cbor:"0,keyasint,omitempty"` // the value under MetaKey
	State []byte `cbor:"1,keyasint,omitempty"` // the value under StateKey
	// Events are those that State does not include, in order.
	Events []sharding.Row `cbor:"2,keyasint,omitempty"`
	Log    []sharding.Row `cbor:"3,keyasint,omitempty"` // entries to convert
	// Foreign says that another kind has written State, which is then converted without its Go type.
	Foreign bool `cbor:"4,keyasint,omitempty"`
}

// Exported is the JSON form of Stored.
type Exported struct {
	Version    int              `cbor:"0,keyasint,omitempty"`
	State      []byte           `cbor:"1,keyasint,omitempty"` // nil: there is none, or it is unreadable
	Log        []contract.Entry `cbor:"2,keyasint,omitempty"`
	Unreadable string           `cbor:"3,keyasint,omitempty"` // why the state or an entry is missing
	HasEvents  bool             `cbor:"4,keyasint,omitempty"` // the kind has events, so no row has its whole state
}

// ETag identifies the value of the row under StateKey, which has the state's version and bytes.
func ETag(state []byte) string { return fmt.Sprintf("%016x", xxhash.Sum64(state)) }

// HashOfState identifies a state by its version and the value of its JSON. Unlike an etag, it ignores the spelling.
func HashOfState(version int, text []byte) string {
	return fmt.Sprintf("%d-%016x", version, jsonscan.Hash(text))
}
