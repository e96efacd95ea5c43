package model

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A model can be played in rounds, in which the caller changes the nodes and the load. Each round takes four calls:
//
//  1. BeginRound has the nodes report, and advances the clock to just before the next rebalance.
//  2. The methods in events.go change the cluster. The scheduler sees all changes of a round together.
//  3. Place does all that precedes a rebalance: failovers, allocations, drains and the moves that are due.
//  4. Rebalance calls the strategies, if the scheduler wants to, and starts their moves.
//
// A rebalance begins with a log entry, so Place delays it by not committing that entry.

const (
	// Round is the duration of a round: the default sharding.rebalance_interval.
	Round = 2 * time.Second
	// eventLead is how long before the tick of a round its events happen. New nodes are candidates by then.
	eventLead = time.Millisecond
	// replaceAfter is the default of migration.replace_after, the longest time that the scheduler waits for anything.
	replaceAfter = 2 * time.Minute
	// pacedShards is the size from which the coordinator spreads its work over several ticks.
	pacedShards = 1000
)

// Move is the start of a change to a shard's replicas.
type Move struct {
	Type     sharding.TypeName
	Shard    uint32
	From, To sharding.NodeID // From is empty for an allocation, and for a standby that the host has placed
	Standby  bool
	Copies   bool // To needs a copy of the state
	Chosen   bool // the strategy has chosen To
	Optional bool // and has asked for the move in a rebalance
	Reason   string
}

// rounds is the part of a Model that only play in rounds uses.
type rounds struct {
	// OnMove, if it is set, is called for each move but a failover.
	OnMove func(Move)
	// MoveRounds is how many rounds a move or a copy takes.
	MoveRounds int

	inRounds   bool
	round      int // from 1
	eventRound int // of the last event
	busyRound  int // the last in which a shard has changed, or will

	placing      bool                              // rebalances are delayed
	delayed      []*protocol.Entry                 // their first entries
	afterEvents  []func()                          // messages, each of which would run the scheduler
	standbyMoves map[standbyTarget]sharding.NodeID // that strategies have asked for in this round, and from where
}

type standbyTarget struct {
	metadata.TypeShard
	node sharding.NodeID
}

// roundConfig returns the settings under which one rebalance falls into each round.
func roundConfig(self sharding.Member, copyBudget int) coordinator.Config {
	return coordinator.Config{
		Self: self, RebalanceInterval: Round, Settle: eventLead, ReplaceAfter: replaceAfter, CopyBudget: copyBudget,
		HandOffTimeout: 24 * time.Hour,
	}
}

// RestoreForRounds returns a model of a real cluster in which a type has some strategy, or for nil its own. It has
// default intervals, no copy budget and no pause, because those would only delay the strategy.
func RestoreForRounds(
	ctx context.Context, from coordinator.Capture, s Strategies, t sharding.TypeName, strategy *protocol.StrategySpec,
) (*Model, error) {
	from.Config = roundConfig(from.Config.Self, 0)
	m, err := Restore(ctx, &from, passive{})
	if err != nil {
		return nil, err
	}
	m.inRounds, m.startIndex = true, 0
	active, _ := m.State.Strategy(t)
	set := &protocol.SetStrategy{Type: t, Spec: *cmp.Or(strategy, &active.Spec), Expect: active.Seq}
	m.apply(protocol.Entry{Kind: protocol.KindSetStrategy, SetStrategy: set})
	m.apply(protocol.Entry{Kind: protocol.KindSetPaused, SetPaused: &protocol.SetPaused{}})
	settings := protocol.Settings{LeaseTTL: leaseTTL}
	m.apply(protocol.Entry{Kind: protocol.KindConfigure, Configure: &protocol.Configure{Settings: settings}})
	for _, n := range m.Nodes {
		if !n.IsUp() {
			m.Stop(n)
		}
	}
	m.readTermsFrom(s)
	m.Elect()
	m.flush()
	m.strategies = s
	return m, m.Err
}

// BeginRound starts the next round.
func (m *Model) BeginRound() {
	m.placing = true
	m.Report()
	m.round++
	m.now = m.now.Add(Round - eventLead)
}

// Report has the nodes report the present load. Call it before Rebalance if the load depends on the placement.
func (m *Model) Report() {
	m.renew(m.reports())
	m.flush()
}

// Place runs the round up to its rebalances.
func (m *Model) Place() {
	m.now = m.now.Add(eventLead)
	messages := take(&m.afterEvents)
	for _, send := range messages {
		send()
	}
	if len(messages) > 0 { // new nodes have not reported yet
		m.renew(m.reports())
	}
	m.touched = append(m.touched, take(&m.stalled)...)
	m.tick(0)
	m.runRound()
}

