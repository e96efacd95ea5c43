package main

import (
	"slices"
	"strings"
)

// exceptions are differences from the baseline that break no program, and additions that cannot be internal.
type exceptions struct {
	// moved maps the released path of an internal package to its current path. A program cannot import either, so
	// the move is invisible to it. The exposed types of the package are still compared.
	moved map[string]string
	// changes are the beginnings of messages to ignore.
	changes []string
}

var allowed = exceptions{changes: []string{
	// Version is the newest cluster version, and grows by design. Each version has a constant that stays.
	"sharding/protocol: Version: value changed",

	// The time of a type's last restore is in the replicated state, and reaches nodes with the session's shard map.
	"sharding/coordinator: (*State).LostAt: added",
	"sharding/region: (*Session).LostAt: added",

	// The replicated state records the numbers of backups.
	"sharding/coordinator: Backups.BeforeRestore: added",
	"sharding/coordinator: Backups.Lineage: added",
	// Only the replicated state knows whether a follower has taken the rule of its leading type.
	"sharding/coordinator: RulesStatus.InheritedRequire: added",
	// It also has the outcomes of each backup schedule, the labels that rules match, and the persistent drains.
	"sharding/coordinator: (*State).BackupNodes: added",
	"sharding/coordinator: (*State).BackupsOf: added",
	"sharding/coordinator: DrainNode.Persist: added",
	"sharding/coordinator: RulesStatus.BelowCount: added",
	// A backup must tell a removed rule from one that is not yet in force.
	"sharding/coordinator: (*State).IsRuleSet: added",
	// Only the session can register a node again.
	"sharding/region: TagsChanged: added",
	// Only the machine has the records that a blocked shard's backup needs.
	"sharding/copies: (*Machine).Unapplied: added",
	// The session presents and persists the count by which a diverged store is detected, and a salvage prefers one.
	"sharding/copies: Remains.Diverged: added",
	"sharding/region: ConfirmStore: added",
	"sharding/region: SessionConfig.Confirmed: added",
	// Only the region knows which tells a shutdown discards from its buffers.
	"sharding/region: (*Region).BufferedTells: added",
	// A plan copies the private state of the leader, and drives another machine from it.
	"sharding/coordinator: (*Machine).Capture: added",
	"sharding/coordinator: (*Machine).HasBacklog: added",
	"sharding/coordinator: (*Machine).StrategyInput: added",
	"sharding/coordinator: (*State).ReplicasWanted: added",
	"sharding/coordinator: Capture: added",
	"sharding/coordinator: CapturedLoad: added",
	"sharding/coordinator: CapturedMember: added",
	// Only the replicated state can check several drains against min_replicas.
	"sharding/coordinator: (*State).CheckDrains: added",
	// Requests implement an unexported method, so no other package can declare them.
	"sharding/coordinator: RecordAudit: added",
	"sharding/coordinator: ReleaseHold: added",
	"sharding/coordinator: SetProjection: added",
	// The hold, indexes and feeds are in the replicated state, and reach nodes with the session's shard map.
	"sharding/coordinator: (*State).Held: added",
	"sharding/coordinator: (*State).Projections: added",
	"sharding/region: (*Session).Held: added",
	"sharding/region: (*Session).Projections: added",
}}

// filter removes the allowed changes, and adds an entry for each exception that is no longer needed.
func (e exceptions) filter(changes []string) []string {
	for _, prefix := range e.changes {
		n := len(changes)
		changes = slices.DeleteFunc(changes, func(c string) bool { return strings.HasPrefix(c, prefix) })
		if len(changes) == n {
			changes = append(changes, "unused exception: "+prefix)
		}
	}
	return changes
}
