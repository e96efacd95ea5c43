package spec

import (
	"iter"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Shards is GET /cluster/shards.
var Shards = declare[TypeQuery, ShardsView](Route{
	Method: "GET", Pattern: "/cluster/shards", Access: Read,
	Summary:  "List the allocated shards of a type, cluster-wide",
	Query:    []Param{typeParam},
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable, problem.Left},
})

// Explain is GET /cluster/shards/{type}/{shard}/explain.
var Explain = declare[ShardRequest, ExplainView](Route{
	Method: "GET", Pattern: "/cluster/shards/{type}/{shard}/explain", Access: Read,
	Summary: "Explain the placement of a shard",
	Problems: []problem.Kind{
		problem.UnknownType, problem.UnknownShard, problem.Unavailable, problem.Left, problem.NotYet,
	},
})

// ShardEntities is GET /cluster/shards/{type}/{shard}/entities. It shows the IDs of all tenants, so it needs Admin.
var ShardEntities = declare[ShardRequest, ShardEntitiesView](Route{
	Method: "GET", Pattern: "/cluster/shards/{type}/{shard}/entities", Access: Admin,
	Audit:    Unaudited,
	Summary:  "List the first 10,000 entities that a shard has in memory, without allocating it",
	Problems: []problem.Kind{problem.UnknownType, problem.UnknownShard, problem.Conflict, problem.Unavailable},
})

// Locate is GET /cluster/shards/{type}/locate.
var Locate = declare[LocateRequest, LocationView](Route{
	Method: "GET", Pattern: "/cluster/shards/{type}/locate", Access: Read,
	Summary:  "Name the shard that serves an entity, which need not exist",
	Query:    []Param{{Name: "entity", Doc: "its ID", Required: true}},
	Problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
})

// MoveShard is POST /cluster/shards/{type}/{shard}/move.
var MoveShard = declare[PlaceRequest, *ExplainView](Route{
	Method: "POST", Pattern: "/cluster/shards/{type}/{shard}/move", Access: Admin, Status: 202,
	Audit:    "shard.move",
	Summary:  "Move a shard to a node; 200 with an explanation if it is already there",
	Query:    []Param{{Name: "node", Doc: "where to", Required: true}},
	Problems: operating(problem.UnknownType, problem.UnknownShard),
})

// PinShard is POST /cluster/shards/{type}/{shard}/pin.
var PinShard = declare[PlaceRequest, None](Route{
	Method: "POST", Pattern: "/cluster/shards/{type}/{shard}/pin", Access: Admin, Status: 204,
	Audit:    "shard.pin",
	Summary:  "Pin a shard to a node, or unpin it",
	Query:    []Param{{Name: "node", Doc: "the node to pin the shard to; omit it to unpin"}},
	Problems: operating(problem.UnknownType, problem.UnknownShard),
})

// RecoverShard is POST /cluster/shards/{type}/{shard}/recover.
var RecoverShard = declare[RecoverRequest, None](Route{
	Method: "POST", Pattern: "/cluster/shards/{type}/{shard}/recover", Access: Admin, Status: 204,
	Audit:    "shard.recover",
	Summary:  "Abandon the state that a shard waits for, and all other state on that volume",
	Query:    []Param{{Name: "accept_data_loss", Doc: "1: the disk is lost for good", Required: true, OneOf: onlyOne}},
	Problems: operating(problem.UnknownType, problem.UnknownShard),
})

// Pause is POST /cluster/pause.
var Pause = declare[None, None](Route{
	Method: "POST", Pattern: "/cluster/pause", Access: Admin, Status: 204,
	Audit:    "cluster.pause",
	Summary:  "Pause rebalancing; allocation, drains, pins and manual moves continue",
	Problems: operating(),
})

// Resume is POST /cluster/resume.
var Resume = declare[None, None](Route{
	Method: "POST", Pattern: "/cluster/resume", Access: Admin, Status: 204,
	Audit:    "cluster.resume",
	Summary:  "Resume rebalancing",
	Problems: operating(),
})

// ShardRequest names a shard.
type ShardRequest struct {
	Type  sharding.TypeName `path:"type,known"`
	Shard sharding.ShardID  `path:"shard"`
}

// LocateRequest names an entity.
type LocateRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Entity string            `query:"entity"`
}

