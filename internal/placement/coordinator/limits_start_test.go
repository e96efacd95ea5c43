package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/sharding"
)

// sizedRig is a named type under the policy "five", which allows a cost of 55 on each of its workers.
type sizedRig struct {
	*workerRig
	sizes map[string]float64 // the true cost of each name
}

func newSizedRig(t *testing.T, workers int, edit func(*protocol.WorkerSettings)) *sizedRig {
	r := &sizedRig{newNamedRig(t, edit), map[string]float64{}}
	r.readTerms()
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("five")}).Err)
	for range workers {
		r.add("").load = r.sizeOf
	}
	r.run(2 * workerLease)
	return r
}

func (r *sizedRig) sizeOf(shard uint32) float64 { return r.sizes[r.m.state.Type("t").Item(shard).Name] }

// list puts names of one size. If declared is not 0, they declare that.
func (r *sizedRig) list(prefix string, n int, size, declared float64) {
	names := items(prefix, n, "")
	for k := range names {
		r.sizes[names[k].Name] = size
		if declared != 0 {
			names[k].Load = protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(declared)}}
		}
	}
	r.put(names...)
}

// fullest returns the true cost of the worker that has been given most.
func (r *sizedRig) fullest() (most float64) {
	held := map[uint32]float64{}
	for i, slot := range r.m.state.Type("t").Owners() {
		if slot != 0 {
			held[slot] += r.sizeOf(uint32(i))
			most = max(most, held[slot])
		}
	}
	return most
}

func (r *sizedRig) runWithin(d time.Duration) {
	r.Helper()
	for end := r.at.Add(d); r.at < end; r.tick() {
		require.LessOrEqual(r, r.fullest(), 55.0)
	}
}

func TestShardsWithoutFiguresStartAFewAtATime(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	r.list("n", 30, 10, 0)
	r.tick()
	assert.Contains(t, r.blocked("n29"), "measured")
	r.runWithin(20 * time.Second)
	assert.Equal(t, 10, r.running())
	assert.Empty(t, r.m.Findings("t"))
}

func TestShardsWithoutFiguresExceedALimitByOneShardAtMost(t *testing.T) {
	r := newSizedRig(t, 1, nil)
	r.list("small", 64, 0.4, 0)
	r.list("larger", 200, 0.7, 0)
	for end := r.at.Add(2 * time.Minute); r.at < end; r.tick() {
		require.LessOrEqual(t, r.fullest(), 55.7)
	}
	assert.Greater(t, r.fullest(), 54.0)
}

func TestTheStartsDoubleAsShardsAreMeasured(t *testing.T) {
	r := newSizedRig(t, 4, nil)
	r.list("n", 2000, 0.1, 0)
	assert.Less(t, r.until(func() bool { return r.running() == 2000 }), 45*time.Second)
	assert.Less(t, len(r.asked), 100, "calls of the strategy")
}

func TestAMetricThatNobodyReportsDelaysStartsForHalfAMinute(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	for _, w := range r.workers {
		w.load = nil
	}
	r.list("n", 500, 0, 0)
	r.run(29 * time.Second)
	assert.Equal(t, 2, r.running())
	r.run(5 * time.Second)
	assert.Equal(t, 500, r.running())

	r.run(time.Minute)
	r.failOver()
	r.workers[0].leave()
	assert.Less(t, r.until(func() bool { return r.workers[1].shards() == 500 }), 35*time.Second)
}

func TestTheLoadingOfAWorkerThatPreparesIsWaitedFor(t *testing.T) {
	r := newSizedRig(t, 0, nil)
	for range 2 {
		w := r.add("")
		w.load, w.call.Prepares, w.hangs = r.sizeOf, true, true
	}
	r.list("n", 30, 10, 0)
	r.runWithin(4 * time.Minute)
}

// halfOnGPUs is roomForFive, and keeps the first twenty shards in the zone gpu.
type halfOnGPUs struct{}

