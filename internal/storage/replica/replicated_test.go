package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A store counts as replicated only if every shard on it enforces a second disk and has one.
func TestRedundancy(t *testing.T) {
	type record = protocol.ShardRecord
	self := replication.Config{Self: sharding.Member{Node: "a"}, Store: sharding.Incarnation{1}}
	both := []sharding.Incarnation{self.Store, {2}}
	r := redundancy{exposed: map[journal.Place]struct{}{}}
	follow := func(t sharding.TypeName, shard record) []sharding.TypeName {
		r.follow(replication.MapChanged{Type: t, Records: []record{shard}}, self)
		return r.replicatedTypes()
	}
	require.Empty(t, follow("cart", record{}), "no shard has a minimum")
	require.Equal(t, []sharding.TypeName{"cart", "order"},
		follow("order", record{Copies: &protocol.Copies{Set: both, Min: 2}}))
	for _, c := range []struct {
		name       string
		shard      record
		replicated bool
	}{
		{"owned without standbys", record{Owner: self.Self}, false},
		{"owned by another node", record{Owner: sharding.Member{Node: "b"}}, true},
		{"waiting for this store", record{Awaits: self.Store}, false},
		{"before cluster version 5", record{Copies: &protocol.Copies{Set: both}}, false},
		{"at the minimum", record{Copies: &protocol.Copies{Set: both, Min: 2}}, true},
		{"with a minimum of 1", record{Copies: &protocol.Copies{Set: both, Min: 1}}, false},
		{"nothing committed yet", record{Copies: &protocol.Copies{Set: both[:1], Min: 2, Fresh: true}}, true},
		{"the last replica", record{Copies: &protocol.Copies{Set: both[:1], Min: 2}}, false},
		{"on other stores", record{Copies: &protocol.Copies{Set: both[1:], Min: 1}}, true},
	} {
		require.Equal(t, c.replicated, follow("cart", c.shard) != nil, c.name)
	}
}
