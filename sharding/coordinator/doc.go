// Package coordinator decides who owns which shard. It holds the replicated [State], changed by committed log
// entries alone and the same on every raft server, and the leader's [Machine] over it: events in, commands
// out. It is pure: no goroutine, no clock, no context, no logger, nothing that ranges over a map into its
// output; internal/cluster/control carries out commands and logs. It imports only pure packages, some of which
// are under internal/.
//
// This package is part of Drover's implementation and is not meant to be imported. Use
// [github.com/droverhq/drover/node] instead.
//
// The machine keeps the log, membership, leases, handoffs and the published map. Where shards should go is decided by
// internal/cluster/scheduler, which sees the machine through view.go.
//
// Files: state.go (columns, reads), apply_*.go (one log entry, rechecked), successors.go (failover), snapshot.go;
// machine.go (the leader's life, dispatch), members.go (registration), leases.go, handoff.go (moves, fences),
// starts.go (grants told to their owners), strategy.go (replies, failures), requests.go (operators), publish.go (map
// deltas), input*.go (what a strategy sees), rules.go and colocate.go (placement rules), reshard.go and splits.go
// (resharding), backups.go (the outcomes of scheduled backups).
package coordinator