// LocationView names a shard.
type LocationView struct {
	Type  sharding.TypeName `json:"type"`
	Shard sharding.ShardID  `json:"shard"`
}

// PlaceRequest names a shard and a node for it.
type PlaceRequest struct {
	Type  sharding.TypeName `path:"type,known"`
	Shard sharding.ShardID  `path:"shard"`
	Node  sharding.NodeID   `query:"node"`
}

// RecoverRequest declares the state that a shard waits for lost.
type RecoverRequest struct {
	Type           sharding.TypeName `path:"type,known"`
	Shard          sharding.ShardID  `path:"shard"`
	AcceptDataLoss bool              `query:"accept_data_loss"`
}

// ShardsView is GET /cluster/shards.
type ShardsView struct {
	Type      sharding.TypeName `json:"type"`
	Revision  sharding.Revision `json:"revision"`
	NumShards uint32            `json:"numShards"`
	// KeySeparator ends the shard key of an ID. It is absent if the whole ID is the key.
	KeySeparator string `json:"key_separator,omitempty"`
	// Workers is set for a worker type. Its owners and regions are workers, which have no entities.
	Workers bool `json:"workers,omitempty"`
	// Named is set if the shards have names. NumShards then counts those, and Paused the ones that have stopped for it.
	Named  bool `json:"named,omitempty"`
	Paused int  `json:"paused,omitempty"`

	Shards  []ShardView  `json:"shards"`  // by number; without those that have no home
	Regions []RegionView `json:"regions"` // by node
	// Warnings say why shards may be elsewhere by now: the node that answers is cut off from the coordinator.
	Warnings []string `json:"warnings"`
	// Rows gives the shards one at a time, where 100 000 of them would be too much in memory. Each holds until the next
	// one. It is called once, while the answer is written, and waits for nothing.
	Rows iter.Seq[*ShardView] `json:"-"`
}

// ShardView is one shard. State is homed, moving or waiting (protocol.ShardState.String).
type ShardView struct {
	Shard       sharding.ShardID     `json:"shard" unless:"name"`
	Name        string               `json:"name,omitempty"`
	Node        sharding.NodeID      `json:"node"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	Epoch       sharding.Epoch       `json:"epoch"`
	State       string               `json:"state"`
	Entities    *int                 `json:"entities"` // live ones; nil: the region did not answer
	// Resident says that the shard runs at its home. It is false where the shard is owned and asleep, or where
	// nothing is known.
	Resident bool `json:"resident"`
	Local    bool `json:"local"` // its home is the node that answers
	Stale    bool `json:"stale"` // the region did not answer in time
	// Standbys are the other nodes with an in-sync replica. Standby is the first of them.
	Standby  sharding.NodeID   `json:"standby,omitempty"`
	Standbys []sharding.NodeID `json:"standbys,omitempty"`
	// MinReplicas is the minimum that the shard enforces. It is 0 if none is recorded, which means 1.
	MinReplicas int `json:"minReplicas,omitempty"`
}

// ShardEntitiesView lists the entities that a shard has in memory.
type ShardEntitiesView struct {
	Type       sharding.TypeName `json:"type"`
	Shard      sharding.ShardID  `json:"shard"`
	Node       sharding.NodeID   `json:"node"` // empty if the shard is unassigned
	Epoch      sharding.Epoch    `json:"epoch"`
	State      string            `json:"state" oneOf:"homed,moving,waiting,unassigned"`
	Entities   int               `json:"entities"`             // all of them, also if the list is truncated
	Truncated  bool              `json:"truncated"`            // only the first sharding.MaxStatsIDs are listed
	IDs        []string          `json:"ids"`                  // sorted
	EscapedIDs []string          `json:"escapedIds,omitempty"` // as in EntityListView
	Warnings   []string          `json:"warnings"`             // as in ShardsView
}

// RegionView is one node's region of the type.
type RegionView struct {
	Node        sharding.NodeID      `json:"node"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	Proxy       bool                 `json:"proxy"` // routes, and hosts nothing
	Shards      int                  `json:"shards"`
	Entities    *int                 `json:"entities"`
	Stale       bool                 `json:"stale"`
}

