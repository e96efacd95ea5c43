package keeper

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/sharding"
)

// An operator reads and changes a stored state with an ordinary ask, whose payload is FormatData or FormatBulk and a
// DataRequest, and whose reply is FormatData and a DataReply. So a change is routed, fenced and committed like a
// command. No request has an idempotency key: repeating one finds nothing left to do.

// DataOp is an operation on a stored state.
type DataOp uint8

// The operations. Their numbers travel between nodes.
const (
	Put     DataOp = 1 // replaces the state; with ETag, only that one
	Import  DataOp = 2 // creates the state; replaces one only with its ETag, or with Force
	History DataOp = 3 // lists the states before Number, or with 0 from the present one on
	Revert  DataOp = 4 // puts the state that one of Number, Release and To chooses
	Purge   DataOp = 5 // takes one step of a purge; with Force, despite open Sends and effects

	// ImportParts is Import with log entries or alarms, and with or without a state. It is an operation of its own
	// so that an older release refuses it, instead of ignoring those.
	ImportParts DataOp = 6

	// ImportEntries imports Entries, whose keys are distinct. A reply with More refuses so many at once.
	ImportEntries DataOp = 7
	ListEntries   DataOp = 8 // returns the entries that Query selects, with More if there may be others

	// Upgrade takes the step of an upgrade at From. The outcome Conflict holds for all entities of the type.
	Upgrade DataOp = 9

	// RevertVersion is Revert to the latest state whose version is at most Version.
	RevertVersion DataOp = 10
)

// OlderOwner begins the error of an operation that needs an upgrade. Released versions send it, so it must not change.
const OlderOwner = "the release of the entity's owner does not know"

// NoState is the ETag of a Put or a Revert that applies only if the entity has no state.
const NoState = "none"

// DataRequest is an operation and its arguments.
type DataRequest struct {
	Op     DataOp `cbor:"0,keyasint"`
	DryRun bool   `cbor:"1,keyasint,omitempty"`
	Force  bool   `cbor:"2,keyasint,omitempty"`
	ETag   string `cbor:"3,keyasint,omitempty"`

	Version int    `cbor:"4,keyasint,omitempty"` // of State; 0: not given
	State   []byte `cbor:"5,keyasint,omitempty"` // valid JSON
	// Stored is the value of a state's row. It is written as it is, unless State is not its JSON form.
	Stored []byte `cbor:"6,keyasint,omitempty"`
	// StateHash is the jsonscan.Hash of a State that does not fit into the message beside Stored.
	StateHash uint64 `cbor:"7,keyasint,omitempty"`

	Number  uint64 `cbor:"8,keyasint,omitempty"`  // of a PastState
	Release string `cbor:"9,keyasint,omitempty"`  // whose writes are undone; with Force, also later ones
	To      int64  `cbor:"10,keyasint,omitempty"` // ms since 1970

	From []byte `cbor:"11,keyasint,omitempty"` // DataReply.From of the previous step

	Log        [][]byte `cbor:"12,keyasint,omitempty"` // the values of consecutive entries
	LogStart   uint64   `cbor:"13,keyasint,omitempty"` // the position of the first
	LogTrimmed bool     `cbor:"14,keyasint,omitempty"` // the entries before that were trimmed
	Alarms     []Alarm  `cbor:"15,keyasint,omitempty"`

	// CopyOfVersion is set if State equals an earlier state of another version than Version. It is that version.
	CopyOfVersion int `cbor:"16,keyasint,omitempty"`

	// LogOf is the HashOfState of the state that Log belongs to. Without a state in the request, it or ETag must match.
	LogOf string `cbor:"17,keyasint,omitempty"`

	Entries []Entry    `cbor:"18,keyasint,omitempty"`
	Query   EntryQuery `cbor:"19,keyasint,omitzero"`

	// The following fields need cluster version 12, since older releases ignore them.
	Run           string `cbor:"20,keyasint,omitempty"` // names the run of an Upgrade; see UpgradeRelease
	Shadow        bool   `cbor:"21,keyasint,omitempty"` // an Upgrade with DryRun calls the shadow
	DeleteCreated bool   `cbor:"22,keyasint,omitempty"` // a revert deletes an entity that was created since
}

// Entry is an entry of a collection.
type Entry struct {
	Collection string `cbor:"0,keyasint,omitempty"`
	Key        string `cbor:"1,keyasint"`
	Value      []byte `cbor:"2,keyasint"`
	ETag       string `cbor:"3,keyasint,omitempty"` // of the value that an import may replace
}

// EntryQuery selects a page of a collection.
type EntryQuery struct {
	Collection string `cbor:"0,keyasint"`
	Prefix     string `cbor:"1,keyasint,omitempty"`
	After      string `cbor:"2,keyasint,omitempty"`
	Limit      int    `cbor:"3,keyasint"`
}

// Outcome is what an operation has done, or with DryRun would do. The values appear in the HTTP API.
type Outcome string

