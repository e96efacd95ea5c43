// Package admission decides which waiting work runs next on a node, and which requests the node refuses. It has no
// clock, goroutine or lock: the worker pool calls it for messages, the HTTP server for new connections
// (processors.go), the caller's node for asks that it forwards (throttle.go), and its tests run it against a queueing
// model.
//
// A node refuses only on evidence: more concurrency has failed to add throughput, and a request would miss its
// deadline. When in doubt, it admits.
//
// # The queue
//
// Entities with messages wait in one Queue, where they hold no worker. Types (each is a Flow) share the workers by the
// time that they have used. A flow has a line for each Class, in which tenants take turns: a tenant is a shard key or,
// without keys, a request. Work inside a service or a store can be neither reordered nor dropped, so a Limit bounds
// it: the commands handed to a service, a store's uncommitted records, or the workers of a type that computes. Handling
// one command is a turn, and a call is one request to a service, with many turns.
//
// # The control law
//
// A Limit measures its resource in rounds, each of which lasts until the work from before it has left. It estimates
// the throughput and the baseline, which is the latency without a queue (estimate.go). A round's latency weights work
// by its duration, so in a mixture it is that of the slow commands. The baseline follows the lowest such latency, and
// rises when the throughput drops, which a queue would not cause. Twice the baseline shows a queue. After each round
// (law.go),
//
//	limit = throughput × min(12 × baseline, what the timeouts allow)
//
// but at least the floor, at which it starts: service.calls, or 256 records. So the limit grows twelvefold in each
// round whose latency stays at the baseline, and stops growing once the additional work only waits inside.
//
// The timeouts allow nearly all of their length. They allow half of it while the resource is saturated, and a quarter
// while it is contended, that is, while the backlog of one tenant could delay another. If the node's own processors
// are saturated, 1.6 takes the place of 12, because more work in flight would delay Raft and leases.
//
// Two rules apply until the resource is saturated. If the timeout is less than 32 baselines or 8 rounds, the backlog
// cannot wait for the limit to grow, so it is admitted at once unless the latency shows a queue. And if the backlog
// takes more than a quarter of the timeout, the limit doubles in each round, to try more concurrency.
//
// The resource is saturated when that has raised the latency but not the throughput, and the backlog would miss its
// timeouts; when work has missed them; or when its latency rises while the processors are saturated. It is no longer
// saturated after a round in which no work has waited or been refused. While it is saturated or contended, the limit
// is halved now and then: a latency that does not fall is the new baseline (probe.go).
//
// # Refusals
//
// Behind a saturated resource, a request is refused on arrival if, at the measured speed of its line, it would miss
// its timeout (overload.go). While refusals go on, the line is held to a third of the timeout. A request that is too
// late when its turn comes is refused then. The mailbox of one entity is judged in the same way (Backlog).
//
// The turns of one entity in a call follow the same formula, with a call of one turn as the baseline (Pace). So if a
// call costs the same however many turns it has, as with a large state, they grow twelvefold from call to call.
package admission

// Class is the priority of work. An entity has the class of its most urgent message.
type Class uint8

const (
	// Background work is durable or can be repeated: Sends, alarms, answers and reads for watches. It gets what the
	// callers leave, and at least one turn in backgroundShare.
	Background Class = iota + 1
	// Caller is a request or a tell.
	Caller
	// Urgent work goes first and is exempt from limits: operators' requests, and entities that have to stop.
	Urgent

	classes = Urgent + 1
)

const backgroundShare = 10
