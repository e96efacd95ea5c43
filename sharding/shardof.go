package sharding

import (
	"strings"

	"github.com/cespare/xxhash/v2"
)

// ShardOf maps a shard key to its shard: XXH64(key, seed 0) mod numShards. Unless a type has a key separator, the key
// is the entity's id. Test vectors for clients in other languages are in docs/entities/sharding.md; XXH64("") =
// 0xEF46DB3751D8E999. numShards must be positive.
func ShardOf(key string, numShards uint32) ShardID {
	return ShardID(xxhash.Sum64String(key) % uint64(numShards))
}

// ShardKey returns the part of an id that decides its shard: that before the first separator. It is the whole id if
// the separator is empty or does not occur.
func ShardKey(id, separator string) string {
	if separator != "" {
		id, _, _ = strings.Cut(id, separator)
	}
	return id
}

// ShardOfEntity maps an entity to its shard, given the key separator and the number of shards of its type.
func ShardOfEntity(id, separator string, numShards uint32) ShardID {
	return ShardOf(ShardKey(id, separator), numShards)
}
