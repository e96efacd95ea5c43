// Package projection maintains the indexes and feeds of a type on the owners of its shards. Both are projections: rows
// of the shard that are derived from its entities' rows, and are written in the same records.
//
// An item is the state of an entity, or one entry of a collection. An index has rows for each item, ordered by value.
// A feed has a mark for each item that has changed, until the item's present value is delivered.
//
// The cluster's definitions reach a node with the shard map, which may lag. So the shard's own copy decides what a
// turn writes (turn.go). An owner with newer definitions stores them, and then adds the rows of the existing items
// (build.go). Queries read the rows (find.go), and one sender for each feed delivers the marked items (sender.go).
// A query first makes sure that the code reads no other values than are indexed (outdated.go).
// A sender sets aside the items that keep failing (failed.go), which an operator can list, retry and skip (review.go).
//
// Builds and senders read items without their entities, and write later. Every such write, and every turn, holds
// Shard.appending. A turn notes its items under that lock, and the later write leaves those alone.
//
// Goroutines: Type.run, once the type has had a definition, with up to buildsAtOnce builds; and for each feed a
// sender, with up to maxCalls calls. Each search that a query has started (search.go) has one too.
//
// Lock order: the seal's lock in shardlog, backlog.updating, Shard.appending, Type.mu, sender.mu.
package projection
