package coordinator

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/cluster/health"
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// view is what the scheduler of a type sees of the leader. scheduler.View documents the methods. None of them decides
// anything.
type view struct {
	m *Machine
	r *run
	t *typeState
}

func (v *view) Name() sharding.TypeName { return v.t.name }
func (v *view) NumShards() uint32       { return v.t.numShards }
func (v *view) SurvivesMove() bool      { return v.t.survivesMove() }
func (v *view) HasReplicas() bool       { return v.t.keepsState() }
func (v *view) Resharding() bool        { return v.t.isDoubling() && !v.t.reshard.Paused }
func (v *view) StandbysWanted() int     { return v.m.state.standbysWanted(v.t) }
func (v *view) HasStandbys() bool       { return len(v.m.state.indexOf(v.t).byStore) > 0 }
func (v *view) AnyServed() bool         { return slices.Contains(v.t.state, protocol.Homed) }

func (v *view) Strategy() (uint64, *protocol.StrategySpec) {
	return v.t.strategy.seq, &v.t.strategy.spec
}
func (v *view) LastPass() (index, seed uint64, now int64) {
	return v.t.pass.index, v.t.pass.seed, v.t.pass.now
}

func (v *view) Shard(i uint32) scheduler.Shard {
	t := v.t
	return scheduler.Shard{
		State: t.state[i], Owner: t.owner[i], Target: t.target[i], Epoch: t.epoch[i], HasState: t.storeOf(i) != 0,
		Copies: t.copies[i],
	}
}

func (v *view) Owners() []uint32                     { return v.t.owner }
func (v *view) ShardsOf(slot uint32) []uint32        { return union(v.m.state.indexOf(v.t).bySlot[slot]) }
func (v *view) Replicas(i uint32) protocol.Copies    { return v.m.state.copiesOf(v.t, i) }
func (v *view) Settled(i uint32) bool                { return v.t.isSettled(i) }
func (v *view) Busy(i uint32) bool                   { return v.t.busy(i) }
func (v *view) InSplit(i uint32) bool                { return v.t.inSplit(i) }
func (v *view) SplitDelay(i uint32) sharding.Instant { return v.m.drainAt(v.r, v.t, i) }
func (v *view) Pin(i uint32) sharding.NodeID         { return v.m.state.pin(v.t, i) }
func (v *view) Pinned() []uint32                     { return sortedKeys(v.t.pins) }
func (v *view) CheckMove(mv protocol.Move) error     { return v.m.state.checkMove(v.t, mv) }

func (v *view) Held(i uint32) bool      { return board{s: v.m.state, t: v.t}.Pinned(i) }
func (v *view) Inherited(i uint32) bool { return v.t.inherited(i) }
func (v *view) HasRequire() bool        { return len(v.t.parsed.Require) > 0 }
func (v *view) HasPreference() bool     { return len(v.t.parsed.Prefer) > 0 }
func (v *view) Requirements() string    { return v.m.state.requirements(v.t) }

func (v *view) LeastCounted() int {
	least, _ := v.t.parsed.Require.Count()
	return least
}

func (v *view) Leading() *scheduler.Scheduler {
	if leading := v.m.state.leadingType(v.t); leading != nil {
		return v.m.run(leading).scheduler
	}
	return nil
}

func (v *view) Parent(i uint32) (parent uint32, splitting bool) {
	return i - v.t.whole(), v.t.isAlias(i)
}

func (v *view) Aborted(i uint32) (reason string, aborted bool) {
	return v.t.reasons[i], v.t.lastCause(i) == protocol.CauseAborted
}

func (v *view) Layout(stores []sharding.Incarnation, visit func(scheduler.Placement) bool) {
	s := v.m.state
	byNumber := slices.Repeat([]int{scheduler.OtherNode}, len(s.stores)+1)
	for n, store := range stores {
		if number := s.numbers[store]; number != 0 {
			byNumber[number] = n
		}
	}
	bySlot := make([]int, len(s.slots))
	for n := range bySlot {
		bySlot[n] = byNumber[s.numbers[s.storeAt(uint32(n))]]
	}
	byNumber[0] = scheduler.NoNode
	shards := s.indexOf(v.t).shards
	for i := range shards {
		e := &shards[i]
		if e.owner == 0 || e.standbys[0] == 0 && !e.hasFormer {
			continue
		}
		p := scheduler.Placement{Shard: uint32(i), Owner: bySlot[e.owner], Settled: e.settled}
		for k, number := range e.standbys {
			p.Standbys[k] = byNumber[number]
		}
		if !visit(p) {
			return
		}
	}
}

