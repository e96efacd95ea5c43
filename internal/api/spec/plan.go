package spec

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// The limits of a plan.
const (
	PlanTimeout   = 2 * time.Minute
	MaxPlanNodes  = 1000 // that a plan adds, or tries for FewestNodes
	MaxLoadFactor = 1000
)

// Plan is POST /cluster/plan.
var Plan = declare[PlanRequest, PlanView](Route{
	Method: "POST", Pattern: "/cluster/plan", Access: Admin, Timeout: PlanTimeout,
	Audit:   Unaudited,
	Summary: "Predict the effect of a failure or a change on a copy of the cluster's state",
	Body: &Body{
		Doc: "the changes, which all happen at once", Name: "a plan", Max: 64 << 10,
		Hint: `send an object such as {"lose": ["zone=b"], "loadFactor": 2}`,
	},
	Problems: []problem.Kind{problem.UnknownNode, problem.UnknownType, problem.Conflict, problem.Unavailable},
})

// PlanState is GET /cluster/plan/state.
var PlanState = declare[None, PlanStateView](Route{
	Method: "GET", Pattern: "/cluster/plan/state", Access: Admin,
	Audit:    "cluster.plan-state",
	Summary:  "Download the placement, load and strategies of the cluster, for planning offline",
	Problems: []problem.Kind{problem.Conflict, problem.Unavailable},
})

// PlanStateView is GET /cluster/plan/state, and the file that drover cluster plan saves.
type PlanStateView struct {
	State   []byte   `json:"state"`   // opaque
	Modules [][]byte `json:"modules"` // of the strategies and shadows that are not built in
}

// PlanRequest lists changes that happen at once. Each entry of Lose, Drain and Leave is a list of node names separated
// by commas, or a selector. Lose and Drain also select workers: by a selector, or by a name that no node has.
type PlanRequest struct {
	Lose  []string `json:"lose,omitempty"`
	Drain []string `json:"drain,omitempty"`
	Leave []string `json:"leave,omitempty"` // they drain, and give up their votes
	// Workers is a worker type. Lose, Drain and Add then concern only its workers.
	Workers sharding.TypeName `json:"workers,omitempty"`
	// DrainType restricts Drain to one type. For a worker type it is the same as Workers.
	DrainType  sharding.TypeName `json:"drainType,omitempty"`
	Add        []PlanAddition    `json:"add,omitempty"`
	Set        []PlanSetting     `json:"set,omitempty"`
	Strategies []PlanStrategy    `json:"strategies,omitempty"`
	Reshards   []PlanReshard     `json:"reshards,omitempty"`
	LoadFactor float64           `json:"loadFactor,omitempty"` // multiplies the traffic; default 1
	// NodeRate is the messages per second that a node of capacity 100 can handle. By default it is estimated.
	NodeRate    float64 `json:"nodeRate,omitempty"`
	FewestNodes bool    `json:"fewestNodes,omitempty"`
}

// PlanAddition adds empty nodes.
type PlanAddition struct {
	Count int             `json:"count"`
	Zone  string          `json:"zone,omitempty"` // default: that of Like, or else the zone with the fewest nodes
	Like  sharding.NodeID `json:"like,omitempty"` // whose configuration they have; default: a node of their zone
}

// PlanSetting changes a placement rule or min_replicas, as drover cluster set does, or standby in all files.
type PlanSetting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// PlanStrategy replaces the strategy of a type.
type PlanStrategy struct {
	Type     sharding.TypeName `json:"type"`
	Strategy string            `json:"strategy,omitempty"` // builtin:NAME, shadow or a digest; default: the active one
	Config   json.RawMessage   `json:"config,omitempty"`   // an object; default: that of the active one or the shadow
}

// PlanReshard raises the number of shards of a type.
type PlanReshard struct {
	Type   sharding.TypeName `json:"type"`
	Shards uint32            `json:"shards"`
}

// Check implements Checker.
func (r *PlanRequest) Check(Types) error {
	added := 0
	for _, a := range r.Add {
		if a.Count < 1 || a.Count > MaxPlanNodes-added {
			return badRequest(fmt.Sprintf("cannot add %d nodes", a.Count),
				fmt.Sprintf("add 1 to %d nodes in total", MaxPlanNodes))
		}
		added += a.Count
	}
	within := func(v, most float64) bool { return v >= 0 && v <= most } // false for NaN
	switch {
	case !within(r.LoadFactor, MaxLoadFactor):
		return badRequest(fmt.Sprintf("the load factor %v is out of range", r.LoadFactor),
			fmt.Sprintf("choose one above 0 and up to %d", MaxLoadFactor))
	case !within(r.NodeRate, 1e9) || r.NodeRate > 0 && r.NodeRate < 1:
		return badRequest(fmt.Sprintf("the node rate %v is out of range", r.NodeRate),
			"choose 1 to 1000000000 messages per second")
	}
	return nil
}

