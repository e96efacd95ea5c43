package node

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// byDefault is the configuration of a node whose counters set nothing about their storage.
func (f *fleet) byDefault(name string) *Config {
	c := f.config(name)
	ty := NewType("counter", "counter")
	ty.Shards, ty.Strategy, ty.Budget = 4, c.Types[0].Strategy, time.Minute
	c.Types = []Type{ty}
	c.Migration.PauseCPU, c.Migration.PauseLatency = 100, 0
	return c
}

// awaitReplicas waits until every shard of counter has so many in-sync replicas on running nodes, and a minimum.
func (f *fleet) awaitReplicas(replicas, least int) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(t *assert.CollectT) {
		for _, m := range f.all() {
			shards, _ := m.data.Records("counter")
			for s := range session.Allocated(shards) {
				require.Equal(t, replicas, m.peers.RunningVolumes().InSync(s))
				require.True(t, least == 1 && s.Copies == nil || int(s.Copies.Min) == least)
			}
		}
	}, patience, poll)
}

func (m *member) replicationWarnings(t *testing.T) []string {
	v, err := m.admin.Replication(t.Context())
	require.NoError(t, err)
	return v.Warnings
}

// A type with only a name and an entity grows to five nodes and shrinks to three under writes. From three nodes on, it
// loses each disk in turn at each size, and no acknowledged write.
func TestDefaultsLoseNoWrite(t *testing.T) { bubble.Test(t, testDefaultsLoseNoWrite) }

func testDefaultsLoseNoWrite(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	f.start(f.byDefault("n1"))
	f.settled()
	count := func(m *member, id int, command string) (int, error) {
		var reply struct{ Value int }
		b, err := m.AskEntity(t.Context(), "counter", fmt.Sprint(id), []byte("\x01"+command))
		if err != nil {
			return 0, err
		}
		return reply.Value, json.Unmarshal(b[1:], &reply)
	}
	var acked [16]int // the last value that each counter has acknowledged
	var writer sync.WaitGroup
	done := make(chan struct{})
	stop := sync.OnceFunc(func() { close(done); writer.Wait() })
	defer stop()
	writer.Go(func() {
		for i := 0; !isClosed(done); i++ {
			all, id := f.all(), i%len(acked)
			value, err := count(all[i%len(all)], id, `{"add":1}`)
			if err == nil {
				assert.Greater(t, value, acked[id], "counter %d has lost a write", id)
				acked[id] = value
			}
			bubble.Sleep(50 * time.Millisecond)
		}
	})
	loseEachDisk := func() {
		for _, m := range f.all() {
			f.awaitReplicas(3, 2)
			awaitVoters(f, f.leader(), len(f.all())-1+len(f.all())%2)
			m.life.Fail(os.ErrClosed) // no handoff
			require.Error(t, f.stop(m))
			f.start(f.byDefault(m.cfg.Name))
			f.settled()
		}
	}
	bubble.Sleep(2 * time.Second)
	assert.Empty(t, f.leader().replicationWarnings(t), "one node lacks nothing")
	for size := 2; size <= 5; size++ {
		f.start(f.byDefault(fmt.Sprint("n", size)))
		f.settled()
		f.awaitReplicas(min(size, 3), 2)
		assert.Empty(t, f.leader().replicationWarnings(t))
		if size >= 3 {
			loseEachDisk()
		}
	}
	for range 2 {
		m := f.all()[0]
		require.NoError(t, m.admin.Leave(t.Context()))
		f.awaitEnd(m)
		require.NoError(t, f.stop(m))
		loseEachDisk()
	}
	stop()
	for id, least := range acked {
		value, err := count(f.all()[0], id, `{"add":0}`)
		require.NoError(t, err)
		assert.Positive(t, least)
		assert.GreaterOrEqual(t, value, least)
	}
}

