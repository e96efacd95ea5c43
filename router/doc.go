// Package router spreads stateless work over the nodes of a cluster. A routee is a handler that nodes register under a
// path. A router on any node picks a node for each message, by one of five strategies (see [Strategy]), and that node's
// routee handles it.
//
//	hub := n.Routees() // n is a *node.Node
//	resize := func(ctx context.Context, job Job) (Result, error) { … }
//	hub.Register("/user/worker", router.Handler(resize), router.RouteeOptions{})
//	workers, err := router.New[Job, Result](hub, "/user/worker", router.SmallestMailbox)
//	result, err := workers.Ask(ctx, job)
//
// A Hub is a node's part: its routees, the agent that tells others how deep their
// mailboxes are, and the routers. It knows the cluster by what SetMembers tells it,
// and reaches it through Sender, which package node implements over the transport.
//
// # Goroutines
//
//   - the hub's ticker, from the first router on: asks for mailbox depths, and
//     tries nodes again to which the connection was broken. Close ends it.
//   - one that sends answers again which could not be sent at once, while there are any.
//   - workers of a routee, as many as RouteeOptions say. Deregister and Close end them, once their mailbox is empty.
//
// Everything else runs on the goroutine of the caller. Picking a node takes no
// lock and allocates nothing, except for Broadcast.
package router
