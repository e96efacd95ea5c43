package coordinator

import (
	"container/heap"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// machines is a cluster in virtual time on machines where a hand-off has its price.
type machines struct {
	*testing.T
	m        *Machine
	at       sharding.Instant
	index    uint64
	term     uint64
	due      agenda
	seq      int
	strategy pluginapi.Strategy
	entry    config.Type
	spec     protocol.StrategySpec
	nodes    []string

	work func(sharding.ShardID) time.Duration // of a hand-off: the owner does one after the other
	stop func(sharding.ShardID) time.Duration // of its entities: those of all shards stop at the same time

	waits bool // the owners report stop as a mere wait

	free     map[sharding.Member]sharding.Instant // when an owner has done what it was ordered
	moving   map[protocol.ShardEpoch]bool
	moves    []sharding.Instant // the end of each
	mostOnce int                // hand-offs under way
	asked    int                // rebalances
}

type happening struct {
	at  sharding.Instant
	seq int
	do  func()
}

type agenda []happening

func (q agenda) Len() int { return len(q) }
func (q agenda) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q agenda) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *agenda) Push(x any)   { *q = append(*q, x.(happening)) }
func (q *agenda) Pop() (x any) { x, *q = (*q)[len(*q)-1], (*q)[:len(*q)-1]; return x }

// fixed is the price of any shard.
func fixed(d time.Duration) func(sharding.ShardID) time.Duration {
	return func(sharding.ShardID) time.Duration { return d }
}

// newMachines starts a cluster with the settings of a file that says no more than it has to, and these.
func newMachines(
	t *testing.T, strategy string, shards int, edit func(*config.Config, *config.Type), nodes ...string,
) *machines {
	cfg, entry := config.Default(), config.DefaultType()
	entry.Strategy, entry.Shards = "builtin:"+strategy, shards
	if edit != nil {
		edit(cfg, &entry)
	}
	native, ok := strategies.Native(strategy)
	require.True(t, ok)
	w := &machines{
		T:        t,
		strategy: native,
		entry:    entry,
		work:     fixed(4 * time.Millisecond),
		stop:     fixed(0),
		free:     map[sharding.Member]sharding.Instant{},
		moving:   map[protocol.ShardEpoch]bool{},
	}
	w.m = New(Config{
		Self:              who("x"),
		RebalanceInterval: cfg.Sharding.RebalanceInterval,
		MoveCooldown:      cfg.Sharding.MoveCooldown,
		Settle:            cfg.Sharding.Settle,
		HandOffTimeout:    cfg.Sharding.HandoffTimeout,
	})
	w.lead()
	w.step(Requested{ID: 1, Request: CreateCluster{Body: protocol.CreateCluster{
		Version:   protocol.Version,
		ClusterID: inc(9),
		Settings:  protocol.Settings{LeaseTTL: cfg.Sharding.LeaseTTL.Milliseconds()},
	}}})
	w.every(100*time.Millisecond, func() { w.step(Ticked{Wall: int64(w.at) / 1e6}) })
	w.run(time.Second)
	for _, n := range nodes {
		w.join(n)
	}
	w.until("all have a home", time.Minute, func() bool { return w.homed() == shards })
	w.run(5 * time.Second)
	w.moves, w.mostOnce, w.asked = nil, 0, 0
	return w
}

func (w *machines) lead() {
	w.term++
	w.step(Elected{Term: w.term})
	w.step(BarrierDone{Term: w.term})
}

func (w *machines) after(d time.Duration, do func()) {
	w.seq++
	heap.Push(&w.due, happening{w.at.Add(d), w.seq, do})
}

func (w *machines) every(d time.Duration, do func()) {
	w.after(d, func() {
		do()
		w.every(d, do)
	})
}

// run lets the time pass.
func (w *machines) run(d time.Duration) {
	end := w.at.Add(d)
	for len(w.due) > 0 && w.due[0].at <= end {
		next := heap.Pop(&w.due).(happening)
		w.at = next.at
		next.do()
	}
	w.at = end
}

// until lets time pass until something holds, and says how long that took.
func (w *machines) until(what string, most time.Duration, holds func() bool) time.Duration {
	began := w.at
	for !holds() {
		if w.at.Sub(began) >= most {
			w.Fatalf("after %v it is not so that %s: %v", most, what, w.counts())
		}
		w.run(10 * time.Millisecond)
	}
	return w.at.Sub(began)
}

