package spec

import (
	"encoding/json"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// JSONLines is the content type of an export and of an import.
const JSONLines = "application/jsonl"

// ExportFailure begins the last line of an export that has failed. The value is a problem.
const ExportFailure = `{"error":`

// ExportEnd is the last line of a framed export that is complete.
const ExportEnd = `{"end":true}` + "\n"

// ExportRequest selects the entities of GET /cluster/data/{type}/export.
type ExportRequest struct {
	Type   sharding.TypeName
	Prefix string
	Log    bool
	Alarms bool
	// Summary adds a last line that counts the alarms, log entries and pending work that the export lacks.
	Summary bool
	// WrittenBy selects the entities that a release has written, and adds their state before its first write.
	WrittenBy string
}

// PutState is PUT /cluster/entities/{type}/{id}.
var PutState = declare[PutRequest, ChangeView](Route{
	Method: "PUT", Pattern: "/cluster/entities/{type}/{id}", Access: Admin,
	Audit:   "entity.put",
	Summary: "Replace the state of a durable entity. Its alarms, pending work and log stay",
	Query:   []Param{dryRun},
	Body: &Body{
		Doc: "the state; its version, unless there can be only one; and the etag that the present state must have, " +
			"or none if the entity must have no state",
		Name: "a put", Hint: `send {"state":STATE}, optionally with "version" and "ifMatch"`, Max: 5 << 20,
	},
	Problems: administering(problem.Conflict, problem.TooLarge),
})

var dryRun = Param{Name: "dry_run", Doc: "1 reports the outcome, and changes nothing", OneOf: zeroOrOne}

// PutRequest replaces a state.
type PutRequest struct {
	Type    sharding.TypeName `path:"type"     json:"-"`
	ID      string            `path:"id"       json:"-"`
	DryRun  bool              `query:"dry_run" json:"-"`
	State   json.RawMessage   `json:"state" schema:"any"`
	Version int               `json:"version,omitempty"`
	IfMatch string            `json:"ifMatch,omitempty"`
}

// Check implements Checker.
func (r *PutRequest) Check(Types) error {
	if r.Version < 0 {
		return badRequest(`"version" is negative: want a whole number from 1`, "")
	}
	return nil
}

// Enums has the lists that are too long for a oneOf tag, which names them instead.
var Enums = map[string]string{
	"$outcomes": "created,replaced,reverted,purged,deleted,unchanged,conflict,no-earlier-state,rejected",
}

// ChangeView is what an operation has done to an entity, or would do in a dry run.
type ChangeView struct {
	ID        string `json:"id"` // as in EntityName
	EscapedID string `json:"escapedId"`

	Outcome string `json:"outcome" oneOf:"$outcomes"`

	Detail string `json:"detail,omitempty"` // why the entity was left alone
	Reason string `json:"reason,omitempty"` // the code of Detail
	ETag   string `json:"etag,omitempty"`   // of the state afterwards
	// Written and Release describe the state that a revert has used.
	Written string `json:"written,omitempty"`
	Release string `json:"release,omitempty"`
	// LostFrom is set if a forced revert to a time has used an older state. It is the time of the first lost write.
	LostFrom string `json:"lostFrom,omitempty"`
	// HistoryGap is set with no-earlier-state if there may have been such a state, but the history lacks it.
	HistoryGap bool `json:"historyGap,omitempty"`
	// Warning says why a state that was put may not fit the code.
	Warning string `json:"warning,omitempty"`
}

// Shown is EntityName.Shown.
func (v ChangeView) Shown() string { return EntityName{ID: v.ID, EscapedID: v.EscapedID}.Shown() }

// ImportRequest has the parameters of POST /cluster/data/{type}/import.
type ImportRequest struct {
	Type              sharding.TypeName
	Overwrite, DryRun bool
	Log, Alarms       bool // import those too
	Version           int  // of the lines that name none; 0: not given
}

// MaxImportFailures is the most lines that an ImportView lists.
const MaxImportFailures = 1000

// ImportView counts the lines of an import by their outcome.
type ImportView struct {
	Created   int        `json:"created"`
	Replaced  int        `json:"replaced"`
	Unchanged int        `json:"unchanged"`
	Conflicts int        `json:"conflicts"`
	Rejected  int        `json:"rejected"`
	Failures  []LineView `json:"failures"` // the first conflicts and rejected lines
	// Skipped counts the lines with entries or alarms of entities whose states were not imported.
	Skipped int `json:"skipped,omitempty"`
	// Warnings say why imported states may not fit the code. Each is listed once.
	Warnings []string `json:"warnings,omitempty"`

	LogEntries int `json:"logEntries,omitempty"` // that were added
	Alarms     int `json:"alarms,omitempty"`     // that were set
	// The lines have so many log entries and alarms that the request has not asked for.
	IgnoredLogEntries int `json:"ignoredLogEntries,omitempty"`
	IgnoredAlarms     int `json:"ignoredAlarms,omitempty"`
}

// Warn adds a warning, unless it is empty or listed, or there are many.
func (v *ImportView) Warn(warning string) {
	const most = 20
	if warning != "" && len(v.Warnings) < most && !slices.Contains(v.Warnings, warning) {
		v.Warnings = append(v.Warnings, warning)
	}
}

// LineView is a line that was not imported. The ID is empty if the line cannot be read.
type LineView struct {
	Line int `json:"line"`
	ChangeView
	Collection string `json:"collection,omitempty"` // if the line has an entry
	Key        string `json:"key,omitempty"`
}
