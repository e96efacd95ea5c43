package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	start = sharding.Instant(time.Hour)
	// minTick is the step of the clock while shards move. It grows while nothing happens.
	minTick = 500 * time.Millisecond
	// tickPerShard lengthens that step in a large cluster, to the interval at which the scheduler balances standbys.
	tickPerShard = 50 * time.Microsecond
	// manyShards is the size above which the nodes no longer report after every change.
	manyShards = 5000
	// backlogTick gives the coordinator time for another slice of its work.
	backlogTick = 20 * time.Millisecond
	// maxTicks ends the simulation of a strategy that never stops moving shards.
	maxTicks = 4000
)

// simulation drives a coordinator in virtual time. Its log commits at once.
type simulation struct {
	ctx        context.Context
	from       State
	strategies Strategies
	machine    *coordinator.Machine
	state      *coordinator.State
	err        error // the first; it ends the simulation

	startIndex uint64 // of the log
	term       uint64
	now        sharding.Instant
	startWall  int64            // ms since 1970
	changedAt  sharding.Instant // of the last change to a shard
	renewAt    sharding.Instant
	unreported int // changes to shards since the nodes last reported

	proposals []*protocol.Entry
	commands  []coordinator.Command   // for nodes and strategies
	touched   []coordinator.TypeShard // changes that their owners have not seen yet
	stalled   []coordinator.TypeShard // they have an absent replica, and are checked at each tick

	nodes    []*node
	byMember map[sharding.Member]*node
	byStore  map[sharding.Incarnation]*node
	types    map[sharding.TypeName]*shardType

	moves     int
	copied    uint64
	refusals  []coordinator.Answer
	failures  map[sharding.TypeName]string // the first of each strategy
	deferred  bool                         // the copy budget has deferred a move
	unsettled bool                         // shards were still moving at the end
}

// newSimulation restores a coordinator. It does not lead before elect.
func newSimulation(ctx context.Context, from State, strategies Strategies) (*simulation, error) {
	machine := coordinator.New(from.Leader.Config)
	if err := machine.Restore(from.Leader.Snapshot); err != nil {
		return nil, err
	}
	state := machine.State()
	for _, t := range state.Types() {
		count, _ := state.NumShards(t)
		if loads := len(from.Leader.Loads[t]); loads != int(count) {
			return nil, fmt.Errorf("the state is inconsistent: %s has %d shards, but %d loads", t, count, loads)
		}
	}
	s := &simulation{
		ctx: ctx, from: from, strategies: strategies, machine: machine, state: state, term: state.LastTerm() + 1,
		now: start, changedAt: start, startWall: state.Now(), byMember: map[sharding.Member]*node{},
		byStore: map[sharding.Incarnation]*node{}, types: map[sharding.TypeName]*shardType{},
		failures: map[sharding.TypeName]string{}, startIndex: state.Index(),
	}
	s.restoreNodes()
	s.restoreLoads()
	return s, nil
}

// elect makes the coordinator the leader, and tells it what the real one knew.
func (s *simulation) elect() {
	s.tick(0)
	s.step(coordinator.Elected{Term: s.term})
	s.step(coordinator.BarrierDone{Term: s.term})
	owned := map[sharding.Member][]protocol.TypeShards{}
	for t, r := range s.shards {
		list := owned[r.Owner]
		if len(list) == 0 || list[len(list)-1].Type != t.name {
			list = append(list, protocol.TypeShards{Type: t.name})
			owned[r.Owner] = list
		}
		last := &list[len(list)-1]
		last.Shards = append(last.Shards, protocol.ShardEpoch{Shard: r.Shard, Epoch: r.Epoch})
		s.touched = append(s.touched, coordinator.TypeShard{Type: t.name, Shard: r.Shard})
	}
	for _, n := range s.nodes {
		s.register(n, owned[n.member])
	}
	s.renew(s.reports())
}

func (s *simulation) step(ev coordinator.Event) {
	for _, c := range s.machine.Step(s.now, ev) {
		switch cmd := c.(type) {
		case coordinator.Propose:
			if cmd.Entry.Kind != protocol.KindSetHealth { // nobody probes, so each node keeps its conditions
				s.proposals = append(s.proposals, cmd.Entry)
			}
		case coordinator.Send:
			if _, isMap := cmd.Message.(*protocol.ShardMapUpdate); !isMap {
				s.commands = append(s.commands, c)
			}
		case coordinator.AskStrategy:
			s.commands = append(s.commands, c)
		case coordinator.Answer:
			if cmd.Code != "" {
				s.refusals = append(s.refusals, cmd)
			}
		case coordinator.Note:
			s.deferred = s.deferred || cmd.Kind == coordinator.NoteCopiesDeferred
		}
	}
}

