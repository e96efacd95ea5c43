package sharding_test

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// The client libraries test their own XXH64 against the same file.
func TestShardVectorsOfClients(t *testing.T) {
	text, err := os.ReadFile("../sdk/conformance/shards.json")
	require.NoError(t, err)
	var vectors []struct {
		ID, Hash string
		Shards   uint32
		Shard    sharding.ShardID
	}
	require.NoError(t, json.Unmarshal(text, &vectors))
	require.NotEmpty(t, vectors)
	for _, v := range vectors {
		assert.Equal(t, v.Hash, fmt.Sprintf("%016x", xxhash.Sum64String(v.ID)), v.ID)
		assert.Equal(t, v.Shard, sharding.ShardOf(v.ID, v.Shards), v.ID)
	}
}
