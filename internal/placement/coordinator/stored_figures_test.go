package coordinator

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// costRig has one worker at a time. The first has room for a cost of 1000, and later ones for 55.
type costRig struct {
	*ruledRig
	w     *testWorker
	costs []float64 // by shard
}

// newCostRig starts a name for each cost: n0, n1 and so on.
func newCostRig(t *testing.T, costs ...float64) *costRig {
	r := &costRig{ruledRig: &ruledRig{newNamedRig(t, nil), map[string]*testWorker{}}, costs: costs}
	r.readTerms()
	r.swap("five")
	r.startWorker()
	r.w.call.Name = "large"
	r.put(items("n", len(costs), "")...)
	r.until(func() bool { return r.running() == len(costs) })
	r.run(2 * workerLease)
	return r
}

func (r *costRig) startWorker() {
	r.w = r.add("")
	r.w.load = func(shard uint32) float64 { return r.costs[shard] }
}

func (r *costRig) stored(shard uint32) protocol.Figure {
	return metadata.StoredFigures(r.m.state.Type("t"), "cost").Of(shard)
}

func (r *costRig) figure(shard uint32) protocol.Figure {
	return r.m.loads.Figure(r.m.state.Type("t"), "cost", shard)
}

// growAndLoseWorker gives the shards other costs, for which a new worker has no room.
func (r *costRig) growAndLoseWorker(costs ...float64) {
	r.costs = costs
	r.run(30 * time.Minute)
	r.w.silent = true
	r.until(func() bool { return !r.registered(r.w) })
	r.run(time.Second)
}

func TestAHardLimitHoldsForANewLeaderWithoutReports(t *testing.T) {
	r := newCostRig(t, 1, 1, 1)
	r.growAndLoseWorker(50, 5, 30.5)
	r.failOver()
	assert.Equal(t, protocol.FigureOf(30.5), r.figure(2))
	r.startWorker()
	for range 3000 {
		r.tick()
		held := 0.0
		for _, g := range r.w.call.Running {
			held += r.costs[g.Shard()]
		}
		require.LessOrEqual(t, held, 55.0)
	}
	assert.Equal(t, 2, r.running())
}

func TestFiguresAreStoredCoarsely(t *testing.T) {
	r := newCostRig(t, 10, 0, 0.25)
	writes := func(d time.Duration) int {
		before := r.figureEntries
		r.run(d)
		return r.figureEntries - before
	}
	assert.Equal(t, []protocol.Figure{10_000_000, 250_000}, []protocol.Figure{r.stored(0), r.stored(2)})
	r.run(time.Minute)
	assert.Zero(t, r.stored(1))
	assert.Zero(t, writes(10*time.Minute), "while idle")
	r.failOver()
	assert.Zero(t, writes(time.Minute), "after an election")

	steady, rng := r.w.load, rand.New(rand.NewPCG(1, 2))
	r.w.load = func(shard uint32) float64 { return steady(shard) * (0.99 + rng.Float64()/50) }
	assert.LessOrEqual(t, writes(10*time.Minute), 1, "with slight noise")
	r.w.load = func(shard uint32) float64 { return steady(shard) * 2 * rng.Float64() }
	assert.LessOrEqual(t, writes(10*time.Minute), 45, "with much noise")

	r.w.load, r.costs[0] = steady, 9.9
	r.run(30 * time.Minute)
	assert.Equal(t, protocol.FigureOf(9.9), r.stored(0), "a settled figure is exact")
}

func TestTheFigureOfAShardWithoutAnOwnerIsStoredAtOnce(t *testing.T) {
	r := newCostRig(t, 10)
	r.costs[0] = 10.2
	r.run(workerLease)
	require.NotEqual(t, r.figure(0), r.stored(0))
	r.edit(protocol.EditNames{Pause: []string{"n0"}})
	r.run(2 * time.Second)
	assert.Equal(t, r.figure(0), r.stored(0))
}

func TestNewDataForgetsFigures(t *testing.T) {
	repair := protocol.NamedShard{Name: "n0", Data: []byte("2")}
	t.Run("waiting", func(t *testing.T) {
		r := newCostRig(t, 1, 1)
		r.growAndLoseWorker(90, 1)
		r.startWorker()
		r.run(time.Minute)
		require.Equal(t, 1, r.running())
		r.costs[0] = 5
		r.put(repair)
		assert.Equal(t, protocol.NoFigure, r.stored(0))
		assert.Less(t, r.until(func() bool { return r.running() == 2 }), 5*time.Second)
	})
	t.Run("slow to stop", func(t *testing.T) {
		r := newCostRig(t, 40)
		stale := r.w.call
		r.w.silent = true
		r.put(repair)
		r.run(2 * time.Second)
		r.call("t", stale)
		r.costs[0], r.w.silent = 5, false
		r.run(workerLease)
		assert.Equal(t, protocol.FigureOf(5), r.stored(0))
	})
	t.Run("deleted", func(t *testing.T) {
		r := newCostRig(t, 40)
		r.edit(protocol.EditNames{Delete: []string{"n0"}})
		r.run(workerLease)
		assert.Equal(t, protocol.NoFigure, r.stored(0))
	})
	t.Run("in flight", func(t *testing.T) {
		r := newCostRig(t, 40)
		late := &protocol.StoreFigures{
			Type: "t", Metric: "cost", Shards: r.m.state.Type("t").NumShards(), ReadAt: r.m.state.Index(),
			Figures: []protocol.ShardFigure{{Figure: 7}},
		}
		r.put(repair)
		e := &protocol.Entry{Kind: protocol.KindStoreFigures, Term: r.term, StoreFigures: late}
		require.Empty(t, r.m.state.Apply(r.m.state.Index()+1, r.term, e).Code)
		assert.Equal(t, protocol.NoFigure, r.stored(0))
	})
}

