// Package metadata is the state that Raft replicates: which nodes are in the cluster, who owns each shard, and where
// its replicas are. The leader (internal/placement/coordinator) reads it and proposes log entries. Only [State.Apply]
// and [State.Restore] change it. Callers must not change what a method returns. Reads fill caches, so only one
// goroutine may use a State. docs/internals has the numbered rules: I1 and so on in invariants.md, C1 in
// replication.md.
//
// # Terms
//
//   - An entity is an object of the application. A [Type] of entities is divided into shards. A service is
//     their code outside the node. They have outside calls (effects), timers (alarms) and change streams (feeds).
//   - A member is one process (incarnation) of a node, and its slot is its number here. It registers a region, the
//     component that runs a type, with the settings in its file, node.toml. It hosts the types whose shards it may
//     own, and is a proxy (it only routes) for the others. A coordinator is a node that can join Raft, and its server
//     is its part there. A member that drains gives its shards away. Its [Severity] ranks its faults.
//     A worker is one of the user's processes. It is a member of one worker type, and no node (workers.go).
//   - A grant makes a member a shard's owner (or home) under a new epoch, a number that grows with each grant.
//     The shard map tells all nodes of the owners. A delta has its changes since a revision (log position).
//   - A lease is the time for which a member may serve its shards without hearing from the leader.
//   - A handoff is an owner's orderly stop. Its handover tells the next owner each sending node's last message.
//   - A [Store] is a node's embedded database, and a replica (or copy) is a shard in one. The in-sync set has those
//     with all acknowledged writes. A standby is a store that should be in it beside the owner's, the joiner is the
//     one being filled, and a spare stays only until then. To give up a store is to accept the loss of its data.
//     Promoting a standby moves the shard there without a copy. To inherit a shard is to get it by failover.
//   - In a shard's record of Copies, Second is the second standby. Number, Task and Life are the log indexes at which
//     the set or its minimum last changed, the joiner's copy last began, and all state was last given up. A Fresh
//     shard has never had its minimum, so it has no acknowledged write. A Heir is a successor that an entry names.
//   - A strategy is a WebAssembly module that proposes owners, within limits on instructions (fuel) and time (budget).
//     A pass is one rebalance by it, a verdict says how a call ended, and a finding is harm that it was seen to do.
//     A shadow strategy runs without effect until it is promoted to be the active one. The scheduler is the leader's
//     code that plans moves. A decision is the record of why a shard was placed or moved, by a strategy or not.
//   - An operator's rules limit placement: require forbids nodes, prefer ranks them, a pin names a shard's node, and
//     colocate_with keeps the shards of a follower type with those of a leading type, whose require it inherits.
//   - A split divides a parent shard. Its child is an alias, served by the parent, until the split switches: from
//     then on the child serves its own entities. A doubling splits every shard of a type once.
//
// # Why a shard never has two owners
//
//	Unassigned --AssignHomes, or failover--> Homed --PlanMoves--> Moving --CompleteHandOff--> Homed, at the target
//	Homed or Moving --FenceShards--> Fenced --ReleaseShards or CompleteHandOff--> Unassigned
//	any state --Deregister of the owner--> Unassigned
//
// The arrows are log entries. A Homed shard has an owner that may serve it, a Moving one is in handoff, and a Fenced
// one is being taken from its owner by force. Nodes see Unassigned as Waiting if the state is in an absent store.
// A handoff ends at its target if that is usable, even after a fence, and otherwise in Unassigned. A move that needs a
// copy stays Homed until the owner adds the target to its set (ChangeSets), by which it can also give a shard up.
//
// A shard has one owner field. Only Type.grant gives it an owner, always under a higher epoch. Apply checks each entry
// again, and ignores one that names an old epoch or comes from a deposed leader. A shard that serves entities loses its
// owner only by four entries. CompleteHandOff, and a Register without the type, are the owner's own word that it has
// stopped. The leader proposes ReleaseShards and Deregister only once the owner has stopped, or its lease has ended
// (internal/placement/lease). A fenced shard keeps its owner, but no new lease includes it. For workers, UpdateWorkers
// takes the place of all four, under the same conditions (internal/placement/fleet).
//
// # Who succeeds a failed owner
//
// If the shard's state is in stores, the entry that removes the owner also grants it to an in-sync replica: the
// healthiest, in the order that successors.go gives. If no member has one, the shard waits for one, or for an operator
// to accept the loss (recover.go), unless it is Fresh. The strategy then places it, like any shard without stores.
//
// # Which edits need a cluster version
//
// The cluster version is a number in the log, which is raised only once all members and servers support the new one.
// During an upgrade, two releases apply one log, and must get the same snapshot bytes. So an edit that changes whether
// an entry is refused, what it does, or how the state is encoded must keep the old behaviour until a new cluster
// version is active (versions.go). That includes limits such as [MaxReason], the wording of reasons kept in the state,
// and what Apply calls in the packages protocol, placement, selector and split. It excludes Result.Detail, and the
// files query*.go, which Apply never reaches. In what they send to nodes, a new kind of message needs a version, and
// a new field does not (package protocol). TestReleasedLogs replays the logs of earlier releases.
package metadata
