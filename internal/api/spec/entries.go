package spec

import (
	"encoding/json"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Entries is GET /cluster/entities/{type}/{id}/entries.
var Entries = declare[EntriesRequest, EntriesView](Route{
	Method: "GET", Pattern: "/cluster/entities/{type}/{id}/entries", Access: Admin,
	Audit:   Unaudited,
	Summary: "List the entries of one collection of a durable entity, in key order",
	Query: []Param{
		{Name: "collection", Doc: "its name; required"},
		{Name: "prefix", Doc: "only keys that begin with this"},
		{Name: "after", Doc: "only keys after this one, such as next from the previous page"},
		{Name: "limit", Doc: "entries in the page, up to 1000; default 100"},
	},
	Problems: administering(problem.Conflict),
})

// EntriesRequest selects a page of a collection.
type EntriesRequest struct {
	Type       sharding.TypeName `path:"type"`
	ID         string            `path:"id"`
	Collection string            `query:"collection"`
	Prefix     string            `query:"prefix"`
	After      string            `query:"after"`
	Limit      int               `query:"limit"`
}

// EntriesView is a page of a collection. It ends early at about 1 MiB.
type EntriesView struct {
	EntityName
	Entries []CollectionEntryView `json:"entries"`
	Next    string                `json:"next,omitempty"` // the value of after for the next page
}

// CollectionEntryView is an entry of a collection.
type CollectionEntryView struct {
	Key   string          `json:"key"`
	Value json.RawMessage `json:"value" schema:"any"`
	ETag  string          `json:"etag"`
}

// CollectionView describes a collection that has entries.
type CollectionView struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
	Bytes int64  `json:"bytes"` // of its keys and values
}
