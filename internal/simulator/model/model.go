// Package model predicts where a cluster places its shards. It runs the real coordinator and scheduler in virtual
// time, and simulates only the log and the nodes. Plans, rehearsals and the strategy simulator all use it.
//
// It starts no goroutine and reads no clock, so the same calls always give the same result. It must not import an API
// package, or anything that reaches a cluster.
package model

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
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

// Strategies calls the cluster's strategies. A failure of a strategy is part of its reply.
type Strategies interface {
	Call(coordinator.AskStrategy) (coordinator.StrategyAnswered, error)
	ResetMemos()
}

// TermsReader is implemented by Strategies that read a policy's terms on request, as a node does. Otherwise its Require
// binds the coordinator only from the first reply that has terms.
type TermsReader interface {
	ReadTerms(coordinator.AskTerms) (coordinator.TermsAnswered, error)
}

// InputError says that the caller has asked for something that no cluster would accept.
type InputError struct{ Detail, Hint string }

func (e *InputError) Error() string { return e.Detail }

// Model drives a coordinator in virtual time. Its log commits at once.
type Model struct {
	rounds

	ctx        context.Context
	from       *coordinator.Capture
	strategies Strategies
	terms      TermsReader // nil if strategies is none
	Machine    *coordinator.Machine
	State      *metadata.State
	Err        error // the first; it ends the simulation

	startIndex uint64 // of the log
	term       uint64
	now        sharding.Instant
	startWall  int64            // ms since 1970
	changedAt  sharding.Instant // of the last change to a shard
	renewAt    sharding.Instant
	unreported int // changes to shards since the nodes last reported

	proposals []*protocol.Entry
	commands  []coordinator.Command // for nodes and strategies
	touched   []metadata.TypeShard  // changes that their owners have not seen yet
	stalled   []metadata.TypeShard  // they have an absent replica or a slow copy, and are checked at each tick

	Nodes    []*Node
	Workers  []*Node // of all worker types
	ByMember map[sharding.Member]*Node
	byStore  map[sharding.Incarnation]*Node
	Types    map[sharding.TypeName]*Type
	regions  []protocol.RegionInfo // of the nodes that SetNode adds
	removed  int                   // nodes; a new one of the same name has another store

	Moves     int
	Copied    uint64
	Refusals  []coordinator.Answer
	Failures  map[sharding.TypeName]string // the first of each strategy
	Deferred  bool                         // the copy budget has deferred a move
	Unsettled bool                         // shards were still moving at the end
}

// newMachine returns a coordinator whose moves wait for no requests and no calls, since a model has none.
func newMachine(cfg coordinator.Config) *coordinator.Machine {
	cfg.Off.Rules.IdleMoves, cfg.Off.Workers.Calls = true, true
	return coordinator.New(cfg)
}

// Restore restores a coordinator. It does not lead before Elect.
func Restore(ctx context.Context, from *coordinator.Capture, strategies Strategies) (*Model, error) {
	machine := newMachine(from.Config)
	if err := machine.Restore(from.Snapshot); err != nil {
		return nil, err
	}
	state := machine.State()
	if state.Created() && state.Version() < protocol.OldestPeer { // an older release has saved it
		state.Apply(state.Index()+1, state.LastTerm(), &protocol.Entry{
			Kind: protocol.KindActivateVersion, Term: state.LastTerm(),
			ActivateVersion: &protocol.ActivateVersion{Version: protocol.OldestPeer, Whole: true},
		})
	}
	for _, t := range state.Types() {
		count, _ := state.NumShards(t)
		if loads := len(from.Loads[t]); loads != int(count) {
			return nil, fmt.Errorf("the state is inconsistent: %s has %d shards, but %d loads", t, count, loads)
		}
	}
	m := newModel(ctx, from, machine, strategies)
	m.readTermsFrom(strategies)
	m.restoreNodes()
	m.restoreWorkers()
	m.restoreLoads()
	return m, nil
}

