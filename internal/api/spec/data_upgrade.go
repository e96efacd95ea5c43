package spec

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// UpgradeEntities is POST /cluster/data/{type}/upgrade.
var UpgradeEntities = declare[UpgradeEntitiesRequest, UpgradedView](Route{
	Method: "POST", Pattern: "/cluster/data/{type}/upgrade", Access: Admin,
	Audit:    "entity.upgrade-all",
	Summary:  "Store the upgraded states and entries of one page of the entities of a type",
	Query:    []Param{dryRun, onShadow, upgradeRun, idPrefix, afterPage},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

// UpgradeEntity is POST /cluster/entities/{type}/{id}/upgrade.
var UpgradeEntity = declare[UpgradeEntityRequest, UpgradedView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/upgrade", Access: Admin,
	Audit:   "entity.upgrade",
	Summary: "Store the upgraded state and entries of a durable entity, or continue that",
	Query: []Param{
		dryRun, onShadow, upgradeRun,
		{Name: "from", Doc: "the value of from with which an earlier reply has listed it as unfinished"},
	},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

var (
	onShadow   = Param{Name: "shadow", Doc: "1, with dry_run, runs the code of the service's shadow", OneOf: zeroOrOne}
	upgradeRun = Param{Name: "run", Doc: "names the run, whose writes then have the release drover:upgrade:RUN"}
)

// StateVersions is GET /cluster/data/{type}/versions.
var StateVersions = declare[StateVersionsRequest, StateVersionsView](Route{
	Method: "GET", Pattern: "/cluster/data/{type}/versions", Access: Admin,
	Audit:    Unaudited,
	Summary:  "Count the stored states of a type by version, which reads them all",
	Query:    []Param{idPrefix},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

// StateVersionsRequest selects the states to count.
type StateVersionsRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Prefix string            `query:"prefix"`
}

// StateVersionsView counts the states of a type.
type StateVersionsView struct {
	Versions []VersionCountView `json:"versions"` // in ascending order
}

// VersionCountView counts the states of one version. Damaged states have version 0.
type VersionCountView struct {
	Version int `json:"version"`
	States  int `json:"states"`
}

// UpgradeEntitiesRequest upgrades a page of entities.
type UpgradeEntitiesRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	DryRun bool              `query:"dry_run"`
	Prefix string            `query:"prefix"`
	After  string            `query:"after"`
	Shadow bool              `query:"shadow"`
	Run    string            `query:"run"`
}

// UpgradeEntityRequest upgrades one entity.
type UpgradeEntityRequest struct {
	Type   sharding.TypeName `path:"type"`
	ID     string            `path:"id"`
	DryRun bool              `query:"dry_run"`
	From   string            `query:"from"`
	Shadow bool              `query:"shadow"`
	Run    string            `query:"run"`
}

// UpgradedView is what an upgrade has done, or would do in a dry run. An entity with a state counts as upgraded or
// unchanged, or is listed in Rejected or Unfinished.
type UpgradedView struct {
	Upgraded  int `json:"upgraded"`
	Unchanged int `json:"unchanged"`
	Entries   int `json:"entries"` // that were changed
	// Versions counts the states, in ascending order. It omits those that an earlier reply has listed as unfinished.
	Versions   []StateVersionView      `json:"versions"`
	Rejected   []ChangeView            `json:"rejected"`
	Unfinished []UnfinishedUpgradeView `json:"unfinished"`
	Next       string                  `json:"next,omitempty"` // the value of after for the next page
}

// StateVersionView counts the states that are stored with a version, before and after an upgrade.
type StateVersionView struct {
	Version int `json:"version"`
	Before  int `json:"before"`
	After   int `json:"after"`
}

// UnfinishedUpgradeView is an entity with more entries than a request had time for.
type UnfinishedUpgradeView struct {
	ID        string `json:"id"` // as in EntityName
	EscapedID string `json:"escapedId"`
	From      string `json:"from"` // continues its upgrade
}

// AddVersion adds counts to those of a version. It ignores version 0, which is that of no state.
func (v *UpgradedView) AddVersion(counts StateVersionView) {
	if counts.Version == 0 {
		return
	}
	i, found := slices.BinarySearchFunc(v.Versions, counts.Version, func(s StateVersionView, version int) int {
		return s.Version - version
	})
	if !found {
		v.Versions = slices.Insert(v.Versions, i, StateVersionView{Version: counts.Version})
	}
	v.Versions[i].Before += counts.Before
	v.Versions[i].After += counts.After
}

// AuditDetail returns the counts.
func (v UpgradedView) AuditDetail() string {
	return fmt.Sprintf("upgraded %d, unchanged %d, rejected %d, unfinished %d, entries %d",
		v.Upgraded, v.Unchanged, len(v.Rejected), len(v.Unfinished), v.Entries)
}
