package coordinator

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// drivePass opens a rebalance pass: at once where membership or strategy changed, or where the last one went as far as
// it was let; else at the interval, and not within the rest after a move. One pass at a time a type. Where
// moves_per_pass is a number, moves in flight and new ones together stay within it; else see window.
func (m *Machine) drivePass(r *run, t *typeState) {
	if m.state.paused || len(r.candidates) == 0 || !t.usable() || t.holdsPasses() {
		r.drop()
		return
	}
	if r.phase != idle || m.awaitsReturn(r) || m.overdue {
		return
	}
	cause, onward, stale := r.passDue, false, false
	if cause == "" && len(r.queue.moves) > 0 {
		m.driveQueue(r, t)
		stale = len(r.copying.moves) > 0 && m.at >= r.lastPass.Add(stalePlan)
		if r.phase != idle || !stale {
			return
		}
	}
	if m.room(r, t) == 0 {
		return
	}
	switch {
	case cause != "":
	case r.onward != "" && m.at >= r.lastMove.Add(m.cfg.MoveCooldown):
		cause, onward = r.onward, true
	case m.at < r.lastPass.Add(m.cfg.RebalanceInterval):
		return
	case m.at >= r.lastMove.Add(m.rest()):
		cause = protocol.CauseInterval
	case stale && m.at >= r.lastMove.Add(m.cfg.MoveCooldown): // copies that keep ending would leave no rest
		cause, onward = protocol.CauseInterval, true
	default:
		return
	}
	r.drop()
	r.passDue, r.lastPass = "", m.at
	if !t.anyHomed() {
		return
	}
	r.phase = beginning
	m.proposeFor(r, &protocol.Entry{
		Kind:      protocol.KindBeginPass,
		BeginPass: &protocol.BeginPass{Type: t.name, Seed: m.random(), Cause: cause},
	},
		func(res Result) {
			r.phase = idle
			if res.Code != "" || !m.active || !t.usable() || m.awaitsReturn(r) {
				r.passDue = cause
				return
			}
			in, members := m.input(r, t)
			in.Seed, in.Now = t.pass.seed, uint64(max(t.pass.now, 0))
			m.ask(r, t, &asking{
				op:      pluginapi.OpRebalance,
				seq:     t.strategy.seq,
				spec:    t.strategy.spec,
				input:   in,
				members: members,
				pass:    t.pass.index,
				cause:   cause,
				onward:  onward,
			})
		})
}

// rest is how long a strategy is not asked after a move, where nothing else happens: the load that the move causes must
// not start the next.
func (m *Machine) rest() time.Duration {
	if m.cfg.MoveCooldown > 0 {
		return m.cfg.MoveCooldown
	}
	return 2 * time.Second
}

func (t *typeState) anyHomed() bool {
	for _, st := range t.state {
		if st == protocol.Homed {
			return true
		}
	}
	return false
}

// planned puts a pass's moves into the log: those that still hold, in the
// strategy's order, as many as there is room for.
func (m *Machine) planned(r *run, t *typeState, a *asking, plan pluginapi.Plan, record [32]byte) {
	var moves []protocol.Move
	room := m.room(r, t)
	for _, mv := range plan.Moves {
		if uint32(len(moves)+len(r.copying.aimless)) == room {
			break
		}
		i := mv.Shard
		p := protocol.Move{
			Shard:  sharding.ShardID(i),
			From:   m.state.slots[t.owner[i]].member,
			Epoch:  t.epoch[i],
			Target: a.memberAt(mv.Target),
			Reason: clip(mv.Reason),
		}
		switch {
		case m.isResting(r, i), m.postpones(r, t, p):
		case m.state.movable(t, i, p):
			moves = append(moves, p)
		case p.Target.IsZero() && t.storeOf(i) != 0 && m.state.hasCopies():
			r.copying.aimless = append(r.copying.aimless, i)
		}
	}
	slices.Sort(r.copying.aimless)
	if len(moves) > 0 {
		m.note(Note{Kind: NotePassPlanned, Type: t.name, Count: len(moves),
			Text: fmt.Sprintf("%s of shards of %s planned: %s", count(len(moves), "move"), t.name, because(a.cause))})
	}
	decision := a.decision(protocol.CauseRebalance, record, verdictOK, plan.Reason)
	if isPaced(&a.spec) {
		r.enqueue(a, decision, m.state.copiesLast(t, moves), uint64(len(plan.Moves)) >= a.input.MaxMoves)
		return
	}
	m.plan(r, t, decision, moves)
}