func (halfOnGPUs) Policy(c *policy.Config) policy.Policy {
	p := roomForFive{}.Policy(c)
	p.Require = []policy.Rule{{
		Shards: func(shard uint32) bool { return shard < 20 },
		Nodes:  func(n *pluginapi.Node) bool { return n.Zone == "gpu" },
	}}
	return p
}

func TestShardsThatNoWorkerMayTakeHoldUpNoSlowStart(t *testing.T) {
	r := newWorkerRig(t, 40, func(s *protocol.WorkerSettings) { s.Metrics = []string{"cost"} })
	r.readTerms()
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("gpu")}).Err)
	for range 2 {
		r.add("").load = func(uint32) float64 { return 1 }
	}
	assert.Less(t, r.until(func() bool { return r.running() == 20 }), 30*time.Second)
}

func TestWaitingShardsWithoutFiguresCostOneCallAnInterval(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	r.list("n", 500, 10, 0)
	r.run(2 * time.Minute)
	r.asked = nil
	r.run(time.Minute)
	assert.LessOrEqual(t, len(r.asked), 62)
}

func TestAHugeLoadStopsNoOtherShard(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	r.list("n", 40, 2.5, 2.5)
	r.run(time.Minute)
	starts := r.starts()
	r.list("huge", 1, 1e12, 1e12)
	r.run(time.Minute)
	r.failOver()
	r.runWithin(time.Minute)
	r.list("late", 1, 2.5, 2.5)
	r.runWithin(time.Minute)
	assert.Equal(t, 41, r.running())
	assert.Equal(t, starts+1, r.starts())
}

func TestAHugeLoadDoesNotCountInTheMean(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	r.list("huge", 1, 1000, 1000)
	r.list("n", 10, 10, 0)
	r.runWithin(time.Minute)
	assert.Equal(t, 10, r.running())
	assert.Contains(t, r.blocked("huge0"), "would not even fit alone")
	assert.Empty(t, r.m.Findings("t"))
}

// prefersFirst is roomForFive, and fills worker w0001 first.
type prefersFirst struct{}

func (prefersFirst) Policy(c *policy.Config) policy.Policy {
	p := roomForFive{}.Policy(c)
	p.Prefer = []policy.Rule{{Nodes: func(n *pluginapi.Node) bool { return n.Name == "w0001" }}}
	return p
}

// withoutFractions sees whole numbers, as a module of v0.10.0 does.
type withoutFractions struct{ policy.Strategy[prefersFirst] }

func wholeNumbers(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	out := *in
	out.Load.Metrics = nil
	for _, m := range in.Load.Metrics {
		out.Load.Metrics = append(out.Load.Metrics, pluginapi.ShardMetric{Name: m.Name, Values: m.Values})
	}
	return &out
}

func (s withoutFractions) Allocate(in *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	return s.Strategy.Allocate(wholeNumbers(in), shards)
}

func (s withoutFractions) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	return s.Strategy.Rebalance(wholeNumbers(in))
}

func TestAModuleThatSeesNoFractionsLeavesNoShardBesideAnEmptyWorker(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("whole numbers")}).Err)
	r.list("n", 48, 1.4, 0)
	r.runWithin(time.Minute)
	assert.Equal(t, 48, r.running())
}

func TestASlowStartIsWaitedFor(t *testing.T) {
	r := newSizedRig(t, 2, func(s *protocol.WorkerSettings) { s.Timeout = (5 * time.Minute).Milliseconds() })
	for _, w := range r.workers {
		w.hangs = true
	}
	r.list("n", 30, 10, 0)
	r.runWithin(2 * time.Minute)
}

func TestDeclaredLoadsStartAtOnceAndWithinTheLimit(t *testing.T) {
	r := newSizedRig(t, 2, nil)
	for _, w := range r.workers {
		w.load = nil
	}
	r.list("n", 30, 10, 10)
	r.runWithin(time.Second)
	assert.Equal(t, 10, r.running())
	r.runWithin(2 * time.Minute)
}

