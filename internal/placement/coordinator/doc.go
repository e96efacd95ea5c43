// Package coordinator decides who owns which shard. Its [Machine] runs on every Raft server, and applies committed log
// entries to the replicated state. On the leader it also takes events and returns commands. It is pure: it has no
// goroutine, clock, context or logger, and no output depends on the order of a map. internal/cluster/control executes
// the commands.
//
// The state is implemented by internal/placement/metadata, whose comment defines the terms. It also chooses the
// successor of a failed owner: the healthiest in-sync replica. All other owners are proposed by
// internal/placement/scheduler, which sees the machine through view.go. This package only proposes entries, so an edit
// here needs a cluster version only if it writes a new kind of entry or message, or a new field of an entry.
//
// The log gives a shard one owner at a time. The leader makes sure that the last one has stopped before it proposes
// to remove it: either that node says so (handoff.go, members.go), or its lease has expired or been revoked (leases.go,
// shortlease.go). A new leader first applies all earlier entries (its barrier), and assumes that every node has a
// lease. internal/placement/fleet does the same for the shards of workers.
package coordinator