func (s *simulation) receive(from *node, m protocol.Message) {
	s.step(coordinator.Received{From: from.member, Message: m})
}

func (s *simulation) tick(d time.Duration) {
	s.now = s.now.Add(d)
	s.step(coordinator.Ticked{Wall: s.startWall + s.now.Sub(start).Milliseconds()})
}

// commit applies the proposed entries as one batch.
func (s *simulation) commit() {
	batch := take(&s.proposals)
	for k, e := range batch {
		s.step(coordinator.Committed{Index: s.state.Index() + 1, Term: s.term, Entry: e, More: k < len(batch)-1})
		if touched := s.machine.LastResult().Touched; len(touched) > 0 {
			s.touched, s.changedAt = append(s.touched, touched...), s.now
			s.unreported += len(touched)
		}
	}
}

// flush runs the log, the nodes and the strategies until all of them wait for the clock.
func (s *simulation) flush() {
	for s.err == nil {
		switch {
		case s.ctx.Err() != nil:
			s.err = s.ctx.Err()
		case len(s.proposals) > 0:
			s.commit()
		case len(s.commands) > 0:
			s.execute(take(&s.commands))
		case len(s.touched) > 0:
			s.replicate(take(&s.touched))
		case s.now >= s.renewAt:
			s.renew(nil)
		case s.machine.HasBacklog():
			s.tick(backlogTick)
		default:
			return
		}
	}
}

// settle runs until no shard has changed for longer than the scheduler waits for anything.
func (s *simulation) settle() error {
	cfg := &s.from.Leader.Config
	quiet := cmp.Or(cfg.ReplaceAfter, 2*time.Minute) + 3*cfg.RebalanceInterval + cfg.MoveCooldown + cfg.Settle +
		time.Minute
	shards := 0
	for _, t := range s.types {
		shards += len(t.shards)
	}
	s.strategies.ResetMemos()
	s.flush()
	for ticks := 0; s.err == nil && s.now.Sub(s.changedAt) < quiet; ticks++ {
		if ticks == maxTicks {
			s.unsettled = true
			break
		}
		// The coordinator follows moves by itself. Reports only refresh figures such as free space.
		idle := s.now.Sub(s.changedAt)
		if s.unreported > 0 && (s.unreported > (shards-manyShards)/4 || idle > time.Minute) {
			s.renew(s.reports())
		}
		s.tick(max(minTick, time.Duration(shards)*tickPerShard, idle/3))
		s.touched = append(s.touched, take(&s.stalled)...)
		s.flush()
	}
	return s.err
}

func (s *simulation) callStrategy(ask coordinator.AskStrategy) {
	reply, err := s.strategies.Call(ask)
	if err != nil {
		s.err = cmp.Or(s.err, s.ctx.Err(), badRequest(err.Error(), "check it with drover strategy check"))
		return
	}
	if reply.Failure != nil && s.failures[ask.Type] == "" {
		s.failures[ask.Type] = fmt.Sprintf("the strategy %s of %s fails: %s", ask.Spec.Source, ask.Type, reply.Failure)
	}
	s.step(reply)
}

// capture returns the simulated state, from which further simulations can start.
func (s *simulation) capture() (State, error) {
	s.tick(time.Minute) // the leader of a large cluster skips reports that come too soon
	s.renew(s.reports())
	leader, err := s.machine.Capture()()
	return State{Leader: leader}, err
}

// shards yields every shard that has ever had an owner.
func (s *simulation) shards(yield func(*shardType, *protocol.ShardRecord) bool) {
	var r protocol.ShardRecord
	for _, name := range s.state.Types() {
		t := s.types[name]
		count, _ := s.state.NumShards(name)
		for i := range count {
			r, _ = s.state.Shard(name, sharding.ShardID(i))
			if r.Epoch != 0 && !yield(t, &r) {
				return
			}
		}
	}
}

// take empties a queue, and returns what it held.
func take[T any](queue *[]T) []T {
	items := *queue
	*queue = nil
	return items
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}