// plan proposes moves.
func (m *Machine) plan(r *run, t *typeState, d protocol.Decision, moves []protocol.Move) {
	if d.Cause == protocol.CauseRebalance {
		moves = m.chargeCopies(r, t, moves)
	}
	if len(moves) == 0 {
		return
	}
	r.phase = deciding
	expect := func(sign int) {
		for _, mv := range moves {
			if !mv.Target.IsZero() {
				m.expect(mv.Target, sign)
				m.expect(mv.From, -sign)
			}
		}
	}
	expect(1)
	m.proposeFor(r, &protocol.Entry{
		Kind:      protocol.KindPlanMoves,
		PlanMoves: &protocol.PlanMoves{Type: t.name, Decision: d, Moves: moves},
	}, func(res Result) {
		expect(-1)
		r.phase, r.lastMove = idle, m.at
		if d.Cause == protocol.CauseRebalance {
			m.begun(r, t, res)
		}
		if res.Code != "" {
			r.drop()
			r.look, r.lookAgain = false, m.at.Add(m.cfg.RebalanceInterval)
		}
	})
}

// driveOrders moves what must move whatever a strategy thinks: shards that are
// not where they are pinned, and those of draining members.
func (m *Machine) driveOrders(r *run, t *typeState) {
	if r.lookAgain != 0 && m.at >= r.lookAgain {
		r.look, r.lookAgain = true, 0
	}
	if r.phase != idle || !r.look {
		return
	}
	s := m.state
	draining := s.draining(t)
	room, leave := m.room(r, t), m.leaveRoom(r, t)
	if room == 0 && draining == nil || leave == 0 && draining != nil || !m.mayPlace() {
		return // the end of a move looks again, and so does the answer to the question for homes that is open
	}
	r.look = false
	var moves []protocol.Move
	for _, i := range sortedKeys(t.pins) {
		n := s.newest(t.pins[i])
		owner := s.slots[t.owner[i]].member
		if n == 0 || owner.Node == t.pins[i] || !m.isCandidate(r, s.slots[n].member) || uint32(len(moves)) == room {
			continue
		}
		p := protocol.Move{
			Shard:  sharding.ShardID(i),
			From:   owner,
			Epoch:  t.epoch[i],
			Target: s.slots[n].member,
			Reason: "pinned",
		}
		if m.isResting(r, i) || t.inSplit(i) {
			r.lookAgain = m.at.Add(m.cfg.RebalanceInterval)
		} else if s.movable(t, i, p) {
			moves = append(moves, p)
		}
	}
	if len(moves) > 0 {
		r.look = true
		m.plan(r, t, protocol.Decision{Cause: protocol.CauseOperator, Reason: "pinned"}, moves)
		return
	}
	if draining == nil {
		return
	}
	var shards []uint32
	for i, o := range t.owner {
		i := uint32(i)
		if uint32(len(shards)+len(moves)) == leave {
			break
		}
		switch {
		case !draining[o] || t.state[i] != protocol.Homed || t.busy(i):
		case m.drainAt(r, t, i) != 0:
			r.lookAgain = m.drainAt(r, t, i)
		case t.storeOf(i) != 0 && s.parts(o):
			moves = append(moves, m.parting(r, t, i))
		case m.isResting(r, i):
			r.lookAgain = m.at.Add(m.cfg.RebalanceInterval)
		default:
			shards = append(shards, i)
		}
	}
	switch {
	case len(moves) > 0:
		r.look = true
		m.plan(r, t, protocol.Decision{Cause: protocol.CauseDrain, Seq: t.strategy.seq}, moves)
	case len(shards) == 0:
	case len(r.candidates) == 0:
		r.lookAgain = m.at.Add(m.cfg.RebalanceInterval)
	default:
		m.askAllocate(r, t, shards, protocol.CauseDrain)
	}
}

// draining says which slots' members drain a type; nil: none does.
func (s *State) draining(t *typeState) (which []bool) {
	for n := range s.slots {
		if reg := s.slots[n].reg; reg != nil && reg.drains(t.name) {
			if which == nil {
				which = make([]bool, len(s.slots))
			}
			which[n] = true
		}
	}
	return which
}

// leavingTogether is how many shards leave draining members at once, and moves_per_pass where that is more: a node
// that ends has little time.
const leavingTogether = HomesPerQuestion

// leaveRoom is how many more may leave now: none until half of those before have gone. Each question costs a look at
// all shards, and must be worth it.
func (m *Machine) leaveRoom(r *run, t *typeState) uint32 {
	most := max(t.strategy.spec.MovesPass, leavingTogether)
	if r.moving > most/2 {
		return 0
	}
	return min(most-r.moving, HomesPerQuestion)
}

func (m *Machine) isCandidate(r *run, who sharding.Member) bool {
	i := sort.Search(len(r.candidates), func(i int) bool { return !r.candidates[i].Less(who) })
	return i < len(r.candidates) && r.candidates[i] == who
}