func newModel(
	ctx context.Context, from *coordinator.Capture, machine *coordinator.Machine, strategies Strategies,
) *Model {
	state := machine.State()
	return &Model{
		ctx: ctx, from: from, strategies: strategies, Machine: machine, State: state, term: state.LastTerm() + 1,
		now: start, changedAt: start, startWall: state.Now(), ByMember: map[sharding.Member]*Node{},
		byStore: map[sharding.Incarnation]*Node{}, Types: map[sharding.TypeName]*Type{},
		Failures: map[sharding.TypeName]string{}, startIndex: state.Index(),
	}
}

// Elect makes the coordinator the leader, and tells it what the real one knew.
func (m *Model) Elect() {
	m.tick(0)
	m.step(coordinator.Elected{Term: m.term})
	m.step(coordinator.BarrierDone{Term: m.term})
	owned := map[sharding.Member][]protocol.TypeShards{}
	for t, r := range m.Shards {
		list := owned[r.Owner]
		if len(list) == 0 || list[len(list)-1].Type != t.Name {
			list = append(list, protocol.TypeShards{Type: t.Name})
			owned[r.Owner] = list
		}
		last := &list[len(list)-1]
		last.Shards = append(last.Shards, protocol.ShardEpoch{Shard: r.Shard, Epoch: r.Epoch})
		m.touched = append(m.touched, metadata.TypeShard{Type: t.Name, Shard: r.Shard})
	}
	for _, n := range m.Nodes {
		if !n.stopped {
			m.register(n, owned[n.Member])
		}
	}
	m.renew(m.reports())
}

func (m *Model) step(ev coordinator.Event) {
	for _, c := range m.Machine.Step(m.now, ev) {
		switch cmd := c.(type) {
		case coordinator.Propose:
			m.propose(cmd.Entry)
		case coordinator.Send:
			if _, isMap := cmd.Message.(*protocol.ShardMapUpdate); !isMap {
				m.commands = append(m.commands, c)
			}
		case coordinator.AskStrategy, coordinator.AskTerms:
			m.commands = append(m.commands, c)
		case coordinator.Answer:
			if cmd.Code != "" {
				m.Refusals = append(m.Refusals, cmd)
			}
		case coordinator.Note:
			m.Deferred = m.Deferred || cmd.Kind == coordinator.NoteCopiesDeferred
		}
	}
}

func (m *Model) propose(e *protocol.Entry) {
	switch {
	case e.Kind == protocol.KindSetHealth: // nobody probes, so each node keeps its conditions
	case m.inRounds && e.StrategyOutcome != nil && e.StrategyOutcome.Failure != "": // a failing strategy stays active
	case m.placing && e.Kind == protocol.KindBeginPass:
		m.delayed = append(m.delayed, e)
	default:
		m.proposals = append(m.proposals, e)
	}
}

func (m *Model) receive(from *Node, msg protocol.Message) {
	m.step(coordinator.Received{From: from.Member, Message: msg})
}

func (m *Model) tick(d time.Duration) {
	m.now = m.now.Add(d)
	m.step(coordinator.Ticked{Wall: m.wall()})
}

// wall returns the milliseconds since 1970. The ticks within a round do not count, so that all rounds are as long.
func (m *Model) wall() int64 {
	if m.inRounds {
		return m.startWall + int64(max(m.round-1, 0))*Round.Milliseconds()
	}
	return m.startWall + m.now.Sub(start).Milliseconds()
}

// Commit applies the proposed entries as one batch.
func (m *Model) Commit() {
	batch := take(&m.proposals)
	for k, e := range batch {
		m.commitEntry(e, k < len(batch)-1)
	}
}

// commitEntry applies an entry. If more follow, the scheduler does not run yet.
func (m *Model) commitEntry(e *protocol.Entry, more bool) {
	m.step(coordinator.Committed{Index: m.State.Index() + 1, Term: m.term, Entry: e, More: more})
	if e.UpdateWorkers != nil {
		m.followResizes(e.UpdateWorkers)
	}
	if touched := m.Machine.LastResult().Touched; len(touched) > 0 {
		m.touched, m.changedAt = append(m.touched, touched...), m.now
		m.unreported += len(touched)
		if m.inRounds {
			m.observe(e, touched)
		}
	}
}

