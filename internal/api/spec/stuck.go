package spec

import (
	"fmt"
	"strconv"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Stuck is GET /cluster/stuck.
var Stuck = declare[StuckRequest, StuckView](Route{
	Method: "GET", Pattern: "/cluster/stuck", Access: Admin,
	Audit:    Unaudited,
	Summary:  "List one page of failing work, cluster-wide, and the nodes and entities that did not reply",
	Query:    stuckParams,
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
})

// RetryStuck is POST /cluster/stuck/retry.
var RetryStuck = declare[StuckRequest, RetriedView](Route{
	Method: "POST", Pattern: "/cluster/stuck/retry", Access: Admin,
	Audit:    "entity.retry-stuck",
	Summary:  "Retry the work of one page of stuck entities now; repeat with `after` until `next` is empty",
	Query:    stuckParams,
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
})

// The default and the maximum number of entities on a page of stuck work.
const (
	DefaultStuckLimit = 100
	MaxStuckLimit     = 1000
)

var stuckParams = []Param{
	{Name: "type", Doc: "entity type; default: all"},
	{
		Name: "limit", Doc: fmt.Sprintf("entities per page, 1 to %d; default %d", MaxStuckLimit, DefaultStuckLimit),
		Default: strconv.Itoa(DefaultStuckLimit), Max: MaxStuckLimit,
	},
	{Name: "after", Doc: "the value of next from the previous page"},
}

// StuckRequest selects a page of stuck work.
type StuckRequest struct {
	Type  sharding.TypeName `query:"type,filter"`
	Limit int               `query:"limit"`
	After string            `query:"after"`
}

// StuckView is GET /cluster/stuck: one page of the entities that have stuck work, by type and id.
type StuckView struct {
	Totals   []StuckTotalView  `json:"totals"` // of all pages, on the nodes that replied
	Entities []StuckEntityView `json:"entities"`
	Next     string            `json:"next"` // the parameter after of the next page; empty: this is the last
	Silent
}

// RetriedView is POST /cluster/stuck/retry, for one page.
type RetriedView struct {
	Work     int    `json:"work"` // stuck work that is retried
	Entities int    `json:"entities"`
	Next     string `json:"next"`
	Silent
}

// Silent names what a page lacks.
type Silent struct {
	SilentNodes    []SilentNodeView   `json:"silentNodes"`
	SilentEntities []SilentEntityView `json:"silentEntities"`
}

// StuckTotalView counts the stuck work of a type.
type StuckTotalView struct {
	Type     sharding.TypeName `json:"type"`
	Work     int               `json:"work"`
	Entities int               `json:"entities"`
}

// StuckEntityView is an entity that has stuck work.
type StuckEntityView struct {
	EntityName
	Unreadable string     `json:"unreadable,omitempty"`
	Stuck      int        `json:"stuck"` // including what Work leaves out
	Work       []WorkView `json:"work"`
}

// SilentNodeView is a node whose stuck work is unknown.
type SilentNodeView struct {
	Node   sharding.NodeID `json:"node"`
	Reason string          `json:"reason"`
}

// SilentEntityView is an entity that has stuck work, and did not reply.
type SilentEntityView struct {
	EntityName
	Reason string `json:"reason"`
}
