package coordinator

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/btree"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// largeCluster steps one Machine in virtual time. Its nodes are models that register, renew, report, start shards and
// change in-sync sets at the default intervals. Raft commits in 5 ms, and a copy takes 100 ms.
type largeCluster struct {
	testing.TB
	m           *Machine
	now         sharding.Instant
	index, term uint64
	nodes       []*modelNode
	byMember    map[sharding.Member]*modelNode
	queue       *btree.BTreeG[scheduled]
	scheduled   int
	homes       int
	proposed    []*protocol.Entry

	// measure runs a step, and returns the time by which the clock advances.
	measure     func(step func()) time.Duration
	busy, worst time.Duration
	worstEvent  string
}

type scheduled struct {
	at    sharding.Instant
	order int
	run   func()
}

type modelNode struct {
	member   sharding.Member
	register protocol.Register
	dead     bool
	applied  sharding.Revision
}

func newLargeCluster(tb testing.TB, nodes, types int, shards uint32) *largeCluster {
	return newLargeClusterWith(tb, nodes, types, protocol.RegionInfo{NumShards: shards})
}

// newLargeClusterWith takes the shards and the rules of each type from a region.
func newLargeClusterWith(tb testing.TB, nodes, types int, like protocol.RegionInfo) *largeCluster {
	c := &largeCluster{TB: tb, m: New(Config{Self: who("leader")}), now: sharding.Instant(time.Hour)}
	c.byMember = map[sharding.Member]*modelNode{}
	c.measure = func(step func()) time.Duration { step(); return 0 }
	c.queue = btree.NewG(16, func(a, b scheduled) bool { return a.at < b.at || a.at == b.at && a.order < b.order })
	var regions []protocol.RegionInfo
	for k := range types {
		regions = append(regions, protocol.RegionInfo{
			Type: sharding.TypeName(fmt.Sprint("t", k)), NumShards: like.NumShards, Hosts: true, Place: "eager",
			Expect: uint32(nodes), Persistence: protocol.PersistEmbedded, Standby: 2, MinReplicas: 2,
			Strategy: specOf("hash"), Require: like.Require, Prefer: like.Prefer,
		})
	}
	for k := range nodes {
		var id sharding.Incarnation
		binary.LittleEndian.PutUint64(id[:], scheduler.Mix(uint64(k+1)))
		n := &modelNode{member: sharding.Member{Node: sharding.NodeID(fmt.Sprintf("n%04d", k)), Incarnation: id}}
		n.register.Info = protocol.NodeInfo{Store: id, MaxWire: protocol.Version, Zone: fmt.Sprint("z", k%3)}
		n.register.Info.Tags = map[string]string{"region": "eu", "rack": fmt.Sprint(k % 50)}
		n.register.Regions = regions
		c.nodes, c.byMember[n.member] = append(c.nodes, n), n
		every := func(d time.Duration, f func(*modelNode)) {
			c.every(d*time.Duration(k)/time.Duration(nodes), d, func() {
				if !n.dead {
					f(n)
				}
			})
		}
		every(5*time.Second, c.register)
		every(5*time.Second/3, c.renew)
		every(time.Second, func(n *modelNode) { c.step(Received{From: n.member, Message: &protocol.HealthReport{}}) })
		every(time.Second, c.changeSets)
	}
	c.every(0, 100*time.Millisecond, func() { c.step(Ticked{Wall: time.Duration(c.now).Milliseconds()}) })
	c.elect()
	c.step(Requested{ID: 1, Request: CreateCluster{Body: protocol.CreateCluster{
		ClusterID: inc(9), Version: protocol.Version, Settings: protocol.Settings{LeaseTTL: 5000},
	}}})
	return c
}

func (c *largeCluster) after(d time.Duration, f func()) {
	c.scheduled++
	c.queue.ReplaceOrInsert(scheduled{c.now.Add(d), c.scheduled, f})
}

func (c *largeCluster) every(first, interval time.Duration, f func()) {
	c.after(first, func() { c.every(interval, interval, f); f() })
}

// until runs the cluster until a condition holds, and returns how long that took.
func (c *largeCluster) until(what string, done func() bool) time.Duration {
	for began := c.now; ; c.run(50 * time.Millisecond) {
		if done() {
			return c.now.Sub(began)
		}
		require.Less(c, c.now.Sub(began), 10*time.Minute, what)
	}
}

func (c *largeCluster) run(d time.Duration) {
	for end := c.now.Add(d); c.now < end; {
		next, _ := c.queue.DeleteMin()
		c.now = max(c.now, next.at)
		next.run()
	}
}

func (c *largeCluster) elect() {
	c.term++
	c.step(Elected{Term: c.term})
	c.step(BarrierDone{Term: c.term})
}

func (c *largeCluster) step(ev Event) {
	var cmds []Command
	took := c.measure(func() { cmds = c.m.Step(c.now, ev) })
	if c.now, c.busy = c.now.Add(took), c.busy+took; took > c.worst {
		c.worst, c.worstEvent = took, fmt.Sprintf("%T", ev)
		if e, ok := ev.(Committed); ok {
			c.worstEvent = e.Entry.Kind.String()
		}
	}
	started := map[*modelNode][]*protocol.ShardStarted{}
	for _, cmd := range cmds {
		switch cmd := cmd.(type) {
		case Propose:
			if c.proposed = append(c.proposed, cmd.Entry); len(c.proposed) == 1 {
				c.after(5*time.Millisecond, c.commit)
			}
		case AskStrategy:
			c.after(10*time.Millisecond, func() { c.step(c.answer(cmd)) })
		case Send:
			if n := c.byMember[cmd.To]; n != nil && !n.dead {
				c.receive(n, cmd.Message, started)
			}
		}
	}
}

