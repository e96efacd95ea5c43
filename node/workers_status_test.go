package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// awaitTrouble returns the first shard of poller that has a trouble.
func (m *member) awaitTrouble(t *testing.T, trouble string) (first spec.TroubledShardView) {
	t.Helper()
	require.Eventually(t, func() bool {
		for _, v := range operate(t, m, spec.Workers, spec.WorkersQuery{}).Types[0].Troubles {
			if v.Trouble == trouble {
				first = v.Shards[0]
				return true
			}
		}
		return false
	}, 2*time.Minute, time.Second, trouble)
	return first
}

func TestALostWorkerIsReportedAcrossARestartUntilItIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		_, w2, w3 := f.startPoller("w1", "east"), f.startPoller("w2", "west"), f.startPoller("w3", "east")
		a.awaitPollers(t, 4, 4, 4)
		w3.stop()
		assert.Nil(t, a.awaitPollers(t, 6, 6).Losses, "a scale-in is no loss")

		w2.cut.Store(true)
		a.awaitPollers(t, 12)
		require.NoError(t, f.stop(a))
		a = f.start(a.cfg)
		f.settled()
		f.startPoller("w1", "east") // it takes the name of another, and so adds nothing
		bubble.Sleep(30 * time.Second)
		losses := a.awaitPollers(t, 12).Losses
		require.NotNil(t, losses)
		assert.Equal(t, 1, losses.Missing)
		oldest := losses.Latest[len(losses.Latest)-1]
		assert.Equal(t, spec.LostWorkerView{Name: "w2", Time: losses.Since, Zone: "west", Shards: 6}, oldest)

		f.startPoller("w4", "west")
		assert.Zero(t, a.awaitPollers(t, 6, 6).Losses.Missing)
	})
}

func TestOnlyAnOperatorsDrainOfAWorkerCanBeStopped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		for k, zone := range []string{"east", "east", "west"} {
			f.startPoller(fmt.Sprint("w", k), zone)
		}
		a.awaitPollers(t, 4, 4, 4)
		poller := new(sharding.TypeName("poller"))
		a.clusterSet(t, "type.poller.require", "zone=east")
		operate(t, a, spec.Drain, spec.DrainRequest{Node: "w1", Type: poller, On: true})
		v := a.awaitPollers(t, 12, 0, 0)
		assert.Equal(t, 2, v.Excluded)
		assert.Equal(t, []bool{true, false}, []bool{v.Workers[1].Drained, v.Workers[2].Drained})
		err := client.Do(t.Context(), a.api(t), spec.Drain, spec.DrainRequest{Node: "w2", Type: poller})
		requireProblem(t, err, problem.Conflict, "rule require")
		operate(t, a, spec.Drain, spec.DrainRequest{Node: "w1", Type: poller})
		assert.Equal(t, 1, a.awaitPollers(t, 6, 6, 0).Excluded)

		operate(t, a, spec.PinShard, spec.PlaceRequest{Type: "poller", Shard: 3, Node: "w0"})
		pins := []spec.PinsView{{Type: "poller", Count: 1, Shards: []sharding.ShardID{3}}}
		assert.Equal(t, pins, operate(t, a, spec.Rules, spec.None{}).Pins)
	})
}

func TestAShardThatIsNotReadyIsExplainedAsStarting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		f.startPoller("w1", "", func(c *worker.Config) {
			c.Prepare = true
			c.Handle = func(ctx context.Context, _ *worker.Shard) error {
				<-ctx.Done()
				return nil
			}
		})
		x := operate(t, a, spec.Explain, spec.ShardRequest{Type: "poller", Shard: a.awaitTrouble(t, "down").Shard})
		assert.Equal(t, spec.NameStarting, x.Status)
		assert.Contains(t, x.Delay, "worker w1 has been starting it")
	})
}

func TestTheTroublesOfShardsNameTheirCauses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		assert.Contains(t, a.awaitTrouble(t, "unowned").Blocked, "no worker")
		f.startPoller("w1", "")
		assert.Empty(t, a.awaitPollers(t, 12).Troubles)

		stuck := f.startPoller("w2", "", func(c *worker.Config) {
			c.Prepare = true
			c.Handle = func(ctx context.Context, _ *worker.Shard) error {
				<-ctx.Done()
				return nil
			}
		})
		slow := a.awaitTrouble(t, "slow")
		assert.Contains(t, slow.Delay, "worker w2 has been preparing it")
		x := operate(t, a, spec.Explain, spec.ShardRequest{Type: "poller", Shard: slow.Shard})
		assert.Equal(t, []string{"slow", slow.Delay}, []string{x.Trouble, x.Delay})
		stuck.stop()

		broken := f.startPoller("w3", "", func(c *worker.Config) {
			c.Prepare = true
			c.Handle = func(context.Context, *worker.Shard) error { return errors.New("no snapshot") }
		})
		assert.Contains(t, a.awaitTrouble(t, "failing").Failure, "no snapshot")
		broken.stop()
		bubble.Sleep(70 * time.Second)
		assert.Empty(t, a.awaitPollers(t, 12).Troubles)
	})
}

func TestShardsInAStuckStartAreDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		first := f.startPoller("w1", "")
		a.awaitPollers(t, 12)
		a.awaitSamples(t, `drover_worker_shards{type="poller"} 12`)
		first.cut.Store(true)
		f.startPoller("w2", "", func(c *worker.Config) {
			c.Prepare = true
			c.Handle = func(ctx context.Context, s *worker.Shard) error {
				if s.ID() < 10 && s.Take(ctx) == nil {
					s.Ready()
				}
				<-ctx.Done()
				return nil
			}
		})
		bubble.Sleep(2 * time.Minute)
		check := func() {
			plan := operate(t, a, spec.Plan, spec.PlanRequest{})
			assert.Equal(t, spec.PlanUnsafe, plan.Verdict)
			assert.Equal(t, []sharding.ShardID{10, 11}, plan.Types[len(plan.Types)-1].Now.Down.First)
			assert.True(t, strings.Contains(scrape(t, a.addr.HTTP), `drover_worker_unserved_shards{type="poller"} 2`))
			assert.EqualValues(t, 10, a.awaitTrouble(t, "down").Shard)
			assert.Equal(t, 2, operate(t, a, spec.Workers, spec.WorkersQuery{}).Types[0].Unserved)
		}
		check()
		require.NoError(t, f.stop(a))
		a = f.start(a.cfg)
		f.settled()
		check()
	})
}

func TestARestartedWorkerCountsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		crashed := f.startPoller("w1", "")
		a.awaitPollers(t, 12)
		crashed.cut.Store(true)
		f.startPoller("w1", "")
		bubble.Sleep(2 * time.Second)
		v := operate(t, a, spec.Workers, spec.WorkersQuery{}).Types[0]
		require.Len(t, v.Workers, 2)
		assert.Equal(t, 1, v.Count)
		assert.Equal(t, 1, operate(t, a, spec.Members, spec.None{}).Workers[0].Count)
	})
}
