package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func TestANewLoadRestartsNothing(t *testing.T) {
	r := newNamedRig(t, nil, "eu")
	r.put(protocol.NamedShard{Name: "a"})
	r.run(2 * workerLease)
	before := r.byName()
	require.Len(t, before, 1)
	for _, load := range []protocol.DeclaredLoad{{{Metric: "cost", Value: 5}}, {{Metric: "cost", Value: 9}}, nil} {
		r.put(protocol.NamedShard{Name: "a", Load: load})
		r.run(2 * workerLease)
		assert.Equal(t, load, r.m.state.Type("t").Item(0).Load)
	}
	assert.Equal(t, before["a"].Grant, r.byName()["a"].Grant)
	assert.Equal(t, 1, r.starts())
}