// Rebalance runs the rest of the round. Each type sees the moves of those before it.
func (m *Model) Rebalance() {
	m.placing = false
	slices.SortFunc(m.delayed, func(a, b *protocol.Entry) int {
		return cmp.Compare(a.BeginPass.Type, b.BeginPass.Type)
	})
	for _, e := range take(&m.delayed) {
		m.proposals = append(m.proposals, e)
		m.runRound()
	}
	clear(m.standbyMoves)
}

// runRound flushes, and gives a large cluster further ticks while its shards change, for up to half a round.
func (m *Model) runRound() {
	m.flush()
	shards, deadline := m.numShards(), m.now.Add(Round/2)
	for m.Err == nil && shards >= pacedShards && m.now.Sub(m.changedAt) <= backlogTick && m.now < deadline {
		m.tick(max(backlogTick, scheduler.ScanInterval(shards)))
		m.flush()
	}
}

// IdleRounds returns for how many rounds nothing has happened. It is 0 while a move is in progress.
func (m *Model) IdleRounds() int { return max(m.round-max(m.busyRound, m.eventRound), 0) }

// Waits reports whether the scheduler may still act on the last event, once one of its timeouts has passed.
func (m *Model) Waits() bool {
	if time.Duration(m.round-m.eventRound)*Round > replaceAfter+idleDetection {
		return false
	}
	for _, t := range m.State.Types() {
		if len(m.State.Rules(t).Prefer) > 0 {
			return true
		}
	}
	for _, r := range m.Shards {
		if c := r.Copies; c != nil && (len(c.Former) > 0 || !c.Preferred.IsZero()) {
			return true
		}
	}
	return false
}

// observe follows an entry that has changed some shards.
func (m *Model) observe(e *protocol.Entry, touched []metadata.TypeShard) {
	m.busyRound = max(m.busyRound, m.round)
	if e.PlanMoves == nil && e.AssignHomes == nil {
		return
	}
	for _, ts := range touched {
		x, _ := m.State.Explain(ts.Type, ts.Shard)
		r, sh := &x.Record, m.Types[ts.Type].Shard(ts.Shard)
		mv := Move{Type: ts.Type, Shard: uint32(ts.Shard), To: r.Owner.Node, Reason: x.Reason}
		mv.Chosen = x.Decision.Verdict == scheduler.VerdictOK
		if e.PlanMoves == nil {
			sh.isNew, sh.Age = true, 0
		} else {
			mv.From, mv.To, mv.Optional = r.Owner.Node, r.Target.Node, x.Decision.Cause == protocol.CauseRebalance
			mv.Copies, sh.movedIn = r.State == protocol.Homed, m.dueRound()
		}
		if m.OnMove != nil {
			m.OnMove(mv)
		}
	}
}

// observeCopy follows the start of a copy.
func (m *Model) observeCopy(ts metadata.TypeShard, c *protocol.Copies, to *Node) {
	sh := m.Types[ts.Type].Shard(ts.Shard)
	if c.Joiner() == c.Target {
		sh.copiedIn = sh.movedIn
		return
	}
	sh.copiedIn = m.dueRound()
	from, chosen := m.standbyMoves[standbyTarget{ts, to.Member.Node}]
	if m.OnMove != nil {
		// A new shard is empty, and a former replica only catches up.
		m.OnMove(Move{
			Type: ts.Type, Shard: uint32(ts.Shard), From: from, To: to.Member.Node, Standby: true,
			Chosen: chosen, Optional: chosen, Copies: chosen || !sh.isNew && !slices.Contains(c.Former, c.Joiner()),
		})
	}
}

// dueRound returns the round in which a move that starts now is complete.
func (m *Model) dueRound() int {
	m.busyRound = m.round + m.MoveRounds
	return m.busyRound
}

func (m *Model) noteStandbyMoves(ask *coordinator.AskStrategy, moves []pluginapi.StandbyMove) {
	if m.standbyMoves == nil {
		m.standbyMoves = map[standbyTarget]sharding.NodeID{}
	}
	name := func(node int) sharding.NodeID { return sharding.NodeID(ask.Input.Nodes[node].Name) }
	for _, mv := range moves {
		shard := metadata.TypeShard{Type: ask.Type, Shard: sharding.ShardID(mv.Shard)}
		m.standbyMoves[standbyTarget{shard, name(mv.To)}] = name(mv.From)
	}
}