func (w *machines) homed() (n int) {
	if t := w.m.state.Type("t"); t != nil {
		for i := range t.NumShards() {
			if t.State(i) == protocol.Homed {
				n++
			}
		}
	}
	return n
}

func (w *machines) counts() map[sharding.NodeID]int {
	n := map[sharding.NodeID]int{}
	for _, slot := range w.m.state.Slots() {
		n[w.m.state.MemberAt(slot).Node] = 0
	}
	for _, o := range w.m.state.Type("t").Owners() {
		n[w.m.state.MemberAt(o).Node]++
	}
	return n
}

// join brings a node, and renews its lease from then on.
func (w *machines) join(name string) {
	spec := protocol.StrategySpec{
		Source:      w.entry.Strategy,
		Digest:      [32]byte{1},
		MaxFailures: uint32(w.entry.MaxFailures),
		MovesPass:   uint32(w.entry.MovesPerPass),
	}
	if len(w.entry.Config) > 0 {
		var err error
		spec.Config, err = snapshotfile.EncodeConfig(w.entry.Config)
		require.NoError(w, err)
	}
	w.nodes = append(w.nodes, name)
	w.spec = spec
	w.register(name)
	w.every(time.Second, func() {
		w.step(Received{From: who(name), Message: &protocol.Renew{Applied: w.m.State().Revision()}})
	})
}

func (w *machines) register(name string) {
	w.step(Received{From: who(name), Message: &protocol.Register{Info: newestInfo, Regions: []protocol.RegionInfo{{
		Type:      "t",
		NumShards: uint32(w.entry.Shards),
		Hosts:     true,
		Place:     "eager",
		Expect:    1,
		Strategy:  w.spec,
	}}, Owned: w.owned(who(name))}})
}

// owned is what a node serves.
func (w *machines) owned(by sharding.Member) []protocol.TypeShards {
	all := protocol.TypeShards{Type: "t"}
	for _, rec := range w.m.State().Shards("t") {
		if rec.Owner == by {
			all.Shards = append(all.Shards, protocol.ShardEpoch{Shard: rec.Shard, Epoch: rec.Epoch})
		}
	}
	return []protocol.TypeShards{all}
}

func (w *machines) step(ev Event) {
	for _, c := range w.m.Step(w.at, ev) {
		switch c := c.(type) {
		case Propose:
			term := w.term
			w.after(2*time.Millisecond, func() {
				w.index++
				w.step(Committed{Index: w.index, Term: term, Entry: c.Entry})
			})
		case AskStrategy:
			require.NoError(w, c.Input.Validate(c.Shards))
			ev := StrategyAnswered{Ask: c.Ask}
			if c.Op == pluginapi.OpAllocate {
				ev.Homes, _ = w.strategy.Allocate(c.Input, c.Shards)
			} else {
				ev.Plan, _ = w.strategy.Rebalance(c.Input)
				w.asked++
			}
			w.after(10*time.Millisecond, func() { w.step(ev) })
		case Send:
			w.deliver(c.To, c.Message)
		}
	}
}

func (w *machines) deliver(to sharding.Member, msg protocol.Message) {
	switch msg := msg.(type) {
	case *protocol.Leading:
		w.after(time.Millisecond, func() { w.register(string(to.Node)) })
	case *protocol.StartShard:
		w.after(time.Millisecond, func() {
			w.step(Received{From: to, Message: &protocol.ShardStarted{
				Type:   msg.Type,
				Shards: []protocol.ShardEpoch{{Shard: msg.Shard.Shard, Epoch: msg.Shard.Epoch}},
			}})
		})
	case *protocol.HandOff:
		se := protocol.ShardEpoch{Shard: msg.Shard, Epoch: msg.Epoch}
		if w.moving[se] {
			return
		}
		w.moving[se] = true
		w.mostOnce = max(w.mostOnce, len(w.moving))
		w.free[to] = max(w.free[to], w.at).Add(w.work(msg.Shard))
		w.after(w.free[to].Sub(w.at)+w.stop(msg.Shard), func() {
			delete(w.moving, se)
			w.moves = append(w.moves, w.at)
			done := &protocol.HandOffComplete{Type: msg.Type, Shard: msg.Shard, Epoch: msg.Epoch}
			if w.waits {
				done.Waited = uint32(w.stop(msg.Shard).Milliseconds())
			}
			w.step(Received{From: to, Message: done})
		})
	}
}

