// Package sharding has the types that all of Drover shares, such as IDs and errors, and the API for entities that keep
// their state in memory.
//
// [NewKind] declares such an entity, and [RegionOf] sends it messages through a [System], which is a node or a client.
// For state that survives a restart, use [github.com/droverhq/drover/durable]. [ShardOfEntity] maps an ID to its shard.
//
// The package imports no adapter, and of its subpackages only jsonvalue.
package sharding
