package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Purge is POST /cluster/entities/{type}/{id}/purge.
var Purge = declare[PurgeRequest, ChangeView](Route{
	Method: "POST", Pattern: "/cluster/entities/{type}/{id}/purge", Access: Admin,
	Audit:    "entity.purge",
	Summary:  "Remove the state, log, history, alarms and stored replies of a durable entity",
	Query:    []Param{acceptPurge, forcePurge, dryRun},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

// PurgeAll is POST /cluster/data/{type}/purge.
var PurgeAll = declare[PurgeAllRequest, ChangesView](Route{
	Method: "POST", Pattern: "/cluster/data/{type}/purge", Access: Admin,
	Audit:   "entity.purge-all",
	Summary: "Purge one page of the entities with a prefix, including those without a state",
	Query: []Param{
		{Name: "prefix", Doc: "of the ids; not empty", Required: true}, acceptPurge, forcePurge, dryRun, afterPage,
	},
	Problems: administering(problem.Conflict),
	Timeout:  pageTimeout,
})

var (
	acceptPurge = Param{Name: "accept_data_loss", Doc: "1: required, except in a dry run", OneOf: zeroOrOne}
	forcePurge  = Param{Name: "force", Doc: "1 abandons unfinished Sends and effects", OneOf: zeroOrOne}
)

// OpenWorkHint is the next step after a purge was refused.
const OpenWorkHint = "drover entity inspect shows the work: let it finish, or abandon it with --force"

// PurgeRequest purges one entity.
type PurgeRequest struct {
	Type           sharding.TypeName `path:"type"`
	ID             string            `path:"id"`
	AcceptDataLoss bool              `query:"accept_data_loss"`
	Force          bool              `query:"force"`
	DryRun         bool              `query:"dry_run"`
}

// PurgeAllRequest purges a page of entities.
type PurgeAllRequest struct {
	Type           sharding.TypeName `path:"type,known"`
	Prefix         string            `query:"prefix"`
	After          string            `query:"after"`
	AcceptDataLoss bool              `query:"accept_data_loss"`
	Force          bool              `query:"force"`
	DryRun         bool              `query:"dry_run"`
}
