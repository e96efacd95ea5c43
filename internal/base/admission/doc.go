// Package admission decides which waiting work runs next on a node, and which requests the node refuses. It has no
// clock, goroutine or lock: the worker pool calls it for messages, the HTTP server for new connections
// (processors.go), the caller's node for asks that it forwards (throttle.go), and its tests run it against a queueing
// model.
//
// A node refuses only on evidence: more concurrency has failed to add throughput or to clear the backlog, and a
// request would miss its deadline. When in doubt, it admits.
//
// # The queue
//
// Entities with messages wait in one Queue, where they hold no worker. Types (each is a Flow) share the workers by the
// time that they have used. A flow has a line for each Class, in which tenants take turns: a tenant is a shard key or,
// without keys, a request. Work inside a service or a store can be neither reordered nor dropped, so a Limit bounds
// it: the commands handed to a service, a store's uncommitted records, or the workers of a type that computes. Handling
// one command is a turn, and a call is one request to a service, with many turns. While a tenant without a backlog
// waits among long backlogs, a limit admits a quarter more than its size, or up to 16 times its floor if the
// timeouts allow that, so that this tenant does not wait. It does not if the processors are saturated.
//
// # The control law
//
// A Limit measures its resource in rounds, each lasting until the work from before it has left. A round yields a
// load, which is the work inside, and the longest latency of that work. From these the limit estimates (estimate.go):
//
//   - The capacity: load / latency.
//   - The baseline: the latency without a queue. A queue's latency is proportional to the load, so the baseline rises
//     when the latency rises faster than the load, or does not follow it at all.
//   - The failures: how many times in a row more load has only raised the latency.
//
// The limit stays between service.calls and at least 4 096 turns, or between 128 KiB and 32 MiB of records. It starts
// at that floor. A saturated service can fall to four turns. After each round (law.go),
//
//	limit = capacity × min(8 × baseline, what the timeouts allow)
//
// So it grows eightfold in each round whose latency stays at the baseline. While no work waits, or until there are
// three failures, it is at least twice the load, within the timeouts.
//
// Nodes that share a resource see each other's work as latency. So while work arrives much faster than usual for a
// resource that has lately needed less than 2 % of a timeout, a rise of up to 24 times (or to 0.5 s) counts as a
// queue, and the limit stops growing near a third of the timeout. At the usual rate, any step raises the baseline.
//
// It does not wait for the round if the backlog cannot: unless the latency shows a queue, it admits enough to start
// the backlog within a quarter of its timeout. If a timeout spans fewer than four baselines or six completions, that
// is the whole backlog.
// If the timeout exceeds three call timeouts, as by default, it assumes at most twice the quickest call's latency.
//
// The resource is saturated when the backlog would miss its timeouts after three failures. One is enough if the
// backlog would take three timeouts. It is also saturated when work has missed its timeouts, or the backlog has stayed
// about that long for two of them. That ends with a round in which no work waits or is refused.
//
// The timeouts allow nine tenths of their length, and half of it while the resource is saturated. They allow a fifth
// of the shortest one while it is contended: when one tenant has saturated it, or the backlog has four times as long
// as other callers.
//
// If the node's own processors are saturated, more work in flight would delay Raft and leases. For stores and workers,
// 1.6 then takes the place of 8, and a rising latency is evidence enough.
//
// # Refusals
//
// Behind a saturated resource, a request is refused on arrival if, at the measured speed of its line, it would miss
// its timeout (overload.go). While refusals go on, the line is held to a third of the timeout. A request that is too
// late when its turn comes is refused then. For a service with more waiting work than places, that begins after one
// failure. The mailbox of one entity is judged in the same way (Backlog). The calls of a slow, saturated service pause
// briefly, so that they begin full (Advice).
//
// The turns of one entity in a call may take twelve times as long as a call of one turn (Pace). So if a call costs the
// same however many turns it has, as with a large state, they grow twelvefold from call to call.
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
