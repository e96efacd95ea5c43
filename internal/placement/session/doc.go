// Package session is a node's side of leases and the shard map. Its state machine, the [Session], follows the leader,
// registers the node, renews its lease, applies the updates of the map and checks the leader's directives. It is pure:
// Step(at, event) returns commands, in order, and nothing here has a clock, goroutine or network. Its caller,
// internal/entity/dataplane, runs the commands. docs/internals/protocol.md specifies the messages, and rules I4 and I8
// are in docs/internals/invariants.md.
//
// # Terms
//
//   - A member is one process of a node. The leader is the member whose coordinator decides, during one Raft term.
//   - A directive is a message from a coordinator. It counts only if it comes from the leader of the newest term that
//     the session has seen.
//   - The shard map has a record for each shard, with its owner and epoch. Each update raises the map's revision.
//   - A registration tells the leader what the node is and which shards it serves. Each new leader gets one.
//   - The lease is the time during which the node may serve its shards. A renewal asks the leader to extend it. The
//     lease covers a shard if the acknowledgement of a renewal names a revision at or after the shard's grant.
//   - A region (internal/entity/region) routes and serves the messages of one type on the node. The session informs it
//     through [ToRegion], and does not import it.
//
// # A node joins and is granted a shard
//
//	leader, term 3                     session                              regions
//	Leading                       →    follows the leader
//	                              ←    Register
//	RegisterAck{LeaseTTL: 6 s}    →                                    →    LeaderReached
//	                              ←    Renew{Seq: 1, SentAt: 10 s}
//	LeaseAck{Seq: 1, Revision: 7} →    lacks revision 7: no lease yet
//	ShardMapUpdate{To: 7}         →    applies it                      →    MapChanged: this node owns the shard
//	                              ←    Renew{Seq: 2, SentAt: 11 s}
//	LeaseAck{Seq: 2, Revision: 7} →                                    →    Covered{Revision: 7, Until: 17 s}
//
// # Why a node serves no shard that it has lost
//
// The lease counts from when the node sent the renewal, on its own clock. The leader counts from a later moment and
// adds a margin, so the lease ends here before the leader grants the node's shards to another. An acknowledgement must
// match an open renewal in number and instant, so a repeated or forged one extends nothing. It counts only once the
// map has reached its revision, so the regions hear of a lost shard before they hear of the longer lease. A newer term
// closes all open renewals, and nothing from an older term counts afterwards. internal/placement/lease has the
// leader's side.
//
// # Files
//
// api.go has the events and commands, and region_events.go what regions are told. session.go has registration,
// renewal and shutdown. shardmap.go applies updates, with layout.go for split shards and workers.go for worker types.
// pages.go lets other goroutines read the map.
package session
