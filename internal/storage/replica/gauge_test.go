package replica

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

func measure(n *node) *protocol.StateLoad {
	var load protocol.NodeLoad
	n.Measure(&load)
	return load.State
}

// A standby measures its replica after a restart, and names it in the first report after a takeover.
func TestStandbyKnowsItsSize(t *testing.T) {
	fs := vfs.NewMem()
	a, b := open(t, "a", vfs.NewMem()), open(t, "b", fs)
	defer a.Close()
	log, err := b.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	at, err := log.Append([]journal.Row{{Entity: "x", Value: make([]byte, 999)}})
	require.NoError(t, err)
	_, err = log.Rows(t.Context(), at, "x", nil, 0)
	require.NoError(t, err)
	require.NoError(t, b.Close())

	b = open(t, "b", fs)
	defer b.Close()
	set := &protocol.Copies{Set: []sharding.Incarnation{a.cfg.Disk.ID(), b.cfg.Disk.ID()}, Number: 1}
	tell(2, set, a, b)
	require.Eventually(t, func() bool { return measure(b).Bytes == 1000 }, timeout, poll)
	require.Empty(t, measure(b).Shards)
	tell(3, set, b)
	require.Equal(t, []protocol.ShardStateLoad{{Type: here.Type, Shard: here.Shard, Bytes: 1000}}, measure(b).Shards)
}

func TestAReportOfAFullDiskRefuses(t *testing.T) {
	fs := &filling{FS: vfs.NewMem()}
	a := open(t, "a", fs)
	defer a.Close()
	require.False(t, measure(a).Refuses)
	fs.full.Store(true)
	load := protocol.NodeLoad{DiskFree: new(uint64(100 << 20))}
	a.Measure(&load)
	require.True(t, load.State.Refuses)
	_, tight := a.cfg.Disk.Space()
	require.True(t, tight)
}

func TestRefusalHasHysteresis(t *testing.T) {
	healthy, tight := condition{}, condition{tight: true}
	failing, full := condition{failing: true}, condition{unfit: true, failing: true, tight: true}
	var r refusal
	var now sharding.Instant
	for i, step := range []struct {
		condition
		seconds int
		refuses bool
	}{
		{tight, 60, false}, {failing, 4, false}, {healthy, 1, false}, {failing, 4, false}, {failing, 2, true},
		{healthy, 9, true}, {failing, 1, true}, {healthy, 9, true}, {healthy, 2, false},
		{full, 1, true}, {tight, 60, true}, {healthy, 9, true}, {healthy, 2, false},
	} {
		for range step.seconds {
			now = now.Add(time.Second)
			r.observe(now, step.condition)
		}
		assert.Equal(t, step.refuses, r.on, "step %d", i)
	}
}
