package spec

import (
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Migrations is GET /cluster/migrations.
var Migrations = declare[None, MigrationsView](Route{
	Method: "GET", Pattern: "/cluster/migrations", Access: Read,
	Summary:  "List migrations to new owners and standbys, with their progress",
	Problems: []problem.Kind{problem.Unavailable, problem.Left},
})

// MigrationsView is GET /cluster/migrations.
type MigrationsView struct {
	Migrations []MigrationView   `json:"migrations"`
	Silent     []sharding.NodeID `json:"silent"` // nodes that did not answer in time
}

// The purposes of a migration.
const (
	PurposeMove    = "move"
	PurposeStandby = "standby"
)

// The phases of a migration. docs/reference/http.md explains them.
const (
	PhaseWaiting    = "waiting"
	PhaseCopying    = "copying"
	PhaseCatchingUp = "catching-up"
	PhasePaused     = "paused"
	PhaseSwitching  = "switching"
)

// MigrationView is one shard that goes from its owner to another node, or gets a standby there.
type MigrationView struct {
	Type        sharding.TypeName `json:"type"`
	Shard       sharding.ShardID  `json:"shard"`
	From        sharding.NodeID   `json:"from"`
	To          sharding.NodeID   `json:"to"`
	Purpose     string            `json:"purpose" oneOf:"move,standby"`
	Phase       string            `json:"phase" oneOf:"waiting,copying,catching-up,paused,switching"`
	Bytes       uint64            `json:"bytes"`       // copied so far
	Total       uint64            `json:"total"`       // an estimate, which Bytes may pass
	Rate        uint64            `json:"rate"`        // bytes a second
	SecondsLeft *uint64           `json:"secondsLeft"` // nil: there is no estimate
	Note        string            `json:"note"`        // why it waits or pauses, for people
}