func TestAHardLimitCountsTheLargerOfTwoFigures(t *testing.T) {
	for name, c := range map[string]struct{ size, declared float64 }{"declared": {1, 10}, "measured": {10, 1}} {
		r := newSizedRig(t, 1, nil)
		r.list("first", 5, c.size, c.declared)
		r.run(time.Minute)
		r.list("late", 1, 10, 10)
		r.run(time.Minute)
		assert.Equal(t, 5, r.running(), name)
	}
}

func TestADeclaredLoadStandsInUntilItIsMeasured(t *testing.T) {
	r := newSizedRig(t, 0, nil)
	require.Empty(t, r.ask(SwapStrategy{Type: "t", Spec: specOf("cost")}).Err)
	r.list("n", 1, 3, 40)
	assert.EqualValues(t, 40, r.m.StrategyInput("t").Load.Metric("cost")[0])
	r.add("").load = r.sizeOf
	r.run(time.Minute)
	assert.EqualValues(t, 3, r.m.StrategyInput("t").Load.Metric("cost")[0])
}

// The load is raised while the strategy decides.
func TestADecisionIsCheckedAgainstTheLatestDeclaration(t *testing.T) {
	r := newSizedRig(t, 1, nil)
	put := func(size float64) []Command {
		r.sizes["n"] = size
		load := protocol.DeclaredLoad{{Metric: "cost", Value: protocol.FigureOf(size)}}
		name := protocol.NamedShard{Name: "n", Load: load}
		edit := EditNames{Body: protocol.EditNames{Type: "t", Put: []protocol.NamedShard{name}}}
		return r.commit(r.step(Requested{ID: 1, Request: edit}))
	}
	calls := put(10)
	require.NotEmpty(t, of[AskStrategy](calls))
	put(100)
	r.answer(calls)
	r.runWithin(time.Second)
}

func TestTheLargestNamesStartFirst(t *testing.T) {
	for name, small := range map[string]int{"in one call": 50, "in several calls": 3000, "at a start rate": 100} {
		r := newSizedRig(t, 0, func(s *protocol.WorkerSettings) {
			if small == 100 {
				s.StartEvery = 100_000
			}
		})
		r.list("small", small, 0, 110/float64(small))
		r.list("large", 2, 0, 50)
		r.add("")
		r.add("")
		r.run(time.Minute)
		for k := range 2 {
			i, _ := r.m.state.Type("t").FindName(fmt.Sprint("large", k))
			assert.NotZero(t, r.m.state.Type("t").Owner(i), name)
		}
	}
}

func TestAHardLimitStopsShardsOnWorkersThatPrepare(t *testing.T) {
	r := newSizedRig(t, 0, nil)
	for range 2 {
		w := r.add("")
		w.load, w.call.Prepares = r.sizeOf, true
	}
	r.list("n", 10, 10, 10)
	r.run(time.Minute)
	require.Equal(t, 10, r.running())
	assert.False(t, r.input.Stoppable, "within the limit")
	for name := range r.sizes {
		r.sizes[name] = 13
	}
	r.until(func() bool { return r.fullest() <= 55 })
	r.runWithin(2 * time.Minute)
	assert.Equal(t, 8, r.running())
}

func TestAFollowerLeavesItsLeadingShardForAHardLimit(t *testing.T) {
	g := newGroup(t, 0, func(g *group) { g.readTerms() }, "a", "b", "c", "d")
	for i := range sharding.ShardID(6) {
		require.Empty(t, g.ask(PinShard{Type: "t", Shard: i, Node: "a"}).Err)
	}
	g.settle()
	g.requireTogether()
	require.Empty(t, g.ask(SwapStrategy{Type: "f", Spec: specOf("places")}).Err)
	g.settle()
	assert.Len(t, g.followerReplicas("a"), 4)
}