// share says that the newest node has its share of the shards, but for one or two.
func (w *machines) share() bool {
	newest := sharding.NodeID(w.nodes[len(w.nodes)-1])
	return w.counts()[newest] >= w.entry.Shards/len(w.nodes)-2
}

// A node that joins has its share of a hundred shards within five seconds, and of 10 000 within a minute: with the
// settings of a node.toml that says nothing of moves, and with those of the one that is shipped.
func TestAJoinIsQuick(t *testing.T) {
	shipped, err := config.Load(config.Options{File: "../../../node.toml"})
	require.NoError(t, err)
	asShipped := func(c *config.Config, entry *config.Type) {
		c.Sharding = shipped.Sharding
		entry.Config, entry.MovesPerPass = shipped.Types[0].Config, shipped.Types[0].MovesPerPass
	}
	for _, c := range []struct {
		name     string
		strategy string
		shards   int
		edit     func(*config.Config, *config.Type)
		within   time.Duration
	}{
		{"leastshard, 100", "leastshard", 100, nil, 5 * time.Second},
		{"leastshard, 100, as shipped", "leastshard", 100, asShipped, 5 * time.Second},
		{"leastshard, 10 000", "leastshard", 10_000, nil, 30 * time.Second},
		{"leastshard, 10 000, as shipped", "leastshard", 10_000, asShipped, 30 * time.Second},
		{"rendezvous, 100", "rendezvous", 100, nil, 5 * time.Second},
		{"hash, 100", "hash", 100, nil, 5 * time.Second},
		{"hash, 10 000", "hash", 10_000, nil, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newMachines(t, c.strategy, c.shards, c.edit, "a")
			w.join("b")
			enough := w.share
			if c.strategy == "rendezvous" { // its share is one of chance
				enough = func() bool { return w.counts()["b"] >= c.shards/3 }
			}
			took := w.until("b has its share", c.within, enough)
			t.Logf("%v, %d questions, at most %d at once", took, w.asked, w.mostOnce)
			w.run(10 * time.Second)
			assert.Less(t, len(w.moves), c.shards*6/10, "nothing moves twice")
		})
	}
}

// Shards that take long to move go a few at a time, however many there are, and whatever quick ones have gone before.
func TestHeavyShardsMoveGently(t *testing.T) {
	t.Run("all", func(t *testing.T) {
		w := newMachines(t, "leastshard", 1000, nil, "a")
		w.stop = fixed(5 * time.Second)
		w.join("b")
		w.run(time.Minute)
		assert.Equal(t, scheduler.MinWindow, w.mostOnce)
		assert.GreaterOrEqual(t, len(w.moves), 11*scheduler.MinWindow, "and yet they go on")
	})
	t.Run("some", func(t *testing.T) {
		w := newMachines(t, "leastshard", 2000, nil, "a")
		w.stop = func(shard sharding.ShardID) time.Duration {
			if shard < 500 {
				return 0
			}
			return 5 * time.Second
		}
		w.join("b")
		w.until("the small ones have gone", time.Minute, func() bool { return len(w.moves) >= 500 })
		w.run(20 * time.Second)
		w.mostOnce = 0
		w.run(time.Minute)
		assert.Equal(t, scheduler.MinWindow, w.mostOnce)
	})
}

// A wait costs the cluster nothing, but the work beside it still does.
func TestWaitsDoNotSetThePace(t *testing.T) {
	join := func(work time.Duration) *machines {
		w := newMachines(t, "leastshard", 1024, nil, "a", "b")
		w.stop, w.waits, w.work = fixed(time.Second), true, fixed(work)
		w.join("c")
		w.run(11 * time.Second) // c settles for one
		return w
	}
	assert.True(t, join(time.Millisecond).share())
	assert.Equal(t, scheduler.MinWindow, join(time.Second).mostOnce)
}

// I17: shards whose entities hang hold up none of the others, be they one by one or many in a row.
func TestStuckShardsHoldUpNoJoin(t *testing.T) {
	for name, isStuck := range map[string]func(sharding.ShardID) bool{
		"some":     func(shard sharding.ShardID) bool { return shard%20 == 1 && shard < 500 },
		"in a row": func(shard sharding.ShardID) bool { return shard >= 300 && shard < 360 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newMachines(t, "leastshard", 2000, nil, "a")
			stuck := 0
			w.stop = func(shard sharding.ShardID) time.Duration {
				if isStuck(shard) {
					stuck++
					return time.Hour
				}
				return 0
			}
			w.join("b")
			w.until("all others have gone", 9*time.Second, func() bool { return len(w.moves)+stuck >= 1000 })
			assert.GreaterOrEqual(t, stuck, 25)
		})
	}
}

