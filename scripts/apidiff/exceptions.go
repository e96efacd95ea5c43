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

	// Only the replicated state knows the latest backup of all schedules, and what stopped nodes still have.
	"sharding/coordinator: (*State).LastBackup: added",
	"sharding/coordinator: RulesStatus.Stale: added",
	"sharding/coordinator: StaleReplicas: added",
	// The time of a type's last restore is in the replicated state, and reaches nodes with the session's shard map.
	"sharding/coordinator: (*State).LostAt: added",
	"sharding/region: (*Session).LostAt: added",
	// Only the leader sees every decision of a strategy, and the nodes' files reach it with their registrations.
	"sharding/coordinator: (*Machine).Findings: added",
	"sharding/coordinator: (*State).FindingPolicy: added",
	"sharding/coordinator: (*State).RejectedFiles: added",
	"sharding/coordinator: Config.MonitorStrategies: added",
	"sharding/coordinator: NoteStrategyFinding: added",
	"sharding/coordinator: RejectedFile: added",
	"sharding/region: StrategyFiled.Findings: added",
	"sharding/region: StrategyFiled.Rejection: added",
	// Released scenarios may have more shards than a real type, and now run on the coordinator.
	"sharding/coordinator: Mutations.ShardLimit: added",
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
