// Package region holds the state machine that a node runs for each type. A [Region] routes and buffers messages, and
// decides whether a message may start and a reply may leave. It runs no entity code. The shard map, the lease and the
// leader's directives come to it from internal/placement/session. docs/internals/protocol.md specifies both.
//
// It is pure: Step(at, event) returns commands, in order. There is no clock, goroutine, context, logger or map order
// in here, and the package must not import adapters or the coordinator.
//
// # The path of a message
//
// Package internal/entity/ordering numbers messages and explains why they stay in order. The region moves them between
// these queues of a shard, each of which is first in, first out. Most messages wait in none.
//
//	Submit → unsent: no owner or no stream yet → numbered → Transmit to the owner, or like Arrive (send.go)
//	Arrive → ahead: its epoch is newer than the map → arrived: the shard is not served here now (receive.go)
//	arrived, on the owner        → held by the sender's window: lower numbers are missing → DeliverLocal
//	arrived, on any other node   → Transmit to the successor (forward.go)
//	Answer → effects: the lease has expired → Transmit or ReplyLocal (effects.go)
//
// # What a region tracks
//
// ownership.go has the states of a shard. lease.go, peers.go, reports.go, timers.go, buffer.go and split.go each have
// one more part of the state, and outbox.go collects the commands of a step.
package region
