//go:build unix

package node

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// stopAllWithBacklog gives one entity of a cluster a backlog, and stops all nodes. It returns the number of tells that
// were handled, the number that the nodes report as lost, and how long the last node ran.
func stopAllWithBacklog(t *testing.T, nodes, standby, tells int, turn time.Duration) (int, int, time.Duration) {
	var handled atomic.Int64
	f := newFleet(t)
	f.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
		durable.On(jarFill, func(j *jar, _ *durable.Turn, _ int) (jarView, error) {
			bubble.Sleep(turn)
			handled.Add(1)
			j.Beans = append(j.Beans, 1)
			return jarView{}, nil
		}))}
	for i := range nodes {
		c := f.keeping(string(rune('a' + i)))
		c.ShutdownTimeout = 30 * time.Second
		jars := &c.Types[0]
		jars.Name, jars.Entity, jars.Shards, jars.Standby, jars.MinReplicas = "jar", "jar", 1, standby, max(standby, 1)
		if standby < 0 {
			jars.Persistence, jars.Standby = config.PersistMemory, 0
		}
		f.start(c)
	}
	f.settled()
	all, ref := f.all(), durable.Type[jar]("jar").Ref("x")
	_, err := jarFill.Ask(t.Context(), all[0].Node, ref, 0)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		copies := all[0].data.Record("jar", 0).Copies
		return standby <= 0 || copies != nil && len(copies.Set) > standby
	}, patience, poll)
	bubble.Sleep(20 * time.Second) // all nodes become voters
	handled.Store(0)
	for range tells {
		require.NoError(t, jarFill.Tell(all[0].Node, ref, 1))
	}
	bubble.Sleep(50 * time.Millisecond)
	began := time.Now()
	for _, m := range all {
		m.cancel()
	}
	bubble.Sleep(2 * time.Second)
	for _, m := range all {
		require.ErrorIs(t, jarFill.Tell(m.Node, ref, 1), sharding.ErrUnavailable, "nobody would handle it")
	}
	lost := 0
	for _, m := range all {
		err := f.stop(m)
		if e, ok := errors.AsType[*dataplane.LostTellsError](err); ok {
			lost += e.ByType["jar"]
		} else {
			require.NoError(t, err)
		}
	}
	took := time.Since(began)
	bubble.Sleep(turn)
	return int(handled.Load()), lost, took
}

// The nodes without a backlog must keep the quorum and the replicas that the node with the backlog needs, and the
// leader must not end its handoff after handoff_timeout, since nobody waits for the shard.
func TestStoppingAllNodesHandlesTellsForTheWholeTimeout(t *testing.T) {
	for _, c := range []struct{ nodes, standby int }{{1, 0}, {3, -1}, {3, 0}, {3, 2}} {
		bubble.Run(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			handled, lost, took := stopAllWithBacklog(t, c.nodes, c.standby, 220, 100*time.Millisecond)
			assert.Equal(t, 220, handled)
			assert.Zero(t, lost)
			assert.Less(t, took, 28*time.Second)
		})
	}
}

func TestStoppingAllNodesWaitsForOneSlowTell(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		handled, lost, _ := stopAllWithBacklog(t, 1, -1, 3, 7*time.Second)
		assert.Equal(t, 3, handled)
		assert.Zero(t, lost)
	})
}

func TestShutdownReportsTheTellsThatItLoses(t *testing.T) {
	for _, c := range []struct{ nodes, standby int }{{1, 0}, {3, 2}} {
		bubble.Run(t, fmt.Sprintf("%+v", c), func(t *testing.T) {
			handled, lost, took := stopAllWithBacklog(t, c.nodes, c.standby, 500, 100*time.Millisecond)
			assert.GreaterOrEqual(t, handled, 245)
			assert.InDelta(t, 500-handled, lost, 1, "the handler that was running may end after the node")
			assert.LessOrEqual(t, took, 30*time.Second)
		})
	}
}

// An entity that hangs in its only tell is reported, and the nodes that wait for it still stop in order.
func TestShutdownReportsAnInterruptedTell(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, hang := newFleet(t), make(chan struct{})
		defer close(hang)
		f.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
			durable.On(jarFill, func(*jar, *durable.Turn, int) (jarView, error) {
				<-hang
				return jarView{}, nil
			}))}
		for _, name := range []string{"a", "b", "c"} {
			c := f.config(name)
			jars := c.Types[0]
			jars.Name, jars.Entity, jars.Shards = "jar", "jar", 1
			c.Types = append(c.Types, jars)
			f.start(c)
		}
		f.settled()
		all := f.all()
		for s := range sharding.ShardID(3) {
			require.NoError(t, all[0].admin.MoveShard(t.Context(), "ledger", s, all[s].self.Node))
			all[0].add(t, accountOn(s), 1)
		}
		require.NoError(t, jarFill.Tell(all[0].Node, durable.Type[jar]("jar").Ref("x"), 1))
		bubble.Sleep(20 * time.Second)
		owner := all[0].data.Record("jar", 0).Owner
		for _, m := range all {
			m.cancel()
		}
		for _, m := range all {
			if m.self == owner {
				assert.Equal(t, 1, errorAs[*dataplane.LostTellsError](t, f.stop(m)).Interrupted)
			} else {
				require.NoError(t, f.stop(m))
				assert.Empty(t, m.log.lines("the drain was interrupted"))
			}
		}
	})
}
