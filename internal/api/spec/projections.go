package spec

import (
	"encoding/json"
	"regexp"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

var (
	rangeParams = []Param{
		{Name: "equal", Doc: `the values of the index's first fields, as a JSON array such as ["open"]`},
		{Name: "from", Doc: "the least value of the next field, as JSON"},
		{Name: "before", Doc: "only values of the next field below this one, as JSON"},
		{Name: "prefix", Doc: "only entities whose ids begin with it; with a shard key, one shard is read"},
		{Name: "partial", Doc: "1 names unavailable and outdated shards in skipped, instead of failing",
			OneOf: zeroOrOne},
	}
	projectionProblems = []problem.Kind{problem.UnknownType, problem.NotDurable, problem.Conflict, problem.Unavailable}
)

// Find is GET /indexes/{type}/{index}.
var Find = declare[FindRequest, FindView](Route{
	Method: "GET", Pattern: "/indexes/{type}/{index}", Access: Client,
	Summary: "Find entities or entries by an index, ordered by value and then by id",
	Query: slices.Concat(rangeParams, []Param{
		{Name: "after", Doc: "the value of next from the previous page"},
		{Name: "limit", Doc: "the most results of the page: 1 to 1000, default 100", Max: 1000},
	}),
	Problems: projectionProblems,
})

// FindRequest selects a page of an index.
type FindRequest struct {
	Type    sharding.TypeName `path:"type,known"`
	Index   string            `path:"index"`
	Equal   string            `query:"equal"`
	From    string            `query:"from"`
	Before  string            `query:"before"`
	Prefix  string            `query:"prefix"`
	Partial bool              `query:"partial"`
	After   string            `query:"after"`
	Limit   int               `query:"limit"`
}

// Range returns the request without its paging.
func (r FindRequest) Range() CountRequest {
	return CountRequest{r.Type, r.Index, r.Equal, r.From, r.Before, r.Prefix, r.Partial}
}

// FindView is a page of an index.
type FindView struct {
	Results []MatchView        `json:"results"`
	Next    string             `json:"next,omitempty"` // the value of after for the next page; absent on the last
	Skipped []sharding.ShardID `json:"skipped,omitempty"`
	// Outdated says that the code may read other values than are indexed. Only a partial query has it.
	Outdated bool `json:"outdated,omitempty"`
}

// MatchView is an entity, or an entry of one of its collections.
type MatchView struct {
	ID        string          `json:"id"`
	EscapedID string          `json:"escapedId,omitempty"` // percent-encoded; only if the ID is not UTF-8
	Key       string          `json:"key,omitempty"`
	Fields    json.RawMessage `json:"fields"` // those of the index's show, by path
}

// Count is GET /indexes/{type}/{index}/count.
var Count = declare[CountRequest, MatchCountView](Route{
	Method: "GET", Pattern: "/indexes/{type}/{index}/count", Access: Client,
	Summary: "Count the results of a query", Query: rangeParams, Problems: projectionProblems,
})

// CountRequest selects a range of an index.
type CountRequest struct {
	Type    sharding.TypeName `path:"type,known"`
	Index   string            `path:"index"`
	Equal   string            `query:"equal"`
	From    string            `query:"from"`
	Before  string            `query:"before"`
	Prefix  string            `query:"prefix"`
	Partial bool              `query:"partial"`
}

// MatchCountView is the size of a range.
type MatchCountView struct {
	Count   int                `json:"count"`
	Skipped []sharding.ShardID `json:"skipped,omitempty"`
	// Outdated says that the code may read other values than are indexed. Only a partial query has it.
	Outdated bool `json:"outdated,omitempty"`
}

// Indexes is GET /cluster/types/{type}/indexes.
var Indexes = declare[IndexesRequest, IndexesView](Route{
	Method: "GET", Pattern: "/cluster/types/{type}/indexes", Access: Read,
	Summary:  "List the indexes of a type, and the progress of their builds",
	Query:    []Param{{Name: "count", Doc: "1: also count the rows, which reads them all", OneOf: onlyOne}},
	Problems: projectionProblems,
})

// IndexesRequest names a type.
type IndexesRequest struct {
	Type  sharding.TypeName `path:"type,known"`
	Count bool              `query:"count"`
}

// IndexesView has the indexes of a type, by name.
type IndexesView struct {
	Indexes []IndexView `json:"indexes"`
}

// IndexView describes an index.
type IndexView struct {
	Name       string   `json:"name"`
	Definition string   `json:"definition"`
	Fields     []string `json:"fields"` // the paths of by
	Shards     int      `json:"shards"`
	Built      int      `json:"built"` // shards whose owners report a complete index
	Rows       *int     `json:"rows,omitempty"`
	Error      string   `json:"error,omitempty"` // why it cannot finish, has no rows, or is outdated
}

// Feeds is GET /cluster/types/{type}/feeds.
var Feeds = declare[FeedsRequest, FeedsView](Route{
	Method: "GET", Pattern: "/cluster/types/{type}/feeds", Access: Read,
	Summary: "List the feeds of a type, and how far each has delivered", Problems: projectionProblems,
})

// FeedsRequest names a type.
type FeedsRequest struct {
	Type sharding.TypeName `path:"type,known"`
}

// FeedsView has the feeds of a type, by name.
type FeedsView struct {
	Feeds []FeedView `json:"feeds"`
}

// FeedView describes a feed.
type FeedView struct {
	Name       string `json:"name"`
	Definition string `json:"definition"`
	Shards     int    `json:"shards"`
	Built      int    `json:"built"`   // shards whose owners have queued all existing entities
	Pending    int    `json:"pending"` // changes; without DeliveredUpTo there may be more
	Failing    int    `json:"failing"` // of those
	// DeliveredUpTo is a time before which all changes were delivered. It is absent while that is unknown.
	DeliveredUpTo string `json:"deliveredUpTo,omitempty"`
	FirstStamp    string `json:"firstStamp"` // sorts before all stamps since the feed's start or last resync
	Error         string `json:"error,omitempty"`
}

// CaughtUp reports whether all changes are delivered.
func (v FeedView) CaughtUp() bool { return v.Pending == 0 && v.DeliveredUpTo != "" }

// ResyncFeed is POST /cluster/types/{type}/feeds/{feed}/resync.
var ResyncFeed = declare[ResyncRequest, None](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/feeds/{feed}/resync", Access: Admin, Status: 204,
	Audit: "feed.resync", Summary: "Deliver all entities of a type again, with greater stamps",
	Problems: operating(problem.UnknownType, problem.NotDurable),
})

