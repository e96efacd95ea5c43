// Package ordering keeps one sender's messages to one shard in order while the shard moves between owners. It holds
// the state and makes the decisions. Its caller, internal/entity/region, owns the queues and sends the frames, and
// must not be imported here. Nothing here has a clock, goroutine or network. Rules I11 and I12 are in
// docs/internals/invariants.md.
//
// # Terms
//
//   - A member is one process of a node. Frames from one member to another travel on a stream, in order. A stream that
//     breaks may lose frames, and nothing is ever resent.
//   - Each grant of a shard to an owner has a higher epoch. A handoff is an owner's orderly stop, after which the
//     leader grants the shard to the next owner. That owner calls the previous one its source.
//   - A sender is the member that numbers a message. Its route is the owner and epoch that its shard map shows.
//   - An owner starts a message by putting it into its entity's mailbox. The entity handles it later.
//   - A notice (protocol.SenderDone) settles a range of a sender's numbers: no owner is to wait for them. It is
//     confirmed if it has followed their messages all the way, so that none of them can still arrive. It is
//     unconfirmed if the sender could not reach their owner, or if it takes another route. No relay confirms it.
//
// # A handoff from A to B
//
//	sender S                     A, epoch 1                          B, epoch 2
//	1, 2                    →    starts 1 and 2
//	3                       →    is stopping, so it queues 3
//	                             HandOffComplete{S: 2}  → leader →   StartShard{S: 2}: the last number of S is 2
//	sees epoch 2 in its map
//	SenderMoved{1..3}       →    queues it behind 3
//	4                       ------------------------------------→    holds 4, because 3 is missing
//	                             sees epoch 2, forwards 3       →    starts 3, then 4
//	                             relays SenderDone{1..3}        →    would start 4 now, had A refused 3
//
// Four parts do this:
//
//  1. Numbering ([Sequence]). The sender numbers its messages from 1 as it puts them on a route. When the route
//     changes, it tells the former owner which numbers went there. If it cannot, it sends the notice to the new one.
//  2. Forwarding ([Forwarder]). A former owner passes on what it has not started, in order of arrival. All that came
//     under one epoch goes to one successor, even if the shard moves again, so a notice stays behind its messages.
//  3. The receive window ([Window], one for each sender in a shard's [Receiver]). An owner never starts a number at or
//     below the last one started, and a handoff carries that number to the next owner.
//  4. The [Quota] bounds the memory of all windows, since a peer can name any sender and any number.
//
// # Why messages stay in order
//
// The rule of part 3 is enough for order: the started numbers rise, across owners too, except where a handoff undoes
// starts (see below). Everything else keeps that rule from dropping messages. After a handoff, the new owner holds a
// message until each lower number has started or is settled. Once a message that came straight from the sender has
// started, nothing can be left on former routes, so a later gap is a loss and nothing waits for it. A hold also ends
// when the source or the sender is gone, or after a timeout. A message that still arrives is then dropped as late. So a
// fault can lose messages, but not reorder them.
//
// An owner that hands off again forwards what it holds first, in order of number. It also takes back the messages that
// wait in mailboxes, and gives them the numbers that the next owner expects ([Receiver.Renumber]). That lowers the last
// number, but not below one that was skipped without a confirmed notice and may still arrive.
//
// After a grant without a handoff, such as a failover, the new owner does not know the last numbers. So it refuses the
// messages that an owner in between may have overtaken ([Overtaken]). internal/entity/region/split.go extends the
// order from a shard to its child.
package ordering
