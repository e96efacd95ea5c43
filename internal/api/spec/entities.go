package spec

import (
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// ListEntities is GET /entities/{type}.
var ListEntities = declare[ListRequest, EntityListView](Route{
	Method: "GET", Pattern: "/entities/{type}", Access: Client,
	Summary: "List the durable entities that have a state, by shard and id. A page may be short without being the last",
	Query: []Param{
		{Name: "prefix", Doc: "only ids that begin with it"},
		{Name: "after", Doc: "the value of next from the previous page"},
		{Name: "limit", Doc: "the most ids of the page: 1 to 1000, default 1000"},
		{Name: "partial", Doc: "1 names unavailable shards in skipped, instead of failing", OneOf: zeroOrOne},
	},
	Problems: []problem.Kind{problem.UnknownType, problem.NotDurable, problem.Conflict, problem.Unavailable},
})

// ListRequest selects a page of entities.
type ListRequest struct {
	Type    sharding.TypeName `path:"type"`
	Prefix  string            `query:"prefix"`
	After   string            `query:"after"`
	Limit   int               `query:"limit"`
	Partial bool              `query:"partial"`
}

// EntityListView is a page of GET /entities/{type}.
type EntityListView struct {
	IDs []string `json:"ids"`
	// EscapedIDs are the page's ids that JSON cannot hold, because they are not UTF-8. They are percent-encoded.
	EscapedIDs []string           `json:"escapedIds,omitempty"`
	Next       string             `json:"next,omitempty"` // the value of after for the next page; absent on the last
	Skipped    []sharding.ShardID `json:"skipped,omitempty"`
}

// EncodeIDs returns the IDs that are UTF-8, in a slice that is never nil, and the others percent-encoded.
func EncodeIDs(ids []string) (text, escaped []string) {
	text = make([]string, 0, len(ids))
	for _, id := range ids {
		if utf8.ValidString(id) {
			text = append(text, id)
		} else {
			escaped = append(escaped, NameOf("", id).EscapedID)
		}
	}
	return text, escaped
}

// LogView is a page of GET /entities/{type}/{id}/log.
type LogView struct {
	Entries []contract.Entry `json:"entries"`
	First   uint64           `json:"first"`             // the oldest position that is kept; last+1 if none is
	Last    uint64           `json:"last"`              // the latest position that was used
	Cursor  string           `json:"cursor"`            // the value of after that continues behind this page
	Cursors []string         `json:"cursors,omitempty"` // of Entries, on request
	Edited  int64            `json:"edited,omitempty"`  // when an operator last changed the entity, in ms since 1970
}

// Refusal is the data of a watch's event "refused". The code is empty if the command has failed.
type Refusal struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

// WatchPulse is the interval of the comments that keep a watch's stream alive.
const WatchPulse = 15 * time.Second

// RoutingView is GET /cluster/map/{type}.
type RoutingView struct {
	Cluster string            `json:"cluster,omitempty"` // its ID, for the header Drover-Cluster
	Type    sharding.TypeName `json:"type"`
	Shards  uint32            `json:"shards"`
	Nodes   []OwnerView       `json:"nodes"`
	Owners  []int             `json:"owners"` // by shard: an index into Nodes; -1: no owner now
	Epochs  []sharding.Epoch  `json:"epochs"` // by shard
	// Durable says whether the entities store their keys long enough for retries.
	// It is absent if this node cannot tell.
	Durable *bool `json:"durable,omitempty"`
	// KeySeparator ends the part of an ID that is hashed. It is absent if the whole ID is.
	KeySeparator string `json:"key_separator,omitempty"`
	// Revision rises whenever the type's map changes. Those of different nodes can be compared.
	Revision uint64 `json:"revision"`
	// Names is present for a type with named shards. Shards is then 1, and that shard has no owner.
	Names []ShardOwnerView `json:"names,omitzero"`
	// Changes answers ?changes=1. Owners and Epochs are then empty, and Shards counts all numbers.
	Changes *MapChangesView `json:"changes,omitempty"`
}

// MapChangesView has what has changed in the map of a worker type.
type MapChangesView struct {
	Since     uint64           `json:"since"` // a revision; 0: this is the whole map
	Named     bool             `json:"named,omitempty"`
	Shards    []ShardOwnerView `json:"shards"`
	Addresses []string         `json:"addresses,omitzero"` // of all workers; absent if those have not changed
}

// ShardOwnerView is a shard of a worker type.
type ShardOwnerView struct {
	Shard  sharding.ShardID `json:"shard"`
	Name   string           `json:"name,omitempty"`
	Paused bool             `json:"paused,omitempty"`
	Owner  int              `json:"owner"` // an index into the map's nodes; -1: no worker serves it now
	Epoch  sharding.Epoch   `json:"epoch"`
}

// OwnerView is a node or a worker that owns shards.
type OwnerView struct {
	Name    sharding.NodeID `json:"name"`
	HTTP    string          `json:"http"`              // empty for a worker
	Address string          `json:"address,omitempty"` // of a worker, if it has given one
}
