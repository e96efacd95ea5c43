// Package dataplane carries requests from their callers to entities, and the replies back. It steps a node's session
// (internal/placement/session) and regions (internal/entity/region), which make the decisions, and runs their
// commands. It gives the node Ask, Tell and views of the shard map. It knows neither sockets nor Raft, and sends
// through [Sender].
//
// # Terms
//
//   - A request is a message to an entity. An ask is a request whose caller waits for a reply, and a tell has no
//     reply.
//   - The owner of a shard is the node that runs its entities. The shard's record in the map names it.
//   - A shell is what runs one region: its inbox, its goroutine and, if the node hosts the type, its entity.Runtime.
//   - The destination of an ask is the member, shard and epoch that it was sent to. It decides which asks end with an
//     unknown outcome when a stream breaks or an owner fails.
//   - The budget bounds the number and bytes of the requests that wait on the node, in all buffers and mailboxes.
//   - A dead letter is the record of a tell that was not delivered.
//
// # An ask on node A for a shard that B owns
//
//	request   A   Ask          request.go   the region numbers the request, and the shell sends it to B
//	          B   HandleData   receive.go   the region checks the epoch and lease, and the entity gets the request
//	reply     B   answer       reply.go     the region checks them again, and the shell sends the reply to A
//	          A   HandleData   receive.go   the reply ends the wait, and Ask returns
//
// If A owns the shard, both HandleData steps are left out. A request that is not delivered ends in undelivered.go: an
// ask with an error, and a tell as a dead letter.
//
// # Goroutines
//
// The session and each region have an inbox, which admits one goroutine at a time. A goroutine that brings a request,
// a reply, a directive or a tick steps the machine itself if the inbox is idle and empty, and otherwise queues its
// item. So a request usually wakes no goroutine but that of its entity. Callers and the transport's handlers wait
// while a region's inbox is full, so a slow node slows its senders down.
//
// Close ends these, and waits for them:
//
//   - Plane.runSession owns the session. Views of the map run there, through Plane.call.
//   - shell.loop, one for each type, owns the region and the buffers of its shell.
//   - Plane.tick owns the timer that ticks the session and the regions, sweeps entities and measures the load.
//   - Plane.ping owns the timer of the short lease, and sends its pings.
//   - Plane.sendBacklog, one for each node whose replies are delayed, owns the head of that node's queue.
//   - Plane.beginStore retries until the store has recorded a start.
//   - The goroutine of each Plane.Watch owns its channel, and also ends with its context.
//
// Close does not wait for the timers of reset.go, revoked.go and shortlease.go, or for a withdrawal that waits for new
// routes (withdraw.go).
package dataplane
