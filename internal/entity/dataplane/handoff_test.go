package dataplane

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// slowLog records the messages of entities that take 100 ms for each, on whichever node they run.
type slowLog struct {
	mu  sync.Mutex
	got map[string][]int
}

type slowEntity struct{ log *slowLog }

func (e slowEntity) Receive(ctx sharding.Context, m probeMsg) (int, error) {
	<-time.After(100 * time.Millisecond)
	e.log.mu.Lock()
	defer e.log.mu.Unlock()
	key := ctx.ID() + " from " + m.Do[:1]
	e.log.got[key] = append(e.log.got[key], m.Add)
	return m.Add, nil
}

// fullQueue refuses data frames while full is set.
type fullQueue struct {
	Sender
	full *atomic.Bool
}

func (q fullQueue) SendData(to sharding.Member, frame []byte) error {
	if q.full.Load() {
		return queueFull{errCut}
	}
	return q.Sender.SendData(to, frame)
}

// A backlog that takes longer than the handoff timeout follows its shard through several moves, in order.
func TestBacklogFollowsItsShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log, full := newWorld(t, "proxy*"), &slowLog{got: map[string][]int{}}, &atomic.Bool{}
		kind := sharding.NewKind("slow", func(sharding.Context) sharding.Entity[probeMsg, int] {
			return slowEntity{log}
		}, sharding.Options[probeMsg, int]{})
		var nodes []*node
		for _, name := range []sharding.NodeID{"a", "b", "c"} {
			nodes = append(nodes, w.start(sharding.Member{Node: name, Incarnation: sharding.NewIncarnation()}, true,
				func(c *Config) { c.Types[0].Kind, c.Sender = kind, fullQueue{c.Sender, full} }))
		}
		ids := []string{"e"}
		for i := 0; len(ids) < 2; i++ {
			if id := fmt.Sprint(i); sharding.ShardOf(id, shards) == sharding.ShardOf("e", shards) {
				ids = append(ids, id)
			}
		}
		want := map[string][]int{}
		tell := func(count int) {
			for range count {
				for _, n := range nodes {
					for _, id := range ids {
						key := id + " from " + string(n.self.Node)
						m := probeMsg{Add: len(want[key]), Do: string(n.self.Node)}
						require.NoError(t, n.Tell("t", id, payload(m), protocol.Command{}))
						want[key] = append(want[key], m.Add)
					}
				}
			}
		}
		<-time.After(time.Second)
		tell(40)
		owner, _ := w.owner("e")
		asked := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := w.other(owner).askFor(ctx, "e", probeMsg{Add: 7, Do: "x"})
			asked <- err
		}()
		want["e from x"] = []int{7}
		for i := range 4 {
			<-time.After(100 * time.Millisecond)
			if i == 1 { // the send queue is full when the backlog leaves
				full.Store(true)
				time.AfterFunc(1500*time.Millisecond, func() { full.Store(false) })
			}
			owner = nodes[(int(owner.self.Node[0]-'a')+1)%len(nodes)]
			w.move("e", owner)
			<-time.After(time.Second)
			tell(2)
		}
		<-time.After(time.Minute)
		require.NoError(t, <-asked)
		log.mu.Lock()
		defer log.mu.Unlock()
		assert.Equal(t, want, log.got)
		for _, n := range nodes {
			assert.Zero(t, n.Counters().DeadLetters.Load())
			messages, _ := n.Budget().Used()
			assert.Zero(t, messages)
		}
	})
}

// A node exits after its drain, so that must include the wait for the send queue.
func TestDrainWaitsUntilTheBacklogIsForwarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log, full := newWorld(t, "proxy*"), &slowLog{got: map[string][]int{}}, &atomic.Bool{}
		kind := sharding.NewKind("slow", func(sharding.Context) sharding.Entity[probeMsg, int] {
			return slowEntity{log}
		}, sharding.Options[probeMsg, int]{})
		for _, name := range []sharding.NodeID{"a", "b"} {
			w.start(sharding.Member{Node: name, Incarnation: sharding.NewIncarnation()}, true,
				func(c *Config) { c.Types[0].Kind, c.Sender = kind, fullQueue{c.Sender, full} })
		}
		<-time.After(time.Second)
		var want []int
		for n := range 40 {
			require.NoError(t, w.node("a").Tell("t", "e", payload(probeMsg{Add: n, Do: "a"}), protocol.Command{}))
			want = append(want, n)
		}
		owner, _ := w.owner("e")
		<-time.After(100 * time.Millisecond)
		full.Store(true)
		time.AfterFunc(2*time.Second, func() { full.Store(false) })
		require.NoError(t, owner.Drain(t.Context(), true))
		owner.Close()
		<-time.After(10 * time.Second)
		log.mu.Lock()
		defer log.mu.Unlock()
		assert.Equal(t, want, log.got["e from a"])
	})
}
