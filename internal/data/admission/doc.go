// Package admission decides which waiting work runs next on a node, and which requests the node refuses. It has no
// clock, goroutine or lock: the entity runtime calls it for messages, the HTTP server for new connections
// (processors.go), and its tests run it against a queueing model.
//
// Past its capacity, a node keeps serving at that capacity by three rules:
//
//  1. Only a limited amount of work is inside an expensive resource: the store and its replication, or a service. A
//     Limit adapts that amount, so that work queues inside the resource for about 50 ms.
//  2. All other work waits in the Queue, where an entity holds no worker. The Queue shares the workers between types
//     by the time that they have used, and serves the entities of one type in turn.
//  3. A request is refused on arrival if its predicted wait exceeds half of its remaining time. Flow.Wait predicts the
//     wait of an entity for its turn, and Backlog.Wait that of a message behind the others of its entity.
//
// Predictions come only from queues that have not emptied for a while, and that are moving. A burst is therefore
// accepted whole, and a fault, such as a failover or the restart of a service, is not mistaken for overload.
package admission

// Class is the urgency of work. An entity has the class of its most urgent message.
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
