package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Members is GET /cluster/members.
var Members = declare[None, MembersView](Route{
	Method: "GET", Pattern: "/cluster/members", Access: Read,
	Summary:  "List the members of the cluster",
	Problems: []problem.Kind{problem.Unavailable, problem.Left},
})

// Leader is GET /cluster/leader.
var Leader = declare[None, LeaderView](Route{
	Method: "GET", Pattern: "/cluster/leader", Access: Read,
	Summary:  "Show the leader",
	Problems: []problem.Kind{problem.Unavailable},
})

// Drain is POST /cluster/drain.
var Drain = declare[DrainRequest, None](Route{
	Method: "POST", Pattern: "/cluster/drain", Access: Admin, Status: 202,
	Audit:   "cluster.drain",
	Summary: "Drain a node: move its shards away and allocate no new ones to it",
	Query: []Param{
		{Name: "node", Doc: "default: this node"},
		{Name: "type", Doc: "drain only this type; default: the whole node"},
		{Name: "on", Doc: "false cancels the drain", OneOf: trueOrFalse, Default: "true"},
	},
	Problems: operating(problem.UnknownType),
})

// DrainNodes is POST /cluster/drains.
var DrainNodes = declare[DrainNodesRequest, None](Route{
	Method: "POST", Pattern: "/cluster/drains", Access: Admin, Status: 202,
	Audit:    "cluster.drain-nodes",
	Summary:  "Drain several nodes together, so that no state is copied between them",
	Body:     &Body{Doc: "the nodes", Name: "a list of nodes", Hint: drainNodesHint, Max: 64 << 10},
	Problems: operating(),
})

const drainNodesHint = `send an object such as {"nodes": ["a", "b"]}`

// DrainNodesRequest begins several drains.
type DrainNodesRequest struct {
	Nodes   []sharding.NodeID `json:"nodes"`
	Persist bool              `json:"persist,omitempty"` // the drains outlast restarts
}

// Check implements Checker.
func (r *DrainNodesRequest) Check(Types) error {
	if len(r.Nodes) == 0 {
		return badRequest("the request names no node", drainNodesHint)
	}
	return nil
}

// Leave is POST /cluster/leave.
var Leave = declare[None, None](Route{
	Method: "POST", Pattern: "/cluster/leave", Access: Admin, Status: 202,
	Audit:    "cluster.leave",
	Summary:  "Drain this node, remove it from the cluster and shut it down",
	Problems: operating(),
})

// Forget is POST /cluster/forget.
var Forget = declare[NodeRequest, None](Route{
	Method: "POST", Pattern: "/cluster/forget", Access: Admin, Status: 204,
	Audit:    "cluster.forget",
	Summary:  "Remove a dead node from the cluster",
	Query:    []Param{{Name: "node", Doc: "the dead node", Required: true}},
	Problems: operating(),
})

// NodeRequest names a node.
type NodeRequest struct {
	Node sharding.NodeID `query:"node"`
}

// DrainRequest begins or cancels a drain. The reply does not wait until the node is empty.
type DrainRequest struct {
	Node sharding.NodeID    `query:"node"`
	Type *sharding.TypeName `query:"type"`
	On   bool               `query:"on"`
}

// Check implements Checker.
func (r *DrainRequest) Check(known Types) error {
	if r.Type == nil {
		return nil
	}
	if *r.Type == "" { // such as an unset variable, which must not drain everything
		return badRequest("parameter type is empty", "name a type, or leave the parameter out to drain the whole node")
	}
	_, err := known.One(*r.Type)
	return err
}

// MembersView is GET /cluster/members.
type MembersView struct {
	Workers []WorkerCountView `json:"workers,omitempty"` // by type; they are no members

	Members []MemberView `json:"members"`
	Paused  bool         `json:"paused"` // an operator has stopped all rebalancing
	// Warnings say what holds up the cluster though nobody has asked for it, and whether this answer may be old.
	Warnings []string `json:"warnings"`
	Active   uint32   `json:"active"` // the cluster's version: see UpgradeView
	// Next and WaitsFor are those of UpgradeView; Next is nil also where the coordinator did not tell in time.
	Next     *uint32    `json:"next"`
	WaitsFor []WaitView `json:"waitsFor"`
	// SinglePoints has an entry for the quorum and for each type that depends on one node or zone.
	SinglePoints []SinglePointsView `json:"singlePoints,omitempty"`
}