// The verdicts of a plan.
const (
	PlanSafe     = "safe"
	PlanDegraded = "degraded" // all shards take writes, but with less redundancy, a broken rule or a finding
	PlanUnknown  = "unknown"  // nothing unsafe was found, but something could not be judged
	PlanUnsafe   = "unsafe"
)

// PlanView is the reply to POST /cluster/plan.
type PlanView struct {
	Verdict  string        `json:"verdict" oneOf:"safe,degraded,unknown,unsafe"`
	Findings []PlanFinding `json:"findings"` // the reasons for the verdict
	Notes    []string      `json:"notes"`    // what limits the accuracy of the plan

	Quorum   bool `json:"quorum"`
	Voters   int  `json:"voters"`
	VotersUp int  `json:"votersUp"`

	Types   []PlanTypeView    `json:"types"`
	Nodes   []PlanNodeView    `json:"nodes"`
	Workers []PlanWorkersView `json:"workers,omitempty"`

	Moves     int    `json:"moves"` // handoffs
	CopyBytes uint64 `json:"copyBytes"`
	Seconds   int    `json:"seconds"` // until the last move or copy has ended
	// NodeRate is the limit by which the load was judged. It is 0 if none was given and none could be estimated.
	NodeRate float64         `json:"nodeRate"`
	Fewest   *PlanSizingView `json:"fewest,omitempty"`
}

// PlanFinding is one reason why a change is not safe.
type PlanFinding struct {
	Kind    string `json:"kind" oneOf:"refused,quorum,down,blocked,stuck,disk,overload,strategy,replicas,zones,rule,unjudged"`
	Verdict string `json:"verdict" oneOf:"degraded,unknown,unsafe"`
	Message string `json:"message"`
}

// PlanTypeView has the state of a type's shards before the change, right after failover, and after recovery.
type PlanTypeView struct {
	Type      sharding.TypeName `json:"type"`
	Shards    int               `json:"shards"` // afterwards
	Now       PlanShardsView    `json:"now"`
	AtOnce    PlanShardsView    `json:"atOnce"`
	Recovered PlanShardsView    `json:"recovered"`
}

// PlanShardsView lists the shards that have a problem. One that is down is in no other list.
type PlanShardsView struct {
	Down            ShardList `json:"down"`
	Blocked         ShardList `json:"blocked"` // below min_replicas
	UnderReplicated ShardList `json:"underReplicated"`
	FewerZones      ShardList `json:"fewerZones"` // than before the change
	AgainstRule     ShardList `json:"againstRule"`
}

// ShardList counts shards, and names the first 100.
type ShardList struct {
	Count int                `json:"count"`
	First []sharding.ShardID `json:"first,omitempty"`
	Names []string           `json:"names,omitempty"` // of First, in a named type
}

// Add counts a shard.
func (l *ShardList) Add(shard sharding.ShardID) {
	l.Count++
	if len(l.First) < 100 {
		l.First = append(l.First, shard)
	}
}

// PlanNodeView is a node before the change and after recovery.
type PlanNodeView struct {
	Name   sharding.NodeID `json:"name"`
	Zone   string          `json:"zone"`
	Change string          `json:"change,omitempty" oneOf:"lost,drained,added"`
	Now    PlanUsageView   `json:"now"`
	After  PlanUsageView   `json:"after"`
}

// PlanWorkersView summarises the workers of a type before the change and after recovery.
type PlanWorkersView struct {
	Type  sharding.TypeName `json:"type"`
	Now   PlanSpreadView    `json:"now"`
	After PlanSpreadView    `json:"after"`
}

// PlanSpreadView counts the workers that run and do not drain, and the shards of the emptiest and the fullest.
type PlanSpreadView struct {
	Workers int `json:"workers"`
	Fewest  int `json:"fewest"`
	Most    int `json:"most"`
}

// PlanUsageView is what a node holds.
type PlanUsageView struct {
	Shards   int     `json:"shards"`
	Standbys int     `json:"standbys"`
	Rate     float64 `json:"rate"`  // messages per second
	Bytes    uint64  `json:"bytes"` // of all its replicas
}

// PlanSizingView is the smallest cluster that carries the load through the loss of any one zone.
type PlanSizingView struct {
	Nodes    int            `json:"nodes"` // 0 if none was found
	Zones    []PlanZoneView `json:"zones"`
	NodeRate float64        `json:"nodeRate"`
	Reason   string         `json:"reason"` // why fewer nodes do not suffice, or why none was found
}

// PlanZoneView is the number of nodes in a zone.
type PlanZoneView struct {
	Zone  string `json:"zone"`
	Nodes int    `json:"nodes"`
}