func (v *view) Slots() []uint32                                { return v.m.state.members() }
func (v *view) Node(slot uint32) *scheduler.Node               { return v.m.state.node(v.t, slot) }
func (v *view) NodeOf(who sharding.Member) *scheduler.Node     { return v.Node(v.m.state.lookup[who]) }
func (v *view) NodeNamed(name sharding.NodeID) *scheduler.Node { return v.Node(v.m.state.newest(name)) }
func (v *view) ShardCount(slot uint32) int                     { return v.m.state.slots[slot].shards }
func (v *view) Holders() map[sharding.Incarnation]uint32       { return v.m.state.holders(v.t) }
func (v *view) SuccessorOrder(slot uint32) int                 { return v.m.state.successorOrder(v.t, slot) }
func (v *view) Living() []sharding.Member                      { return v.m.living() }
func (v *view) Superseded(store sharding.Incarnation) bool     { return v.m.emptyAt > v.m.heardAt[store] }
func (v *view) Health() *health.Detector                       { return v.m.health }
func (v *view) Full(who sharding.Member) bool                  { return v.m.refuses(who) }
func (v *view) FullNodes() []sharding.Member                   { return v.m.refusing }
func (v *view) DiskSpace(who sharding.Member) float64          { return v.m.peers[who].diskSpace() }

func (v *view) NodeWith(store sharding.Incarnation) *scheduler.Node {
	return v.Node(v.m.state.bringer(store, ""))
}

func (v *view) LastNodeWith(store sharding.Incarnation) *scheduler.Node {
	return v.NodeNamed(v.m.state.nodeOf(store))
}

func (v *view) Session(who sharding.Member) scheduler.Session {
	if p := v.m.peers[who]; p != nil {
		return scheduler.Session{Synced: p.synced, Survivor: p.before, SettleAt: p.settleAt}
	}
	return scheduler.Session{}
}

func (v *view) Alive(who sharding.Member) bool {
	m, p := v.m, v.m.peers[who]
	return p != nil && !p.dropping && m.at <= m.lapseOf(p) && m.seen[who].status != MemberLeft
}

func (v *view) Registering() bool {
	for _, p := range v.m.peers { // unordered: any will do
		if p.registering {
			return true
		}
	}
	return false
}

func (v *view) LeftSince(index uint64) bool {
	s := v.m.state
	for i := len(s.gone) - 1; i >= 0 && s.gone[i].index >= index; i-- {
		if s.newest(s.gone[i].member.Node) == 0 {
			return true
		}
	}
	return false
}

func (v *view) Now() sharding.Instant                   { return v.m.at }
func (v *view) Version() uint8                          { return v.m.state.version }
func (v *view) Index() uint64                           { return v.m.state.index }
func (v *view) Paused() bool                            { return v.m.state.paused }
func (v *view) Overdue() bool                           { return v.m.overdue }
func (v *view) Charge(count int, each time.Duration)    { v.m.charge(count, each) }
func (v *view) HasTime() bool                           { return v.m.hasTime() }
func (v *view) Fits(count int, each time.Duration) bool { return v.m.fitsStep(count, each) }

func (v *view) LeaseTTL() time.Duration {
	return time.Duration(v.m.state.settings.LeaseTTL) * time.Millisecond
}

// Random returns the next number of a splitmix64 sequence.
func (v *view) Random() uint64 {
	v.m.seed += 0x9e3779b97f4a7c15
	return scheduler.Mix(v.m.seed)
}

func (v *view) Propose(e *protocol.Entry, done func(scheduler.Result)) {
	v.m.proposeFor(v.r, e, func(res Result) {
		out := scheduler.Result{Applied: res.Code == "", Unknown: res.isOpen()}
		if e.PlanMoves != nil {
			for _, ts := range res.Touched {
				out.Moved = append(out.Moved, uint32(ts.Shard))
			}
		}
		done(out)
	})
}

func (v *view) Ask(c *scheduler.Call) {
	m, t, shadow := v.m, v.t, &v.t.strategy.shadow
	if c.Op == pluginapi.OpAllocate { // the next type has the first turn
		m.turn = (slices.Index(m.state.types, t) + 1) % len(m.state.types)
	}
	if m.cfg.Off.Shadow && shadow.on() {
		c.Spec = shadow.spec
	}
	m.asks++
	c.ID = m.asks
	ask := AskStrategy{Ask: c.ID, Type: t.name, Spec: c.Spec, Op: c.Op, Input: c.Input, Shards: c.Shards}
	ask.Term, ask.Seq = m.term, t.strategy.seq
	if moves := v.r.scheduler.MaxMoves(&shadow.spec); shadow.on() && moves > 0 {
		in := *c.Input // nobody changes what it points to
		in.Config, in.MaxMoves = shadow.spec.Config, uint64(moves)
		ask.Shadow = &ShadowAsk{Term: m.term, Against: t.strategy.seq, Seq: shadow.seq, Spec: shadow.spec, Input: &in}
	}
	m.do(ask)
}

func (v *view) Note(n scheduler.Note) {
	note := Note{
		Kind: n.Kind, Type: v.t.name, Shard: sharding.ShardID(n.Shard), Node: n.Node, Count: n.Count, Text: n.Text,
	}
	if n.Warning {
		note.Level = Warn
	}
	v.m.note(note)
}