// The outcomes. Those from Conflict on have changed nothing, and need the operator's attention.
const (
	Created        Outcome = "created"
	Replaced       Outcome = "replaced"
	Reverted       Outcome = "reverted"
	Deleted        Outcome = "deleted"
	Purged         Outcome = "purged"
	Upgraded       Outcome = "upgraded"
	Unchanged      Outcome = "unchanged"
	Conflict       Outcome = "conflict"
	NoEarlierState Outcome = "no-earlier-state"
	Rejected       Outcome = "rejected"
)

// CodePurged is the code of the refusal that a retry gets in the place of a reply that was purged.
const CodePurged = "purged"

// DataReply is the result of a DataRequest.
type DataReply struct {
	Outcome Outcome `cbor:"0,keyasint,omitempty"`
	Detail  string  `cbor:"1,keyasint,omitempty"` // why nothing was changed
	ETag    string  `cbor:"2,keyasint,omitempty"` // of the state afterwards

	// States is a page of History, newest first; or the state that Revert has used, without its value.
	States    []PastState   `cbor:"3,keyasint,omitempty"`
	Next      uint64        `cbor:"4,keyasint,omitempty"` // the Number for the next page; 0: there is none
	Retention time.Duration `cbor:"5,keyasint,omitempty"`
	Releases  []string      `cbor:"6,keyasint,omitempty"` // that Revert has found in the history; "": unknown

	More bool   `cbor:"7,keyasint,omitempty"` // Purge or Upgrade needs another step
	From []byte `cbor:"8,keyasint,omitempty"`

	// LostFrom is the time of the first write before DataRequest.To that a forced Revert has discarded, or 0.
	LostFrom int64 `cbor:"9,keyasint,omitempty"`
	// HistoryGap is set with NoEarlierState if the state may have existed, but the history lacks it.
	HistoryGap bool `cbor:"10,keyasint,omitempty"`

	LogEntries int `cbor:"11,keyasint,omitempty"` // that ImportParts has added
	Alarms     int `cbor:"12,keyasint,omitempty"` // that it has set

	Outcomes []Outcome `cbor:"13,keyasint,omitempty"` // one for each of DataRequest.Entries, unless Outcome is set
	Entries  []Entry   `cbor:"14,keyasint,omitempty"` // of ListEntries

	Reason reason.Code `cbor:"15,keyasint,omitempty"` // of Detail; older releases ignore it

	// The versions of the state before and after Upgrade; 0: it has none, or that is unknown.
	OldVersion int `cbor:"16,keyasint,omitempty"`
	Version    int `cbor:"17,keyasint,omitempty"`
	Changed    int `cbor:"18,keyasint,omitempty"` // the entries that Upgrade has changed

	Warning string `cbor:"19,keyasint,omitempty"` // about a state that was stored all the same

	Clock Clock `cbor:"20,keyasint,omitzero"` // after a step of Purge
}

// EncodeData encodes a request or a reply as a payload.
func EncodeData[T DataRequest | DataReply](f sharding.Format, v T) []byte { return encode(f, v) }

func encode(f sharding.Format, v any) []byte {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("keeper: " + err.Error()) // it has only bytes and numbers
	}
	return append(append(make([]byte, 0, 1+len(b)), byte(f)), b...)
}

// IsData reports whether a payload has one of the formats of EncodeData.
func IsData(payload []byte) bool {
	return HasFormat(payload, FormatData) || HasFormat(payload, FormatBulk)
}

// DecodeData reverses EncodeData.
func DecodeData[T DataRequest | DataReply](payload []byte) (v T, err error) {
	if !IsData(payload) {
		return v, errors.New("the payload is no request or reply about a stored state")
	}
	if err := cbor.Unmarshal(payload[1:], &v); err != nil {
		return v, fmt.Errorf("a request or reply about a stored state cannot be read: %w", err)
	}
	return v, nil
}

// What an operator writes has one of these in the place of a release.
const (
	ByPut     = "drover:put"
	ByImport  = "drover:import"
	ByRevert  = "drover:revert"
	ByDelete  = "drover:delete"
	ByUpgrade = "drover:upgrade"
)

// UpgradeRelease returns the name under which a run of an upgrade writes. Runs without a name share ByUpgrade.
func UpgradeRelease(run string) string { return strings.TrimSuffix(ByUpgrade+":"+run, ":") }

// IsUpgrade reports whether a release is a run of an upgrade.
func IsUpgrade(release string) bool {
	return release == ByUpgrade || strings.HasPrefix(release, ByUpgrade+":")
}

// PastState is a state in a DataReply. Times are in ms since 1970, and 0 if they are unknown.
type PastState struct {
	Number   uint64 `cbor:"0,keyasint,omitempty"` // 0: the present state
	Release  string `cbor:"1,keyasint,omitempty"`
	Written  int64  `cbor:"2,keyasint,omitempty"`
	Replaced int64  `cbor:"3,keyasint,omitempty"`
	ETag     string `cbor:"4,keyasint,omitempty"` // "": the entity had no state
	Version  int    `cbor:"5,keyasint,omitempty"`
	State    []byte `cbor:"6,keyasint,omitempty"` // JSON
	Omitted  string `cbor:"7,keyasint,omitempty"` // why State is missing
	// OtherEntries says that its collections differ from the present ones.
	OtherEntries bool `cbor:"8,keyasint,omitempty"`
}