// ExplainView says why a shard is where it is.
type ExplainView struct {
	Type  sharding.TypeName `json:"type"`
	Shard sharding.ShardID  `json:"shard" unless:"name"`
	// A named shard has Name instead of Shard. Status is its NameView.State, and Require its rule. A numbered
	// shard has a Status only while a worker is starting it.
	Name    string `json:"name,omitempty"`
	Status  string `json:"status,omitempty"`
	Require string `json:"require,omitempty"`

	Node   sharding.NodeID `json:"node"` // empty: no home
	Epoch  sharding.Epoch  `json:"epoch"`
	State  string          `json:"state" oneOf:"homed,moving,waiting,unassigned"` // unassigned: no home
	Pinned sharding.NodeID `json:"pinned,omitempty"`
	// Standbys are the other nodes with an in-sync replica. Standby is the first of them.
	Standby  sharding.NodeID   `json:"standby,omitempty"`
	Standbys []sharding.NodeID `json:"standbys,omitempty"`
	// MinReplicas is the minimum that the shard enforces. It is 0 if none is recorded, which means 1.
	MinReplicas int `json:"minReplicas,omitempty"`
	// Cause is explained in docs/reference/http.md. It is empty where nothing was decided yet.
	Cause protocol.Cause `json:"cause" oneOf:",contact,eager,membership,drain,rebalance,operator,stopped,lapsed,superseded,timeout,store,standby,aborted,health,split,prefer,colocate,failover,failed,edited,put,room"`
	// Source names what has moved the shard last: see docs/reference/http.md. It is empty after an aborted move.
	Source string `json:"source,omitempty"`
	// Reason is in the strategy's own words.
	Reason string `json:"reason,omitempty"`
	// Strategy is the source of the strategy that decided. It is empty where the host did, or where the
	// strategy is no longer known.
	Strategy string `json:"strategy,omitempty"`
	// Digest is that of the strategy that decided. It is empty where the host did.
	Digest  string `json:"digest,omitempty"`
	Verdict string `json:"verdict,omitempty"`
	Record  string `json:"record,omitempty"` // digest of the input
	// Pass is the rebalance pass that it was decided in: the index of its entry in the log.
	Pass uint64 `json:"pass,omitempty"`
	// LastRebalance is the strategy's reason for its latest plan for the type, which may have moved nothing.
	LastRebalance string `json:"lastRebalance,omitempty"`
	// Deferred describes a move of this shard in that plan that waits for the copy budget.
	Deferred string `json:"deferred,omitempty"`
	// Unhosted is set if the shard waits for a node that is up, but does not host the type any more.
	Unhosted bool `json:"unhosted,omitempty"`
	// MissingRole is set if that is because the node lacks the type's role.
	MissingRole string `json:"missingRole,omitempty"`
	// Blocked says why the shard has no owner, cannot leave a draining node, or was refused a move.
	Blocked string `json:"blocked,omitempty"`
	// Violation says which of its replicas and pins break the type's rule require.
	Violation string `json:"violation,omitempty"`
	// Follows is its leading shard, if the type is co-located. Apart says why that is on another node.
	Follows *LocationView `json:"follows,omitempty"`
	Apart   string        `json:"apart,omitempty"`
	// FailedOn is the worker on which the shard has failed last under this leader, and Failure the reason.
	FailedOn sharding.NodeID `json:"failedOn,omitempty"`
	Failure  string          `json:"failure,omitempty"`
	// Trouble is as in TroubleView. Delay names the worker that has been busy with the shard for over a lease.
	Trouble string `json:"trouble,omitempty" oneOf:"deadly,failing,unowned,down,slow"`
	Delay   string `json:"delay,omitempty"`

	ShardFiguresView
}

// MarshalJSON leaves out the number of a named shard.
func (v ExplainView) MarshalJSON() ([]byte, error) {
	type fields ExplainView
	return events.MarshalShard(fields(v), v.Shard, v.Name)
}

// MarshalJSON leaves out the number of a named shard.
func (v ShardView) MarshalJSON() ([]byte, error) {
	type fields ShardView
	return events.MarshalShard(fields(v), v.Shard, v.Name)
}

// IsSettledOn reports whether the shard is on a node and not moving.
func (v *ExplainView) IsSettledOn(node sharding.NodeID) bool {
	return v.Node == node && v.State == protocol.Homed.String()
}