// Who has set a limit gets no more moves than before there was another pace.
func TestSetLimitsAreKept(t *testing.T) {
	for _, c := range []struct {
		name     string
		strategy string
		edit     func(*config.Config, *config.Type)
		most     int // moves in the first ten seconds after the join
		once     int // at the same time
	}{
		{"a node.toml of the first release", "leastshard", func(c *config.Config, entry *config.Type) {
			c.Sharding.MoveCooldown = 2 * time.Second
			entry.MovesPerPass, entry.Config = 100, map[string]any{"threshold": int64(1), "max_moves": int64(3)}
		}, 15, 3},
		{"max_moves", "leastshard", func(_ *config.Config, entry *config.Type) {
			entry.Config = map[string]any{"max_moves": int64(3)}
		}, 15, 3},
		{"max_moves_share", "rendezvous", func(_ *config.Config, entry *config.Type) {
			entry.Config = map[string]any{"max_moves_share": 0.01}
		}, 250, 50},
		{"moves_per_pass", "hash", func(_ *config.Config, entry *config.Type) { entry.MovesPerPass = 5 }, 25, 5},
		{"move_cooldown", "hash", func(c *config.Config, _ *config.Type) {
			c.Sharding.MoveCooldown = 10 * time.Second
		}, scheduler.LeavingTogether, scheduler.LeavingTogether},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newMachines(t, c.strategy, 5000, c.edit, "a")
			w.work = fixed(time.Millisecond)
			w.join("b")
			w.run(11 * time.Second) // b settles for one
			assert.LessOrEqual(t, len(w.moves), c.most)
			assert.Greater(t, len(w.moves), c.most/2)
			assert.LessOrEqual(t, w.mostOnce, c.once)
		})
	}
}

// toAndFro moves every shard to the other node, each time.
type toAndFro struct{ pluginapi.Strategy }

func (toAndFro) Rebalance(s *pluginapi.Snapshot) (plan pluginapi.Plan, err error) {
	p := s.Placement()
	for shard, owner := range s.Owners {
		if uint64(len(plan.Moves)) < s.MaxMoves && p.Movable(uint32(shard)) {
			plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(shard), Target: 1 - int(owner)})
		}
	}
	return plan, nil
}

// A strategy that moves shards to and fro moves each once at full pace, and then a hundred at a time, with a rest.
func TestToAndFroIsHeldBack(t *testing.T) {
	const shards = 3000
	w := newMachines(t, "leastshard", shards, nil, "a", "b")
	w.strategy = toAndFro{w.strategy}
	w.run(30 * time.Second)
	w.moves = nil
	w.run(time.Minute)
	assert.LessOrEqual(t, len(w.moves), 30*scheduler.RepeatedMoves)
	assert.Greater(t, len(w.moves), 20*scheduler.RepeatedMoves)
}

// A strategy whose plan comes to nothing is asked again at the interval, however long the plan is.
func TestAPlanThatComesToNothing(t *testing.T) {
	const shards = 2*scheduler.LeavingTogether + 2
	w := newMachines(t, "hash", shards, nil, "a")
	for i := range uint32(shards) { // no strategy hears of pins to a node that has gone
		w.index++
		pin := &protocol.PinShard{Type: "t", Shard: sharding.ShardID(i), Node: "gone"}
		e := &protocol.Entry{Kind: protocol.KindPinShard, Term: w.term, PinShard: pin}
		require.Empty(t, w.m.state.Apply(w.index, w.term, e).Code)
	}
	w.join("b")
	w.run(10 * time.Second)
	assert.Zero(t, len(w.moves))
	assert.LessOrEqual(t, w.asked, 6)
}

// A leader that follows in the middle of a join finds the pace anew.
func TestANewLeaderFindsThePace(t *testing.T) {
	w := newMachines(t, "leastshard", 10_000, nil, "a")
	w.join("b")
	w.until("b has some", time.Minute, func() bool { return w.counts()["b"] > 1000 })
	w.step(Deposed{})
	w.run(time.Second)
	w.lead()
	w.until("b has its share", 40*time.Second, w.share)
}
