// Package replication replicates the log of each shard from its owner to its other replicas, and decides when a write
// is committed. Standbys, failover and the migration of state all depend on it.
//
// One [Machine] runs on each node that has a store. It has no clock, goroutine, disk or network. Its shell,
// internal/storage/replica, passes events to [Machine.Step] and runs the commands that it returns. Comments refer to
// the rules C1 to C10 of docs/internals/replication.md.
//
// # Terms
//
//   - A store is the storage of one node, and a replica is a store's copy of one shard. A replica has rows, which are
//     the shard's state, the records that are not applied to them yet, and a [Head].
//   - A write is one [Record] in the shard's log. Its hash covers all earlier records, so two logs that share a [Mark]
//     are equal up to it.
//   - The leader is the cluster's Raft leader. It publishes the shard map, which has each shard's owner, epoch and
//     in-sync set (protocol.Copies). Records do not go through Raft.
//   - The owner is the node that appends to the log, like a partition's leader in Kafka. The other replicas are its
//     followers. Each grant of the shard to an owner has a higher epoch. The next owner is the successor.
//   - A [Term] is an epoch, plus a counter that rises when the owner's disk fails. It is not Raft's term.
//   - The in-sync set, or just the set, has the stores that may own the shard, including the owner's. Its minimum is
//     the shard's min_replicas. A former replica has left the set, and keeps its data until it is replaced. A minimum
//     of 0 occurs only in a shard from before cluster version 5, until the log has raised it. It commits like 1, but
//     such a shard is neither confirmed nor handed over.
//   - A standby is a store that the leader wants in the set beside the owner's. The target is where the shard moves.
//     A set is fresh until it first reaches its minimum. A member is one process of a node.
//   - A joiner is the one replica that is being added to the set. A task is the map's number for that assignment.
//   - The owner counts a follower if commits wait for it. It counts every follower of the set, and a joiner from the
//     stage [Counted] on.
//   - A record is durable on a replica once that disk has synced it. It is applied once the rows have its changes.
//   - A replica is complete if its rows and records give a state that the shard once had, unlike half a snapshot.
//   - A replica is confirmed once this process has seen it agree with the set, or has wiped it for a snapshot. Before,
//     and again after a disk failure, its disk may be an old image.
//
// # When a write is acknowledged
//
// A record is committed when all of these hold (advanceCommit in owner.go):
//
//  1. It is durable on the owner.
//  2. Every counted follower has acknowledged it in the owner's term. A follower does so only once it is durable there.
//  3. The set in the owner's map has at least min_replicas stores. The owner's is one of them, and a joiner is not.
//
// The machine then emits [Advanced], and only then may the node acknowledge the write, or send anything else that
// depends on it. The record need not be applied yet. If [Ended] comes first, the outcome is unknown: the record may
// still commit in a later term, or be truncated.
//
// There is no majority vote. With three stores in the set and min_replicas = 2, a write waits for all three. If one
// fails, the owner asks the leader to remove it, and commits without it only when the map shows the removal. The owner
// does not ask to remove a stalled follower that the minimum needs, so writes then block until that follower answers
// or is replaced. A follower that has lost data is removed regardless, and writes block while the set is too small.
// With min_replicas = 1 the set can shrink to the owner, whose own disk is then enough.
//
// # A write and a failover
//
// The set is {A, B, C}, min_replicas is 2, all replicas are confirmed, and the records up to 6 are committed.
//
//	A, owner in epoch 1               B                                       C
//	writes and sends 7           →    writes 7, sends Ack                     writes 7, sends Ack
//	has 7 and both Acks: commits 7
//	writes 8, sends it only to C      ----------------------------------→     writes 8, sends Ack
//	fails                             the map makes it owner in epoch 2
//	                                  appends 8', its first record       →    truncates 8, writes 8', sends Ack
//	                                  waits for A, which is still in the set
//	                                  asks the leader for the set {B, C}
//	                                  sees {B, C} in the map: commits 8'
//	                                  applies 7 and 8', and serves
//
// Write 7 was acknowledged, and survives. Write 8 was not, and is lost. Had B received 8, it would have committed it
// along with its first record, because a successor keeps its whole log.
//
// # Why an acknowledged write survives
//
// Every store of the set has every committed record (C1). The owner counts a joiner before it asks the leader to add
// it, and asks only once the joiner has all records from before it was counted. It counts a failed follower of the
// set until the map shows its removal. So the owner counts at least the stores of the leader's set, however late its
// map is. The leader ignores a request with an outdated epoch, set number or task (C2).
//
// The leader chooses a successor from the set (C3), so the successor has every committed record. It does not know which
// of its last records those are, so it keeps them all. It appends a first record without rows, and serves neither reads
// nor writes until that is committed by the rule above, and applied. By then each counted follower has truncated what
// the successor lacks, and has stored the new term. Truncation undoes no row, because only committed records are
// applied (C4). An owner that commits alone applies a record in the write that makes it durable.
//
// A former owner cannot commit anything that its successor lacks, even if it has not heard of the new epoch. It still
// counts the successor, which ignores its records, and the leader ignores its requests to shrink the set.
//
// This assumes that disks keep what they have synced. For those that do not, an owner steps down if a follower may have
// acknowledged writes that it lacks (yield.go). With min_replicas above 1, a restarted owner also keeps the followers
// in the set until one has accepted its log, or it can prove that the log has lost nothing (minimum.go, lineage.go).
//
// # Files
//
//   - api.go has the events and commands, machine.go dispatches them, and message.go has the messages between nodes.
//   - owner.go appends, sends and commits records, and follower.go receives them. record.go and log.go define them.
//     batch.go groups the records of all shards, and flow.go limits the bytes in flight to a store.
//   - set.go asks the leader to change the set, and minimum.go enforces min_replicas.
//   - join.go takes a joiner through its stages, and catchup.go spares a former replica the snapshot. joinqueue.go and
//     priority.go schedule the joins, and progress.go reports on them.
//   - confirm.go confirms the replicas of idle shards, and health.go hands shards over from a faulty disk.
//   - roster.go and salvage.go recover state after the loss of the Raft log. unapplied.go reads a blocked shard.
package replication