func TestAnOversizedFigureLeavesTheLogToo(t *testing.T) {
	r := newCostRig(t, 1, 1)
	r.growAndLoseWorker(90, 1)
	r.failOver()
	r.costs[0] = 5
	r.startWorker()
	r.run(9 * time.Minute)
	require.Equal(t, 1, r.running())
	r.run(2 * time.Minute)
	assert.Equal(t, protocol.FigureOf(5), r.stored(0))
}

func TestAShardKeepsItsFigureWhileItWarmsUp(t *testing.T) {
	for name, newLeader := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			r := newCostRig(t, 1)
			r.growAndLoseWorker(50)
			if newLeader {
				r.failOver()
			}
			r.startWorker()
			r.costs[0], r.w.call.Unmeasured = 0, map[string][]uint32{"cost": {0}}
			r.until(func() bool { return r.running() == 1 })
			r.run(2 * time.Minute)
			assert.Equal(t, protocol.FigureOf(50), r.figure(0), "without a value")

			r.costs[0], r.w.call.Unmeasured = 2, map[string][]uint32{"cost": {}}
			r.run(25 * time.Second)
			assert.Equal(t, protocol.FigureOf(50), r.figure(0), "with a low one")
			r.run(10 * time.Minute)
			assert.InDelta(t, 2, r.stored(0).Float(), 0.1, "which lasts")
		})
	}
}

func TestOnlyLimitedMetricsAreStored(t *testing.T) {
	r := newLimitedRig(t, "cost", nil)
	stored := func() []string {
		r.run(workerLease)
		return metadata.StoredMetrics(r.m.state.Type("t"))
	}
	assert.Empty(t, stored())
	r.swap("five")
	assert.Equal(t, []string{"cost"}, stored())
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("one free place")}).Err)
	assert.Empty(t, stored())
	r.swap("five")
	assert.Equal(t, []string{"cost"}, stored())

	r.settings.Metrics = nil
	r.file(r.workerType("t", 12))
	before := r.figureEntries
	assert.Empty(t, stored())
	assert.Equal(t, before, r.figureEntries)
}

func TestAResizeForgetsFigures(t *testing.T) {
	r := newLimitedRig(t, "five", nil)
	require.Empty(t, r.ask(Reshard{Type: "t", Shards: 6}).Err)
	for _, w := range r.workers {
		w.load = nil
		w.call.Load = nil
	}
	r.until(func() bool { return r.m.state.Type("t").NumShards() == 6 })
	r.run(time.Second)
	assert.Empty(t, metadata.StoredMetrics(r.m.state.Type("t")))
}

func TestRestoredFiguresFillOnlyGaps(t *testing.T) {
	r := newCostRig(t, 1)
	figures := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(2000)}}
	r.edit(protocol.EditNames{
		Put:      []protocol.NamedShard{{Name: "huge"}, {Name: "paused"}},
		Pause:    []string{"paused"},
		Measured: []protocol.MeasuredName{{Name: "huge", Figures: figures}},
	})
	r.ask(RestoreFigures{Body: protocol.StoreFigures{
		Type: "t", Metric: "cost", Shards: r.m.state.Type("t").NumShards(), ReadAt: r.m.state.Index(),
		Figures: []protocol.ShardFigure{{Shard: 0, Figure: 9}, {Shard: 2, Figure: 9}, {Shard: 1 << 20, Figure: 9}},
	}})
	r.run(time.Minute)
	assert.Equal(t, 1, r.running())
	for shard, want := range []protocol.Figure{protocol.FigureOne, protocol.FigureOf(2000), 9} {
		assert.Equal(t, want, r.stored(uint32(shard)))
		assert.Equal(t, want, r.figure(uint32(shard)))
	}
}

func TestManyFiguresAreStoredInParts(t *testing.T) {
	r := &costRig{ruledRig: &ruledRig{workerRig: newWorkerRig(t, sharding.MaxShards, func(s *protocol.WorkerSettings) {
		s.Metrics = []string{"cost"}
	})}}
	r.readTerms()
	r.swap("five")
	measured := protocol.Metric{Type: "t", Name: "cost"}
	for shard := range sharding.ShardID(sharding.MaxShards) {
		measured.Add(shard, protocol.Figure(shard))
	}
	r.m.loads.Restore(r.at, &protocol.LoadBackup{Metrics: []protocol.Metric{measured}})
	assert.Less(t, r.until(func() bool { return r.stored(sharding.MaxShards-1) != protocol.NoFigure }), 10*time.Second)
	assert.Equal(t, sharding.MaxShards/protocol.FiguresPerEntry+1, r.figureEntries)
	r.failOver()
	assert.EqualValues(t, 77_777, r.figure(77_777))
}
