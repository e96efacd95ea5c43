package deploy

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

// The percentiles are those of all calls. A host that sends no counters is named like a silent one.
func TestStatsMergeTheHistogramsOfHosts(t *testing.T) {
	calls := func(bucket int, n uint64) nodeStatus {
		var s batcher.Stats
		s.TimeBuckets[bucket], s.Calls[batcher.CallAnswered], s.Turns[batcher.TurnFailed] = n, n, n
		return nodeStatus{"cart": {Stats: &hostStats{Total: s, Recent: s}}}
	}
	var members []protocol.MemberRecord
	for _, name := range []sharding.NodeID{"fast", "slow", "silent", "old"} {
		members = append(members,
			protocol.MemberRecord{Member: sharding.Member{Node: name}, Hosts: []sharding.TypeName{"cart"}})
	}
	statuses := []nodeStatus{calls(1, 980), calls(12, 20), nil, {"cart": {}}}
	errs := []error{nil, nil, context.DeadlineExceeded, nil}

	v := serviceView("cart", readReply{}, members, statuses, errs)
	require.NotNil(t, v.Recent)
	assert.EqualValues(t, 1000, v.Recent.Failed)
	assert.Equal(t, &batcher.TimeBuckets[1], v.Recent.P50Seconds)
	assert.Equal(t, &batcher.TimeBuckets[12], v.Recent.P99Seconds)
	assert.Equal(t, []sharding.NodeID{"old", "silent"}, v.Unmeasured)

	v = serviceView("cart", readReply{}, members[2:], statuses[2:], errs[2:])
	assert.Nil(t, v.Recent, "unknown is not zero")
}
