package spec

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

var failureParams = []Param{
	{Name: "entity", Doc: "only the changes of the entity with this id; not with prefix"},
	{Name: "prefix", Doc: "only the changes of entities whose ids begin with it"},
}

// FeedFailures is GET /cluster/types/{type}/feeds/{feed}/failures.
var FeedFailures = declare[FeedFailuresRequest, FeedFailuresView](Route{
	Method: "GET", Pattern: "/cluster/types/{type}/feeds/{feed}/failures", Access: Admin,
	Audit: Unaudited, Summary: "List the changes that a feed has set aside, ordered by id",
	Query: slices.Concat(failureParams, []Param{
		{Name: "after", Doc: "the value of next from the previous page"},
		{Name: "limit", Doc: "the most changes of the page: 1 to 1000, default 100", Max: 1000},
	}),
	Problems: projectionProblems,
})

// FeedFailuresRequest selects a page of the changes that are set aside.
type FeedFailuresRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Feed   string            `path:"feed"`
	Entity string            `query:"entity"`
	Prefix string            `query:"prefix"`
	After  string            `query:"after"`
	Limit  int               `query:"limit"`
}

// FeedFailuresView is such a page.
type FeedFailuresView struct {
	Changes []FeedFailureView `json:"changes"`
	Next    string            `json:"next,omitempty"` // the value of after for the next page; absent on the last
}

// FeedFailureView is a state or an entry whose change is set aside.
type FeedFailureView struct {
	EntityName
	Collection string `json:"collection,omitempty"`
	Key        string `json:"key,omitempty"`
	Since      string `json:"since"` // the time of its earliest undelivered write
	Error      string `json:"error"`
}

// RetryFeed is POST /cluster/types/{type}/feeds/{feed}/retry.
var RetryFeed = declare[RetryFeedRequest, FeedChangesView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/feeds/{feed}/retry", Access: Admin,
	Audit: "feed.retry", Summary: "Queue the changes that a feed has set aside for delivery now",
	Query: failureParams, Problems: projectionProblems, Timeout: 5 * time.Minute,
})

// RetryFeedRequest selects changes that are set aside.
type RetryFeedRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Feed   string            `path:"feed"`
	Entity string            `query:"entity"`
	Prefix string            `query:"prefix"`
}

// SkipFeed is POST /cluster/types/{type}/feeds/{feed}/skip.
var SkipFeed = declare[SkipFeedRequest, FeedChangesView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/feeds/{feed}/skip", Access: Admin,
	Audit: "feed.skip", Summary: "Drop the changes that a feed has set aside",
	Query: slices.Concat(failureParams, []Param{
		{Name: "accept_data_loss", Doc: "1: the receiver does not get them", Required: true, OneOf: onlyOne},
	}),
	Problems: projectionProblems, Timeout: 5 * time.Minute,
})

// SkipFeedRequest selects changes to drop.
type SkipFeedRequest struct {
	Type           sharding.TypeName `path:"type,known"`
	Feed           string            `path:"feed"`
	Entity         string            `query:"entity"`
	Prefix         string            `query:"prefix"`
	AcceptDataLoss bool              `query:"accept_data_loss"`
}

// FeedChangesView counts the changes that were retried or skipped.
type FeedChangesView struct {
	Count int `json:"count"`
}

// AuditDetail implements AuditDetailer.
func (v FeedChangesView) AuditDetail() string { return fmt.Sprint("changes ", v.Count) }
