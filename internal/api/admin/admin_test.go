package admin

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A hint names the command that shows the result of that very operation.
func TestPoliciesOfOperations(t *testing.T) {
	const members, explain = "drover cluster members", "drover shard explain t 3"
	for op, want := range map[operation]rpc.Policy{
		{Op: opDrain, Node: "a", On: true}:           {Idempotent: true, Check: members},
		{Op: opPause, On: true}:                      {Idempotent: true, Check: members},
		{Op: opForget, Node: "a"}:                    {Idempotent: true, Check: members, Slow: true},
		{Op: opLeave, Node: "a"}:                     {Idempotent: true, Check: members},
		{Op: opSetTTL, Millis: 5000}:                 {Idempotent: true, Check: "drover cluster set"},
		{Op: opMove, Type: "t", Shard: 3, Node: "a"}: {Check: explain},
		{Op: opRecover, Type: "t", Shard: 3}:         {Check: explain},
		{Op: opPin, Type: "t", Shard: 3, Node: "a"}:  {Idempotent: true, Check: explain},
	} {
		assert.Equal(t, want, op.policy(), "%+v", op)
	}
}

var errFull = fmt.Errorf("%w: free 129 MiB at least", journal.ErrDiskFull)

// fullDisk is a data plane whose only shard is on node a, which has no free space.
type fullDisk struct {
	Entities
	ShardMap
}

func (fullDisk) Ask(context.Context, sharding.TypeName, string, []byte, protocol.Command) ([]byte, error) {
	return nil, fmt.Errorf("%w: %w", sharding.ErrUnavailable, errFull)
}

func (fullDisk) ShardOf(sharding.TypeName, string) (sharding.ShardID, error) { return 0, nil }

func (fullDisk) Record(sharding.TypeName, sharding.ShardID) protocol.ShardRecord {
	return protocol.ShardRecord{Owner: sharding.Member{Node: "a"}}
}

func TestAskNamesTheFullDisk(t *testing.T) {
	a := entityAPI{entities: fullDisk{}, shardMap: fullDisk{}}
	_, err := a.Ask(t.Context(), httpapi.Message{Type: "counter", Entity: "c"})
	var p *problem.Error
	require.ErrorAs(t, err, &p)
	assert.Equal(t, problem.Unavailable, p.Kind)
	assert.Equal(t, "it was not executed: free disk space on node a, then send it again", p.Hint)
}

// A move that waits for the disk of its source names that node, and not the target.
func TestMoveOffAFullDisk(t *testing.T) {
	m := spec.MigrationView{From: "a", To: "b"}
	showProgress(&m, replica.Progress{Stage: replication.Starting, Refuses: journal.Cause(errFull)})
	assert.Equal(t, "node a cannot begin: the disk of data_dir is full: free 129 MiB at least", m.Note)
}
