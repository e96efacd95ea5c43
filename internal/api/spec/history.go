package spec

import (
	"encoding/json"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// History is GET /cluster/entities/{type}/{id}/history.
var History = declare[HistoryRequest, HistoryView](Route{
	Method: "GET", Pattern: "/cluster/entities/{type}/{id}/history", Access: Admin,
	Audit:    Unaudited,
	Summary:  "List the present and the saved states of a durable entity, newest first",
	Query:    []Param{{Name: "before", Doc: "the value of next from the previous page"}},
	Problems: administering(problem.Conflict),
})

// Revert is POST /cluster/entities/{type}/{id}/revert.
var Revert = declare[RevertRequest, ChangeView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/revert", Access: Admin,
	Audit:   "entity.revert",
	Summary: "Put a saved state of a durable entity, chosen by one of written_by, `to` and `number`",
	Query: []Param{
		writtenBy, revertTo, forceRevert, dryRun,
		{Name: "number", Doc: "of a state in the history"},
		{Name: "if_match", Doc: "the etag that the present state must have; none: the entity must have no state"},
	},
	Problems: administering(problem.Conflict),
})

// RevertAll is POST /cluster/data/{type}/revert.
var RevertAll = declare[RevertAllRequest, RevertedView](Route{
	Method: "POST", Pattern: "/cluster/data/{type}/revert", Access: Admin,
	Audit:    "entity.revert-all",
	Summary:  "Revert one page of the entities of a type, as written_by, `to` or to_version chooses",
	Query:    []Param{writtenBy, revertTo, toVersion, forceRevert, deleteCreated, dryRun, idPrefix, afterPage},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

// pageTimeout limits an operation on a page of entities, which waits for moves and failovers.
const pageTimeout = 5 * time.Minute

var (
	writtenBy = Param{Name: "written_by", Doc: "a release: chooses the state before its first write"}
	revertTo  = Param{Name: "to", Doc: "a time in RFC 3339: chooses the state of that time, if it was saved"}
	idPrefix  = Param{Name: "prefix", Doc: "only ids that begin with it"}
	afterPage = Param{Name: "after", Doc: "the value of next from the previous page"}

	forceRevert = Param{
		Name: "force", OneOf: zeroOrOne,
		Doc: "1 also discards later writes of other releases, a recreated entity, and with to, unsaved earlier writes",
	}
)

// HistoryRequest selects a page of an entity's history.
type HistoryRequest struct {
	Type   sharding.TypeName `path:"type"`
	ID     string            `path:"id"`
	Before uint64            `query:"before"`
}

// HistoryView is a page of an entity's history.
type HistoryView struct {
	EntityName
	RetentionSeconds float64         `json:"retentionSeconds"` // 0: the type keeps no history
	States           []PastStateView `json:"states"`
	Next             uint64          `json:"next,omitempty"` // the value of before for the next page
}

// PastStateView is a state in the history. A time or a release is absent if it is unknown.
type PastStateView struct {
	Number   uint64          `json:"number"` // 0: the present state
	Exists   bool            `json:"exists"` // false: the entity was deleted
	Release  string          `json:"release,omitempty"`
	Written  string          `json:"written,omitempty"`
	Replaced string          `json:"replaced,omitempty"`
	Version  int             `json:"version,omitempty"`
	ETag     string          `json:"etag,omitempty"`
	State    json.RawMessage `json:"state,omitempty" schema:"any"`
	Omitted  string          `json:"omitted,omitempty"` // why State is absent
	// OtherEntries says that its collections differ from the present ones.
	OtherEntries bool `json:"otherEntries,omitempty"`
}

// MillisText returns a time in ms since 1970 as RFC 3339 in UTC, and "" for 0.
func MillisText(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// RevertRequest reverts one entity.
type RevertRequest struct {
	Type      sharding.TypeName `path:"type"`
	ID        string            `path:"id"`
	WrittenBy string            `query:"written_by"`
	To        string            `query:"to"`
	Number    uint64            `query:"number"`
	IfMatch   string            `query:"if_match"`
	Force     bool              `query:"force"`
	DryRun    bool              `query:"dry_run"`
}

var (
	toVersion     = Param{Name: "to_version", Doc: "chooses the last state of at most this version"}
	deleteCreated = Param{
		Name: "delete_created", Doc: "1, with to or to_version, deletes the entities that were created since",
		OneOf: zeroOrOne,
	}
)

// RevertAllRequest reverts a page of entities.
type RevertAllRequest struct {
	Type      sharding.TypeName `path:"type,known"`
	WrittenBy string            `query:"written_by"`
	To        string            `query:"to"`
	Force     bool              `query:"force"`
	DryRun    bool              `query:"dry_run"`
	Prefix    string            `query:"prefix"`
	After     string            `query:"after"`

	DeleteCreated bool   `query:"delete_created"`
	ToVersion     uint64 `query:"to_version"`
}

// ChangesView is what an operation has done to a page of entities. A page may be short without being the last.
type ChangesView struct {
	Unchanged int          `json:"unchanged"`
	Entities  []ChangeView `json:"entities"`       // all others
	Next      string       `json:"next,omitempty"` // the value of after for the next page; absent on the last
}

// RevertedView is the reply to RevertAll.
type RevertedView struct {
	ChangesView
	Releases []string `json:"releases"` // that wrote the present and the saved states; "" stands for unknown ones
}
