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
// A Limit starts at its floor: the calls of a service, or 256 records of a store. It measures its resource in rounds,
// each of which lasts until the work from before it has left. After a round in which work has waited, it compares the
// throughput with the best of recent rounds (law.go):
//
//   - If it has risen, more concurrency pays. If it has fallen, the latency may have gone up, so that the same
//     throughput takes more concurrency. In both cases the limit grows, by up to a factor of 2.
//   - If it has stayed the same, the additional work only waits inside, so the limit shrinks by about a fifth.
//   - It does not shrink to lower a latency of 50 ms, or one that stays the same at any load. It does not grow beyond
//     a latency of 40 % of the shortest timeout that the resource can meet.
//
// Until there is evidence of saturation, the limit is in doubt, and nothing is refused for a queue behind it. It then
// also grows within a round, to what lets the waiting work start in a quarter of the time that its timeout leaves
// beside its own latency. If the latency has risen, it does so in steps, and only for work that would take more than
// half of its timeout.
//
// The resource counts as saturated after two rounds of evidence without a rise in throughput: the load and the latency
// have risen together, or the backlog would miss its timeouts. One round is enough if the work inside has exceeded its
// timeouts, and none is needed if a store slows down while the node's processors are saturated. From then on the limit
// no longer grows for timeouts. It returns to doubt when work stops waiting, or when the throughput changes while
// nothing is refused.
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
