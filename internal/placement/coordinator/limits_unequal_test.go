package coordinator

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// limitInZone allows a worker the cost that its zone is named after.
type limitInZone struct{}

func (limitInZone) Policy(*policy.Config) policy.Policy {
	most := func(n *pluginapi.Node) uint64 {
		limit, _ := strconv.ParseUint(n.Zone, 10, 64)
		return limit
	}
	return policy.Policy{Limit: []policy.Limit{{Of: "cost", Hard: true, Most: most}}}
}

func newUnequalRig(t *testing.T, limit uint64) *sizedRig {
	r := newSizedRig(t, 0, nil)
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("zones")}).Err)
	r.addWith(limit)
	return r
}

func (r *sizedRig) addWith(limit uint64) {
	w := r.add("")
	w.call.Zone, w.load = fmt.Sprint(limit), r.sizeOf
	r.run(2 * workerLease)
}

func TestLoadsInBytesFitExactly(t *testing.T) {
	for _, size := range []uint64{8 << 30, 5e9, 1e12} {
		r := newUnequalRig(t, 2*size)
		r.list("n", 3, float64(size), float64(size))
		r.run(workerLease)
		assert.Equal(t, 2, r.running(), size)
	}
}

func TestANameWithoutAFigureStartsOnAnEmptyWorkerBelowTheMean(t *testing.T) {
	r := newUnequalRig(t, 55)
	r.list("large", 1, 50, 50)
	r.addWith(10)
	r.sizes["new0"] = 1
	r.put(items("new", 1, "zone=10")...)
	r.run(workerLease)
	assert.Equal(t, 2, r.running())
}

func TestTheLargestNamesMakeRoom(t *testing.T) {
	r := newUnequalRig(t, 55)
	for k, size := range []float64{8, 28, 15} {
		r.list(fmt.Sprint("wide", k), 1, size, size)
	}
	require.Empty(t, r.ask(Pause{On: true}).Err)
	r.addWith(30)
	starts := r.starts()
	r.sizes["narrow"] = 30
	load := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(30)}}
	r.put(protocol.NamedShard{Name: "narrow", Require: "zone=55", Load: load})
	r.run(workerLease)
	assert.Equal(t, 4, r.running())
	assert.Equal(t, starts+2, r.starts(), "one has moved")
}
