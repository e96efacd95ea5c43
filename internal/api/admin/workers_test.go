package admin

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

func TestTheLargestListOfWorkersFitsACall(t *testing.T) {
	label := strings.Repeat("x", workerapi.MaxName)
	w := spec.WorkerView{
		Name: sharding.NodeID(label), Incarnation: sharding.NewIncarnation(), State: spec.WorkerDraining,
		Address: label, Zone: label, Unhealthy: strings.Repeat("x", workerapi.MaxReason), Warning: label + label,
		Tags: map[string]string{}, Metrics: map[string]uint64{},
	}
	for k := range workerapi.MaxTags {
		w.Tags[fmt.Sprintf("%02d", k)] = label[:workerapi.MaxTagText/workerapi.MaxTags-2]
	}
	for k := range workerapi.MaxMetrics {
		w.Metrics[fmt.Sprintf("%032d", k)] = math.MaxUint64
		const most, sum = workerapi.MaxShards, math.Pi
		metric := fmt.Sprintf("%032d", k)
		w.Load = append(w.Load, spec.WorkerLoadView{Metric: metric, Sum: sum, Declared: most, Unknown: most})
		w.Limits = append(w.Limits, spec.HardLimitView{Of: metric, Used: sum, Unknown: most, Most: math.MaxInt64})
	}
	body, err := encodeWorkers(spec.WorkerTypeView{Workers: slices.Repeat([]spec.WorkerView{w}, workerapi.MaxWorkers)})
	require.NoError(t, err)
	assert.Less(t, len(body), transport.MaxCall)
	var v spec.WorkerTypeView
	require.NoError(t, rpc.Unmarshal(body, &v))
	w.Load, w.Limits = nil, nil
	assert.Equal(t, w, v.Workers[workerapi.MaxWorkers-1])
}
