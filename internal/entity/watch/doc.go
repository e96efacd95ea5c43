// Package watch reports the answer of an entity's reading command whenever it changes, and reads and follows the logs
// of entities (follow.go).
//
// The watching node runs one feed for each entity and command, however many clients watch it (feed.go). A feed
// subscribes to the entity at the owner of its shard, and then reads with an ordinary ask. The owner reports that the
// entity has changed, without saying how, and the feed reads again. So answers are routed, fenced and committed like
// any reply. A feed has one read under way at a time, which keeps its answers in order.
//
// No change is missed, because a feed waits only while it holds a subscription that is older than its latest read, and
// every event that could lose a notification ends the subscription:
//
//   - the shard stops or restarts at the owner;
//   - this node's map shows another owner or epoch;
//   - any call to the owner fails, or the owner no longer knows the session.
//
// A feed without a subscription reads at each attempt to get one, with backoff.
//
// All subscriptions of one node at another share a session (link.go on the watching side, owner.go on the other). One
// call adds and removes subscriptions in batches. Another is a long poll, which returns as soon as there are
// notifications. An idle session costs one call in ten seconds. The local node is reached in the same way.
//
// Goroutines, all ended by Close: one for each feed, two for each link, one that follows the shard map, and one that
// checks whether the node is cut off (cutoff.go).
package watch
