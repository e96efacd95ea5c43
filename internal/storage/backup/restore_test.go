package backup

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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
	restore := func(lineage *protocol.BackupLineage, version uint8) error {
		var file bytes.Buffer
		w, err := NewWriter(&file, Head{ID: sharding.Incarnation{1}, Lineage: lineage})
		require.NoError(t, err)
		require.NoError(t, w.End())
		return Restore(t.Context(), versioned{version: version}, &file)
	}
	lineage := &protocol.BackupLineage{}
	err := restore(lineage, protocol.VersionOfRules)
	assert.True(t, rpc.HasKind(err, problem.Conflict), "%v", err)
	require.ErrorIs(t, restore(lineage, protocol.VersionOfRecovery), errAccepted)
	require.ErrorIs(t, restore(nil, protocol.VersionOfRules), errAccepted)
}
