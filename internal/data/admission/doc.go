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
// it.
//
// # The control law
//
// A Limit measures its resource in rounds, each of which lasts until the work from before it has left. After a round
// in which work has waited, it compares the throughput with the best of recent rounds (law.go):
//
//   - If the throughput has risen or fallen, it may depend on the concurrency, so the limit grows by up to a factor of
//     2.
//   - If it has stayed the same, the additional work only waits inside, so the limit shrinks by about a fifth.
//   - The limit never aims for a latency below 50 ms, or near the callers' timeouts.
//
// That alone could be too slow for a deadline. So while it is in doubt, the limit also grows at once, to what lets the
// waiting work start within a quarter of the time that it can spare. If the latency has risen, it does so in steps,
// and only for work that is not well in time. Nothing is refused for a queue behind such a limit.
//
// The resource counts as saturated after two rounds of evidence without a rise in throughput: the load and the latency
// have risen together, or the backlog would miss its timeouts. Work that is late inside is evidence enough, and so are
// saturated processors on the node. From then on the limit no longer grows for deadlines. It returns to doubt when
// work stops waiting, or when the throughput changes while nothing is refused.
//
// # Refusals
//
// Behind a saturated resource, a request is refused on arrival if, at the measured speed of its line, it would miss
// its timeout (overload.go). While refusals go on, the line is held to a third of the timeout. A request that is too
// late when its turn comes is refused then. The mailbox of one entity is judged in the same way (Backlog), and the
// same law bounds the entity's turns in a call (Pace) and the workers of a type that computes.
//
// So commands that wait for seconds, quick commands beside slow ones, a burst after a quiet time and a step in latency
// only make the limit grow, because their throughput follows it. For the same reason, an entity with a large state
// gets more turns in each call until it keeps up.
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