// commit applies a batch of entries, as Raft does.
func (c *largeCluster) commit() {
	batch := c.proposed[:min(len(c.proposed), 64)]
	if c.proposed = c.proposed[len(batch):]; len(c.proposed) > 0 {
		c.after(0, c.commit)
	}
	for k, e := range batch {
		c.index++
		c.step(Committed{Index: c.index, Term: c.term, Entry: e, More: k < len(batch)-1})
	}
}

func (c *largeCluster) receive(n *modelNode, msg protocol.Message, started map[*modelNode][]*protocol.ShardStarted) {
	switch msg := msg.(type) {
	case *protocol.Leading:
		c.after(time.Millisecond, func() { c.register(n) })
	case *protocol.ShardMapUpdate:
		n.applied = msg.To
	case *protocol.StartShard: // a node confirms together what it was told together
		k := slices.IndexFunc(started[n], func(m *protocol.ShardStarted) bool { return m.Type == msg.Type })
		if k < 0 {
			reply := &protocol.ShardStarted{Type: msg.Type}
			k, started[n] = len(started[n]), append(started[n], reply)
			c.after(time.Millisecond, func() { c.step(Received{From: n.member, Message: reply}) })
		}
		reply := started[n][k]
		reply.Shards = append(reply.Shards, protocol.ShardEpoch{Shard: msg.Shard.Shard, Epoch: msg.Shard.Epoch})
	}
}

// answer is a strategy that deals shards out in turn, and moves none.
func (c *largeCluster) answer(ask AskStrategy) StrategyAnswered {
	ev := StrategyAnswered{Ask: ask.Ask}
	if ask.Op == pluginapi.OpAllocate {
		for range ask.Shards {
			c.homes++
			ev.Homes.Nodes = append(ev.Homes.Nodes, ask.Input.Candidates[c.homes%len(ask.Input.Candidates)])
		}
	}
	return ev
}

func (c *largeCluster) owned(n *modelNode, t *metadata.Type) []uint32 {
	slot, _ := c.m.state.Registered(n.member)
	return t.ShardsOf(slot)
}

func (c *largeCluster) register(n *modelNode) {
	msg := n.register
	msg.Applied = n.applied
	for _, t := range c.m.state.AllTypes() {
		owned := protocol.TypeShards{Type: t.Name()}
		for _, i := range c.owned(n, t) {
			owned.Shards = append(owned.Shards, protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: t.Epoch(i)})
		}
		msg.Owned = append(msg.Owned, owned)
	}
	c.step(Received{From: n.member, Message: &msg})
}

func (c *largeCluster) renew(n *modelNode) {
	load := &protocol.NodeLoad{Entities: new(uint64), State: &protocol.StateLoad{}}
	for _, t := range c.m.state.AllTypes() {
		for _, i := range c.owned(n, t) {
			size := protocol.ShardStateLoad{Type: t.Name(), Shard: sharding.ShardID(i), Bytes: 1 << 20}
			load.State.Shards = append(load.State.Shards, size)
		}
	}
	c.step(Received{From: n.member, Message: &protocol.Renew{Applied: n.applied, Load: load}})
}

// changeSets evicts dead and surplus replicas, and admits those that are being copied.
func (c *largeCluster) changeSets(n *modelNode) {
	s := c.m.state
	dead := func(store sharding.Incarnation) bool {
		return c.byMember[sharding.Member{Node: s.NodeOfStore(store), Incarnation: store}].dead
	}
	for _, t := range s.AllTypes() {
		msg := &protocol.ChangeSets{Type: t.Name()}
		for _, i := range c.owned(n, t) {
			set := t.Copies(i)
			if set == nil || !c.nodes[0].dead && t.Settled(i) {
				continue
			}
			isSpare := func(store sharding.Incarnation) bool {
				return !set.IsStandby(store) && store != set.Target && store != s.StoreAt(t.Owner(i))
			}
			ch := protocol.SetChange{Shard: sharding.ShardID(i), Epoch: t.Epoch(i), Number: set.Number, Task: set.Task}
			if k := slices.IndexFunc(set.Set, dead); k >= 0 && len(set.Set) > 2 {
				ch.Set, ch.Failed, ch.Absent = without(set.Set, set.Set[k]), set.Set[k], true
			} else if joiner := set.Joiner(); !joiner.IsZero() && !dead(joiner) {
				ch.Set = append(slices.Clone(set.Set), joiner)
			} else if k >= 0 {
				ch.Set, ch.Stalled = set.Set, set.Set[k:k+1]
			} else if spare := slices.IndexFunc(set.Set, isSpare); spare >= 0 {
				ch.Set = without(set.Set, set.Set[spare])
			} else {
				continue
			}
			msg.Changes = append(msg.Changes, ch)
		}
		if len(msg.Changes) > 0 {
			c.step(Received{From: n.member, Message: msg})
		}
	}
}

// replicated reports whether every shard has a live owner, and that many in-sync replicas.
func (c *largeCluster) replicated(replicas int) bool {
	s := c.m.state
	if len(s.AllTypes()) == 0 || slices.ContainsFunc(c.nodes, func(n *modelNode) bool {
		_, reg := s.Registered(n.member)
		return n.dead != (reg == nil)
	}) {
		return false
	}
	for _, t := range s.AllTypes() {
		for i, owner := range t.Owners() {
			if set := t.Copies(uint32(i)); owner == 0 || set == nil || len(set.Set) < replicas {
				return false
			}
		}
	}
	return true
}

// kill returns the time until the nodes' shards have new owners. The first node has to die first.
func (c *largeCluster) kill(dies func(k int) bool) time.Duration {
	for k, n := range c.nodes {
		n.dead = n.dead || dies(k)
	}
	return c.until("failover", func() bool { return c.replicated(1) })
}