// A cluster that can still roll back has the default replicas too.
func TestDefaultReplicasNeedNoActivation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.firstVersion = protocol.OldestPeer
		for _, name := range []string{"a", "b", "c"} {
			f.start(f.byDefault(name))
			f.settled()
		}
		a := f.all()[0]
		a.adds(t)
		f.awaitReplicas(3, 2)
		assert.Empty(t, a.replicationWarnings(t))
		assert.EqualValues(t, protocol.OldestPeer, a.data.Authority().Active)
	})
}

// A type that is in memory on running nodes does not become embedded node by node, but does once all have stopped.
func TestDefaultPersistenceBesideMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		for _, name := range []string{"a", "b", "c"} {
			c := f.byDefault(name)
			c.Types[0].Persistence = config.PersistMemory
			f.start(c)
			f.settled()
		}
		all := f.all()
		all[0].adds(t)
		awaitVoters(f, all[0], 3)
		require.NoError(t, f.stop(all[2]))
		all[2].cfg.Types[0].Persistence = ""
		refused := f.start(all[2].cfg)
		f.awaitEnd(refused)
		assert.Contains(t, errorAs[*RefusedError](t, f.stop(refused)).Detail, config.PersistenceSteps("counter"))
		all[2].cfg.Types[0].Persistence = config.PersistMemory
		f.start(all[2].cfg)
		f.settled()

		restart := func() {
			f.stopTogether(0, f.all()...)
			for _, m := range all {
				m.cfg.Types[0].Persistence, m.cfg.Gossip.Join = "", nil
				f.start(m.cfg)
			}
			f.settled()
		}
		restart()
		require.Equal(t, 1, f.all()[0].adds(t))
		f.awaitReplicas(3, 2)
		restart()
		require.Equal(t, 2, f.all()[0].adds(t))
	})
}

// A cluster does not grow while the replacement of its first node would start a second one.
func TestClusterGrowsOnceItsFirstNodeWouldRejoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		on := func(name, host string) *Config {
			c := f.config(name)
			c.Gossip.Bind, c.Transport.Bind, c.Transport.InsecureBind = host+":7946", host+":7947", true
			c.Gossip.Keys = []config.Secret{config.Secret(base64.StdEncoding.EncodeToString(make([]byte, 32)))}
			return c
		}
		first, second := on("a", "10.0.0.1"), on("b", "10.0.0.2")
		a := f.start(first)
		f.settled()
		var b *member
		for range 3 { // a refusal does not make it known
			b = f.start(second)
			f.awaitEnd(b)
			assert.Contains(t, errorAs[*RefusedError](t, f.stop(b)).Detail, "node a has no gossip.join")
			bubble.Sleep(time.Minute)
		}

		require.NoError(t, f.stop(a))
		first.Gossip.Join = []string{first.Gossip.Bind, second.Gossip.Bind}
		a = f.start(first)
		b = f.start(second)
		f.settled()

		require.NoError(t, f.stop(b))
		require.NoError(t, f.stop(a))
		first.Gossip.Join, f.alone = nil, true
		f.start(first).becomesReady(t)
		second.DataDir = f.config("b").DataDir
		f.start(second) // a member returns in any case, even without its disk
		f.settled()
	})
}

// Without a leader the shard map does not change, so the status of replication must not pass for current.
func TestReplicationStatusWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a, b := f.start(f.byDefault("a")), f.start(f.byDefault("b"))
		f.settled()
		a.adds(t)
		f.awaitReplicas(2, 2)
		require.NoError(t, b.admin.Set(t.Context(), "type.counter.min_replicas", "1"))
		bubble.Sleep(time.Second)
		assert.Contains(t, fmt.Sprint(b.replicationWarnings(t)), "the file says nothing, which means 2, on node a")
		a.life.Fail(os.ErrClosed)
		require.Error(t, f.stop(a))
		bubble.Sleep(15 * time.Second)
		assert.Contains(t, fmt.Sprint(b.replicationWarnings(t)), "last known state")
	})
}
