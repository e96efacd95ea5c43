package backup

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

var errAccepted = errors.New("the restore has begun")

// versioned is an empty cluster that ends a restore at its first change.
type versioned struct {
	Cluster
	version uint8
}

func (c versioned) Survey(context.Context) (Survey, error) { return Survey{Version: c.version}, nil }

func (versioned) Advance(context.Context, protocol.Restore) error { return errAccepted }

// A cluster that can still roll back must not get rows that the older release cannot read.
func TestRestoreNeedsTheVersionOfItsBackup(t *testing.T) {
	var taken uint8
	restore := func(lineage *protocol.BackupLineage, version uint8) error {
		var file bytes.Buffer
		w, err := Options{Compress: true, lineage: lineage}.begin(&file, Survey{Version: taken}.head())
		require.NoError(t, err)
		require.NoError(t, w.End())
		return Restore(t.Context(), versioned{version: version}, &file)
	}
	lineage := &protocol.BackupLineage{}
	for _, taken = range []uint8{0, protocol.VersionOfRecovery, protocol.OldestPeer} {
		require.ErrorIs(t, restore(lineage, protocol.OldestPeer), errAccepted)
		require.ErrorIs(t, restore(nil, protocol.OldestPeer), errAccepted)
	}

	taken = protocol.Version
	err := restore(lineage, protocol.Version-1)
	assert.True(t, rpc.HasKind(err, problem.Conflict), "%v", err)
	require.ErrorContains(t, err, "the backup needs cluster version")
	require.ErrorIs(t, restore(lineage, protocol.Version), errAccepted)
}

// recording is a cluster that notes the first change of a restore, and ends it there.
type recording struct {
	Cluster
	got protocol.Restore
}

func (*recording) Survey(context.Context) (Survey, error) {
	return Survey{now: time.Now().UnixMilli()}, nil
}

func (c *recording) Advance(_ context.Context, to protocol.Restore) error {
	c.got = to
	return errAccepted
}

func TestEachRestoreOfABackupHasHigherEpochs(t *testing.T) {
	const hour, laterGrants = 3_600_000, 1000
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().UnixMilli()
		for name, file := range map[string]Summary{
			"correct clocks":       {Head: Head{Began: now}, Epoch: 7},
			"its epochs are ahead": {Head: Head{Began: now}, Epoch: sharding.Epoch(now + hour)},
			"its date is ahead":    {Head: Head{Began: now + hour}, Epoch: 7},
			"both are ahead":       {Head: Head{Began: now + hour}, Epoch: sharding.Epoch(now + hour)},
		} {
			c, granted := &recording{}, file.Epoch
			r := restore{cluster: c, file: &Reader{Summary: file}}
			for range 2 {
				bubble.Sleep(time.Minute)
				require.ErrorIs(t, r.open(t.Context(), protocol.Restore{}), errAccepted)
				assert.Greater(t, c.got.Above, granted+laterGrants, name)
				granted = c.got.Above
			}
		}
	})
}

// misplaced is an empty cluster of which one shard leaves a forbidden node in each interval.
type misplaced struct {
	versioned
	since time.Time
	every time.Duration
}

func (c misplaced) Advance(context.Context, protocol.Restore) error {
	if left := 3 - int(time.Since(c.since)/c.every); left > 0 {
		return conflict("", "%s %d shards", coordinator.RestoreWaits, left)
	}
	return errAccepted
}

func TestRestoreWaitsWhileShardsLeaveForbiddenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restore := func(every time.Duration) error {
			var file bytes.Buffer
			w, err := Options{}.begin(&file, Survey{}.head())
			require.NoError(t, err)
			require.NoError(t, w.End())
			return Restore(t.Context(), misplaced{versioned{version: protocol.Version}, time.Now(), every}, &file)
		}
		require.ErrorIs(t, restore(patience-time.Second), errAccepted)
		require.ErrorContains(t, restore(patience+time.Second), "no data was restored")
	})
}