// flush runs the log, the nodes and the strategies until all of them wait for the clock.
func (m *Model) flush() {
	for m.Err == nil {
		switch {
		case m.ctx.Err() != nil:
			m.Err = m.ctx.Err()
		case len(m.proposals) > 0:
			m.Commit()
		case len(m.commands) > 0:
			m.execute(take(&m.commands))
		case len(m.touched) > 0:
			m.stopOnWorkers(m.touched)
			m.replicate(take(&m.touched))
		case m.now >= m.renewAt:
			m.renew(nil)
		case m.Machine.HasBacklog():
			m.tick(backlogTick)
		default:
			return
		}
	}
}

// Settle runs until no shard has changed for longer than the scheduler waits for anything.
func (m *Model) Settle() error {
	cfg := &m.from.Config
	quiet := cmp.Or(cfg.ReplaceAfter, 2*time.Minute) + 3*cfg.RebalanceInterval + cfg.MoveCooldown + cfg.Settle +
		time.Minute + m.longestWorkerDelay()
	shards := m.numShards()
	m.strategies.ResetMemos()
	m.flush()
	m.awaitLostLeases()
	for ticks := 0; m.Err == nil && m.now.Sub(m.changedAt) < quiet; ticks++ {
		if ticks == maxTicks {
			m.Unsettled = true
			break
		}
		// The coordinator follows moves by itself. Reports only refresh figures such as free space.
		idle := m.now.Sub(m.changedAt)
		if m.unreported > 0 && (m.unreported > (shards-manyShards)/4 || idle > time.Minute) {
			m.renew(m.reports())
		}
		m.tick(max(minTick, time.Duration(shards)*tickPerShard, idle/3))
		m.touched = append(m.touched, take(&m.stalled)...)
		m.flush()
	}
	return m.Err
}

func (m *Model) numShards() (shards int) {
	for _, t := range m.Types { // unordered: a sum
		shards += len(t.shards)
	}
	return shards
}

// readTermsFrom must be called before Elect.
func (m *Model) readTermsFrom(s Strategies) {
	if reader, is := s.(TermsReader); is {
		m.terms = reader
		m.Machine.ReadTerms()
	}
}

func (m *Model) readTerms(ask coordinator.AskTerms) {
	reply, err := m.terms.ReadTerms(ask)
	if err != nil {
		m.failToLoad(err)
		return
	}
	m.step(reply)
}

func (m *Model) failToLoad(err error) {
	m.Err = cmp.Or[error](m.Err, m.ctx.Err(), &InputError{err.Error(), "check it with drover strategy check"})
}

func (m *Model) callStrategy(ask coordinator.AskStrategy) {
	reply, err := m.strategies.Call(ask)
	if err != nil {
		m.failToLoad(err)
		return
	}
	if reply.Failure != nil && m.Failures[ask.Type] == "" {
		m.Failures[ask.Type] = fmt.Sprintf("the strategy %s of %s fails: %s", ask.Spec.Source, ask.Type, reply.Failure)
	}
	if m.inRounds {
		m.noteStandbyMoves(&ask, reply.Plan.Standbys)
	}
	m.step(reply)
}

// Capture returns the simulated state, from which further models can start.
func (m *Model) Capture() (*coordinator.Capture, error) {
	m.tick(time.Minute) // the leader of a large cluster skips reports that come too soon
	m.renew(m.reports())
	return m.Machine.Capture()()
}

// Elapsed returns the time from the start to the last change of a shard.
func (m *Model) Elapsed() time.Duration { return m.changedAt.Sub(start) }

// Shards yields every shard that has ever had an owner.
func (m *Model) Shards(yield func(*Type, *protocol.ShardRecord) bool) {
	var r protocol.ShardRecord
	for _, name := range m.State.Types() {
		t := m.Types[name]
		count, _ := m.State.NumShards(name)
		for i := range count {
			r, _ = m.State.Shard(name, sharding.ShardID(i))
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