// ResyncRequest names a feed.
type ResyncRequest struct {
	Type sharding.TypeName `path:"type,known"`
	Feed string            `path:"feed"`
}

// restrictError hides a text that may name an entity from the read token.
func restrictError(text *string, admin bool) {
	if *text != "" && !admin {
		*text = "there is an error, which the admin token shows"
	}
}

// Restrict implements Restricter.
func (v *IndexesView) Restrict(admin bool) {
	for i := range v.Indexes {
		restrictError(&v.Indexes[i].Error, admin)
	}
}

// Restrict implements Restricter.
func (v *FeedsView) Restrict(admin bool) {
	for i := range v.Feeds {
		restrictError(&v.Feeds[i].Error, admin)
	}
}

var projectionSetting = regexp.MustCompile(`^type\.(.+)\.((?:indexes|feeds)\.[^.]*)$`)

// ParseProjectionSetting divides the name of a setting such as type.order.indexes.status into order and the rest.
func ParseProjectionSetting(name string) (t sharding.TypeName, key string, ok bool) {
	if m := projectionSetting.FindStringSubmatch(name); m != nil {
		return sharding.TypeName(m[1]), m[2], true
	}
	return "", "", false
}

// NoProjection is the value of such a setting that removes it.
const NoProjection = "{}"

// OutdatedWarning explains FindView.Outdated.
const OutdatedWarning = "the code may read other values than are stored and indexed: " +
	"run drover entity upgrade, or start the service if it is down"
