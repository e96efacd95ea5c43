// Package lease decides until when a member, which is one process of a node, may serve the shards that it owns. The
// leader gives a shard to another member only after that time, or once the owner has stopped, so two never serve it at
// once. Nothing here has a clock, goroutine or network. Rule I7 is in docs/internals/invariants.md. The rules O1 to O5
// (owner), V1, V2 (voter) and L1 (leader) are in internal/placement/spin/lease.pml. The log lists the registered
// members.
//
// To take a shard from an owner that may be running, the leader fences it with a log entry. The index of that entry
// is the fence. A lease covers a shard if it lets the owner serve it. The shard map tells all nodes of the owners.
//
// # The long lease
//
// Every member renews a lease with the leader, whose record is the [Ledger]. The member counts the lease's duration
// (TTL) from when it sent the renewal. The leader counts from its arrival, and adds a margin of a tenth for clock
// drift, so the member stops first. The leader commits a log entry before it acknowledges, so a deposed leader grants
// nothing, and a new one need only assume that everybody holds a lease for the longest TTL, which package
// coordinator computes when it begins to lead. An acknowledgement names the revision (log index) of the shard map that
// the member must have, so it covers no shard that was fenced by then.
//
// # The short lease
//
// This second lease lets a shard fail over long before the first expires. [Holder] is the owner's side, [Voter] the
// grantor's, and internal/placement/spin/lease.pml checks their rules. Below, D is its duration, and F the highest
// fence that the leader has sent to a voter for this owner. A node pings only while it needs the lease, so idling
// costs little.
//
// The lease voters are the members that run Raft's voters, as listed by a log entry. With fewer than three, only the
// long lease applies. Otherwise a shard needs both if another node can reach its stored state. Its owner pings the
// voters, and may begin to handle a request or send a reply only while a majority has promised to delay LeaseRevoked:
//
//	owner                            voter                              leader
//	Ping{D}                   →      promises until now + 1.1 × D
//	serves until sent + D     ←      Promise{F}
//	                                 raises F                    ←      RevokeLease, after FenceShards has committed
//	                                 waits for earlier promises  →      LeaseRevoked
//
// A promise counts only once the owner's regions, the components that run its shards, have applied the shard map up
// to F. So a promise made after the revocation does not cover the fenced shards. Once a majority has reported with
// LeaseRevoked, no earlier promise covers them either, since any two majorities share a voter. The leader then removes
// their owner (ReleaseShards), and package metadata says who is next. Safety does not depend on why they were fenced.
//
// Nothing is written to disk. A voter that restarts is another process, so it replaces the old one by a log entry.
// The index of that entry is the version of the set of voters. Each ping names it, and the leader counts only
// reports that show that the owner uses the current one.
package lease

import "time"

// Bounds of D.
const (
	MinDuration = 250 * time.Millisecond
	MaxDuration = 2 * time.Second
)

// Mutations switches rules off. Only the simulation sets it, to show that each rule is needed.
type Mutations struct {
	Detector   bool // L1: a fenced shard is released as soon as the failure detector suspects its owner
	Version    bool // L1: a report counts whichever voters the owner uses
	Promises   bool // V2: a voter reports without waiting for its promises
	Memory     bool // V2: a voter forgets F, as a restarted one would
	FromSend   bool // O3: a promise counts from its arrival
	Regions    bool // O3: a promise counts before the regions have applied F
	ReplyCheck bool // O5: only a handler needs the lease, and its reply does not
}
