// Package scheduler decides where the shards of a type and their standbys should go. It is a part of the coordinator's
// leader, which keeps the log, membership, leases and handoffs, and which shows it the cluster through a [View].
//
// A move that can wait takes this path:
//
//	source ──Intent──▶ admit ──▶ log entry ──▶ checked again when it is applied
//	                     │
//	                     └──▶ refusal, which is kept for the operator
//
// A source says what it wants and why: a drain wants a node empty, a strategy wants a balance. It does not decide
// whether now is a good time. One function does that, by the table in source_rules.go, which has a row for each source.
// To learn why a shard moved or did not, read that table. [SourceOf] finds the row of a shard's last move.
//
// The table also lists the sources that do not pass admit. Allocation and standby repair are never refused, and
// neither is an evacuation that fences the owner. The coordinator decides fencing, failover, restarts and splits
// itself. It also proposes an operator's move, after it has asked [Scheduler.Refuses].
//
// A source that has no target for a shard asks the type's strategy for one (calls.go). A type has at most one strategy
// call, or one entry with moves of owners, in progress. While it has, its other sources wait, so the order of the rows
// is their priority.
//
// Each source is a type in a file of its own, such as evacuator in evacuate.go. It holds its state, and sees only an
// env: the View, the candidates, the moves in progress, the leading shards, and the pipeline that leads through admit
// to the log. Whatever else it needs is a field of its type: a shared service such as the copy budget, or a narrow
// function or interface of another source. The [Scheduler] connects them, and tells them of events (events.go).
//
// To add a source, give it a [Cause] and a row in source_rules.go, write its run method, list it in
// Scheduler.initSources, and give it a row in the coordinator's TestEverySourceObeysEveryConstraint. If its moves can
// wait for an idle shard, Scheduler.isWanted says when they are given up.
// Limits and guards that differ for workers or proxies are in a second table, in kinds.go.
//
// The admitted move of a proxy's shard may wait until that is idle (waits.go). It holds up no other source meanwhile.
//
// That table says when a shard moves. Where it may go is the business of package constraint, which binds every source
// (constraints.go). Among the nodes that remain, the filters in input.go choose those that a strategy is offered. The
// rule prefer is also a source (prefer.go), and so is colocate_with (colocate.go).
//
// The scheduler does not choose the successor of a failed owner. That cannot wait for a leader, so it is decided when
// the log is applied (internal/placement/metadata).
//
// Nothing here is replicated, and a new leader starts with a new scheduler. The package has no clock, goroutine or
// logger, and must not import the coordinator.
package scheduler
