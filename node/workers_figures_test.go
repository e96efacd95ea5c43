package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/worker"
)

// Each view has the load of names, through a node that does not lead.
func TestTheLoadOfNamesIsShown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withNamedPoller("a"))
		c := f.withNamedPoller("b")
		c.Roles = []string{"compute"}
		b := f.start(c)
		f.settled()
		f.startPoller("w1", "east", func(c *worker.Config) {
			c.Handle = func(ctx context.Context, s *worker.Shard) error {
				s.SetLoad("cost", map[string]float64{"whale": 3000, "tiny": 0.25}[s.Name()])
				<-ctx.Done()
				return nil
			}
		})
		declared, nowhere := spec.DeclaredLoad{"cost": 1000}, spec.Some("zone=mars")
		operate(t, b, spec.EditNames, spec.EditRequest{Type: "poller", Put: []spec.NamePut{
			{Name: "whale", Load: spec.Some(declared)}, {Name: "tiny"},
			{Name: "declared", Require: nowhere, Load: spec.Some(declared)}, {Name: "unknown", Require: nowhere},
		}})
		bubble.Sleep(time.Minute)

		list := operate(t, b, spec.Names, spec.NamesQuery{Type: "poller", Limit: 9})
		assert.Equal(t, []string{"cost"}, list.Metrics)
		measured := map[string]map[string]float64{}
		for _, row := range list.Shards {
			measured[row.Name] = row.Measured
		}
		assert.Equal(t, map[string]map[string]float64{
			"whale": {"cost": 3000}, "tiny": {"cost": 0.25}, "declared": nil, "unknown": nil,
		}, measured)

		sums := []spec.WorkerLoadView{{Metric: "cost", Sum: 3000.25}}
		assert.Equal(t, spec.ShardFiguresView{
			Metrics: list.Metrics, Measured: measured["whale"], Load: declared, WorkerLoad: sums,
		}, operate(t, b, spec.ExplainName, spec.NameRequest{Type: "poller", Name: "whale"}).ShardFiguresView)

		for _, v := range []spec.WorkerTypeView{
			operate(t, b, spec.Workers, spec.WorkersQuery{}).Types[0],
			operate(t, b, spec.Load, spec.LoadQuery{}).Workers[0],
		} {
			assert.Equal(t, sums, v.Workers[0].Load)
			assert.Equal(t, []spec.HotShardView{
				{Metric: "cost", Name: "whale", Node: "w1", Value: 3000, Percent: 75},
				{Metric: "cost", Name: "declared", Value: 1000, Declared: true, Percent: 25},
				{Metric: "cost", Name: "tiny", Node: "w1", Value: 0.25},
			}, v.Hottest)
		}
		const sample = `drover_worker_load{metric="cost",type="poller",worker="w1"} 3000.25`
		assert.Contains(t, scrape(t, a.addr.HTTP), sample)
	})
}

func TestAWorkersLoadStandsBesideItsHardLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newPolicyFleet(t, 100)
		for _, name := range []string{"w1", "w2", "w3"} {
			f.join(name, "small", 0)
		}
		f.leader().awaitPollers(t, 4, 4, 4)
		bubble.Sleep(time.Minute)
		limits := f.leader().awaitPollers(t, 4, 4, 4).Workers[0].Limits
		require.Equal(t, []spec.HardLimitView{{Of: "cost", Used: 40, Most: 55}}, limits)
		why := operate(t, f.leader(), spec.Explain, spec.ShardRequest{Type: "poller"})
		assert.Equal(t, limits, why.WorkerLimits)
	})
}
