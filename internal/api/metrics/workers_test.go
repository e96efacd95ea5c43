package metrics

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func TestOnlyTheBusiestWorkersHaveASeries(t *testing.T) {
	var workers []spec.WorkerView
	for k := range uint64(4096) {
		name := sharding.NodeID(fmt.Sprint("w", k))
		workers = append(workers, spec.WorkerView{Name: name, Measured: map[string]float64{"cost": float64(k)}})
	}
	workers = append(workers, workers[4095]) // it is being replaced; two samples with one name would fail the scrape
	loads := busiest(workers, "cost")
	require.Len(t, loads, 100)
	assert.Equal(t, workerLoad{"w4095", 2 * 4095}, loads[0])
	assert.Equal(t, workerLoad{"w3996", 3996}, loads[99])
	assert.Empty(t, busiest(workers, "heap"), "unknown is not 0")
}
