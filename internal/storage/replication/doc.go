// Package replication keeps the copies of shards equal. Moves of state, standbys and failover all rest on it.
//
// One Machine runs on each node that has a store. It is pure: it reads no clock, starts no goroutine and touches
// neither disk nor network. The replicated log says who owns a shard and which stores are in its set. The owner's
// machine sends each record to the other copies while its own disk writes it:
//
//	appended → durable in every copy that counts → sure: answers leave → shown: written as rows
//
// Until a record is sure each disk keeps it beside the rows, so that the next owner can cut it off. An owner without
// other copies writes rows at once.
//
// A store enters the set like this, while the owner goes on writing:
//
//	offered → filling: rows → catching: records → counted → asked for → in the set
//
// owner.go has the way of a record, join.go the way of a new copy, and set.go the owner's requests to the leader.
// batch.go groups the records of all shards into flushes, and joinqueue.go limits how many copies join at once.
// copy.go is the other side of all that. yield.go, roster.go and salvage.go are for disks and logs that come back old.
// minimum.go enforces min_replicas, catchup.go brings a returning replica up to date, and health.go hands shards over
// from a faulty disk. docs/internals/replication.md has the rules C1 to C10, which comments here name.
package replication
