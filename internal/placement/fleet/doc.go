// Package fleet is the leader's side of the worker protocol, whose messages are in package workerapi. A [Fleet] is
// what the leader of one term knows of one type's workers. It has no clock, goroutine or network.
//
// The leader works in rounds, each with one entry in the log:
//
//	calls ──Call──▶ Changes ──▶ UpdateWorkers is appended ──▶ committed ──Applied──▶ Reply, for each call
//
// One round is in progress at a time, and replies are only written at its end, from the replicated state. So no lease
// is granted between the decision to take a shard or a worker away, and the entry that does it.
//
// # Why no shard is held twice
//
// docs/workers/protocol.md numbers the rules. The library keeps rules 1 and 6, package metadata rule 7, and this one:
//
//   - Rule 2: a reply follows the commit of an entry that was appended after its call arrived. Any later leader takes
//     office after that entry, and so after the worker began to count its lease.
//   - Rule 3: the leader counts 1.1 leases from the arrival. A lease covers the shards of its reply, and no fenced one.
//   - Rule 4: a new leader assumes that every worker has just renewed, for as long as its registration says.
//   - Rule 5: a shard loses its owner only when no lease covers it, or the owner has stopped it. The owner says so by
//     listing it as failed, by being gone, or by not listing it. The last counts only if the shard is moving or fenced,
//     and the worker has seen that. Otherwise it may be about to start the shard.
//   - Rule 8: no shard starts for 1.1 leases after a restore begins, or after a worker is found ahead of the log.
//     None runs during a restore's hold.
//   - Rule 9: a call with a digest counts only if that is the digest of the shards that its worker is to run.
//
// A stop or a start that takes too long fences the shard. Timeouts are checked with the owner's calls, because a
// worker that makes none expires.
//
// # How little a fault harms
//
// None of this affects safety: deaths.go finds a shard that kills its workers, shards.go separates those that fail
// together, health.go and shared.go judge workers, and starts.go paces starts. prepare.go ends preparations,
// and capacity.go keeps starts within hard limits.
package fleet