// SinglePointsView lists the nodes and zones whose loss alone would stop writes.
type SinglePointsView struct {
	Type  sharding.TypeName `json:"type"` // empty for the quorum, which all types need
	Nodes []sharding.NodeID `json:"nodes"`
	Zones []string          `json:"zones"`
}

// Count returns the number of nodes and zones.
func (v SinglePointsView) Count() int { return len(v.Nodes) + len(v.Zones) }

// MemberState is what a member is doing.
type MemberState string

// The states.
const (
	MemberJoining  MemberState = "joining" // in gossip, and not registered by the coordinator
	MemberUp       MemberState = "up"
	MemberDraining MemberState = "draining" // up, and its shards move away
	MemberFailed   MemberState = "failed"   // not heard of; it keeps its shards until its lease lapses
	MemberLeft     MemberState = "left"
)

func (s MemberState) String() string { return string(s) }

// MemberCondition is a fault of a member.
type MemberCondition struct {
	Cause string `json:"cause" oneOf:"partition,packet_loss,slow_disk,disk_fault,service,database,unresponsive,clock"`

	Type    sharding.TypeName `json:"type,omitempty"` // the only one that is affected
	Message string            `json:"message"`
}

// Label is the state as people read it: a running member with conditions is unhealthy, not up or joining.
func (s MemberState) Label(conditions []MemberCondition) string {
	switch {
	case len(conditions) == 0 || s == MemberFailed || s == MemberLeft:
		return s.String()
	case s == MemberDraining:
		return "draining,unhealthy"
	}
	return "unhealthy"
}

// Describe returns a line about the condition of a node.
func (c MemberCondition) Describe(node sharding.NodeID) string {
	return "node " + string(node) + " is unhealthy (" + c.Cause + "): " + c.Message
}

// MemberView is one member.
type MemberView struct {
	Name        sharding.NodeID      `json:"name"`
	Address     string               `json:"address"` // of the transport
	HTTP        string               `json:"http"`    // where others reach its HTTP API, by its own word
	Incarnation sharding.Incarnation `json:"incarnation"`
	State       MemberState          `json:"state"`
	Roles       []string             `json:"roles"`
	Zone        string               `json:"zone"`
	Version     string               `json:"version"`
	Leader      bool                 `json:"leader"`
	Voter       bool                 `json:"voter"`  // counts for the majority that the cluster needs
	Shards      int                  `json:"shards"` // of all types
	// Messages are those that the routees of a node which drains, or has just left,
	// have yet, waiting or in hand; nil: it does neither, or did not tell in time.
	Messages *uint64 `json:"messages"`
	Reads    uint32  `json:"reads"` // the newest version that it reads; 0: not known, it has not registered
	// PersistentDrain says that its drain outlasts restarts.
	PersistentDrain bool `json:"persistentDrain,omitempty"`
	// DrainingTypes are the types that it drains one by one, whatever State says.
	DrainingTypes []TypeDrainView `json:"drainingTypes,omitempty"`
	// Waiting counts the shards of a draining node whose moves wait for their clients.
	Waiting *WaitingView `json:"waiting,omitempty"`
	// Conditions are the faults that the leader attributes to it. A healthy member has none.
	Conditions []MemberCondition `json:"conditions,omitempty"`
	// Tags are the [tags] of its node.toml.
	Tags map[string]string `json:"tags,omitempty"`
}

// WaitingView describes the shards of proxy types that move once they are idle.
type WaitingView struct {
	Shards      int    `json:"shards"`
	SecondsLeft uint64 `json:"secondsLeft"` // until the last of them moves anyway
}

// TypeDrainView is what a member still holds of a type that it drains.
type TypeDrainView struct {
	Type     sharding.TypeName `json:"type"`
	Shards   int               `json:"shards"`
	Standbys int               `json:"standbys"`
}

// LeaderView is GET /cluster/leader.
type LeaderView struct {
	Name    sharding.NodeID `json:"name"`
	Address string          `json:"address"` // of the transport
	Term    uint64          `json:"term"`
}
