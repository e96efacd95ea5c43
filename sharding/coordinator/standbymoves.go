package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/internal/spread"
	"github.com/droverhq/drover/sharding/protocol"
)

// A standby moves when PlanStandbys names another store for its place. The owner keeps the old replica in the set until
// the new one is in sync. It gets its place back if the copy fails or any replica of the shard is absent.
//
// A strategy whose plans have the key "standbys" chooses these moves. Otherwise the leader does, in rounds between the
// passes, once the owners and all replicas are settled. Nothing of this is replicated: a new leader learns from its
// first pass who chooses.

// standbyMoves is the leader's part in that.
type standbyMoves struct {
	moves map[uint32]standbyMove       // that the next PlanStandbys makes
	named map[uint32][]sharding.Member // by the strategy, for shards that have no standbys yet
	rests map[uint32]sharding.Instant  // until when the standbys of a shard do not move

	heard      uint64 // the strategy that has answered a pass in this term
	byStrategy bool   // it places the standbys

	due       bool             // a round may begin
	sizes     []uint64         // of the shards in the last pass; nil if no node reports them
	deferred  int              // passes in a row that have moved owners
	uneven    bool             // the last round found moves, so the next goes on within the tolerance
	notBefore sharding.Instant // a round looks at every shard, so a large type has fewer
}

type standbyMove struct{ from, to sharding.Incarnation }

const (
	// maxDeferred is how many passes standbys wait for a strategy that never stops moving owners.
	maxDeferred = 30
	// maxJoiners is how many standbys an owner may be building when a strategy gives it another. Repairs and drains
	// share its queue.
	maxJoiners = 8
	// restAfterFailure is how long a failed copy keeps moves away from its shard and its target.
	restAfterFailure = 5 * time.Minute
)

// movesStandbys says that the cluster's version moves standbys that are healthy.
func (s *State) movesStandbys() bool { return s.version >= protocol.VersionOfStandbyMoves }

// strategyMayPlaceStandbys says that the strategy places the standbys, or is about to say whether it does.
func (m *Machine) strategyMayPlaceStandbys(r *run, t *typeState) bool {
	b := &r.copying.standbys
	if b.heard == t.strategy.seq {
		return b.byStrategy
	}
	return m.state.movesStandbys() && t.usable() && !m.state.paused
}

func (b *standbyMoves) name(shard uint32, a *asking, nodes []int) {
	delete(b.named, shard)
	for _, n := range nodes {
		b.named[shard] = append(b.named[shard], a.members[n])
	}
}

// standbysPlanned follows the answer to a pass. ok says that the strategy has decided.
func (m *Machine) standbysPlanned(r *run, t *typeState, a *asking, plan pluginapi.Plan, ok bool) {
	s, b := m.state, &r.copying.standbys
	if !t.keepsState() || !s.movesStandbys() {
		return
	}
	if byStrategy := ok && plan.Standbys != nil; b.heard != a.seq || ok && byStrategy != b.byStrategy {
		b.heard, b.byStrategy, b.all = a.seq, byStrategy, true
	}
	b.deferred++
	if !ok || len(plan.Moves) == 0 {
		b.deferred = 0
	}
	b.due, b.sizes = !b.byStrategy && (b.deferred == 0 || b.deferred > maxDeferred), a.input.Load.Bytes
	if !ok || s.paused {
		return
	}
	// Like moves of owners, those under way count against the limit.
	room, planned := int(a.input.MaxMoves)-len(a.input.Joining), 0
	joiners := map[uint32]int{} // by owner
	for _, j := range a.input.Joining {
		joiners[t.owner[j.Shard]]++
	}
	for _, mv := range plan.Standbys {
		i, move := mv.Shard, m.standbyMoveOf(a, mv)
		_, taken := b.moves[i]
		if !taken && planned < room && joiners[t.owner[i]] < maxJoiners && m.mayMoveStandby(r, t, i, move) {
			b.moves[i] = move
			b.changed.add(i)
			joiners[t.owner[i]]++
			planned++
		}
	}
	m.noteStandbys(t, planned, "the strategy has chosen them")
}

func (m *Machine) standbyMoveOf(a *asking, mv pluginapi.StandbyMove) standbyMove {
	s := m.state
	return standbyMove{s.storeAt(s.lookup[a.members[mv.From]]), s.storeAt(s.lookup[a.members[mv.To]])}
}

func (m *Machine) noteStandbys(t *typeState, n int, why string) {
	if n > 0 {
		m.note(Note{Kind: NoteStandbysPlanned, Type: t.name, Count: n,
			Text: fmt.Sprintf("%s of standbys of %s planned: %s", count(n, "move"), t.name, why)})
	}
}

// isSettled says that a shard is served, and that its set is its owner and its standbys.
func (t *typeState) isSettled(i uint32) bool {
	c := t.copies[i]
	return t.state[i] == protocol.Homed && t.target[i] == 0 &&
		(c == nil || c.Joiner().IsZero() && len(c.Former) == 0 && len(c.Set) == 1+len(c.Standbys()))
}

func (m *Machine) mayMoveStandby(r *run, t *typeState, i uint32, mv standbyMove) bool {
	s, c := m.state, t.copies[i]
	return t.isSettled(i) && c.IsStandby(mv.from) && !c.Has(mv.to) && !mv.to.IsZero() &&
		m.isCandidate(r, s.slots[s.bringer(mv.to, "")].member) && !m.avoids(r, t, i, mv.to)
}

// avoids says that a copy of the shard, or any copy to the store, has failed lately.
func (m *Machine) avoids(r *run, t *typeState, i uint32, to sharding.Incarnation) bool {
	b := &r.copying.standbys
	at, faulty := b.faulty[to]
	return m.at < b.rests[i] || faulty && m.at < at.Add(restAfterFailure) ||
		m.shuns(r, link{m.state.storeAt(t.owner[i]), to}, shunFor)
}

// chooseStandbys puts what has been chosen for a shard into its plan.
func (m *Machine) chooseStandbys(
	r *run, t *typeState, i uint32, c *protocol.Copies, plan *[protocol.MaxStandbys]sharding.Incarnation,
) {
	s, b := m.state, &r.copying.standbys
	if mv, is := b.moves[i]; is && m.mayMoveStandby(r, t, i, mv) {
		if k := slices.Index(plan[:], mv.from); k >= 0 {
			plan[k] = mv.to
		}
	}
	named := slices.DeleteFunc(b.named[i], func(who sharding.Member) bool {
		return !m.isCandidate(r, who) || !s.fit(t, who) || s.lookup[who] == t.owner[i]
	})
	delete(b.named, i)
	if plan[0].IsZero() && len(c.Set) == 1 && len(c.Former) == 0 {
		for k, who := range named[:min(len(named), len(plan))] {
			plan[k] = s.storeAt(s.lookup[who])
		}
	}
}

// balanceStandbys plans a round, if one is due.
func (m *Machine) balanceStandbys(r *run, t *typeState) {
	s, b := m.state, &r.copying.standbys
	if !b.due || m.at < b.notBefore || b.planning || r.phase != idle || r.moving > 0 || len(r.queue.moves) > 0 {
		return
	}
	if !m.fitsStep(len(t.owner), costOfRecord) {
		return
	}
	if b.due = false; s.paused || m.awaitsReturn(r) || s.standbysWanted(t) == 0 {
		return
	}
	b.notBefore = m.at.Add(50 * pace(int(t.numShards)))
	m.charge(len(t.owner), costOfRecord)
	nodes, stores := m.standbyNodes(r)
	shards, numbers, settled := m.standbyShards(t, stores, b.sizes)
	if !settled || len(shards) == 0 {
		return
	}
	moves := spread.New(nodes, shards).Moves(b.uneven, mix(s.index), func(mv spread.Move) bool {
		return !m.avoids(r, t, numbers[mv.Shard], stores[mv.To])
	})
	for _, mv := range moves {
		i := numbers[mv.Shard]
		b.moves[i] = standbyMove{stores[mv.From], stores[mv.To]}
		b.changed.add(i)
	}
	b.uneven = len(moves) > 0
	m.noteStandbys(t, len(moves), "they are uneven")
}

func (m *Machine) standbyNodes(r *run) (nodes []spread.Node, stores []sharding.Incarnation) {
	var members []sharding.Member
	index := map[sharding.Member]int{}
	for _, who := range r.candidates {
		if _, reg := m.state.registered(who); reg != nil {
			nodes = append(nodes, spread.Node{
				Weight: float64(cmp.Or(reg.info.Capacity, 100)), Zone: reg.info.Zone, Room: m.diskRoom(who),
			})
			index[who], members, stores = len(stores), append(members, who), append(stores, reg.info.Store)
		}
	}
	if g := m.ringOf(r); g != nil {
		for n, who := range members {
			for _, neighbor := range g.neighborsOf(who) {
				if k, is := index[neighbor]; is {
					nodes[n].Neighbors = append(nodes[n].Neighbors, k)
				}
			}
		}
	}
	return nodes, stores
}

// standbyShards lists the shards that have a standby and all replicas on candidates, and their numbers. settled is
// false while a replica is being copied or awaited, or a size is unknown: the balance would be temporary.
func (m *Machine) standbyShards(t *typeState, stores []sharding.Incarnation, sizes []uint64) (
	shards []spread.Shard, numbers []uint32, settled bool,
) {
	s := m.state
	byNumber := slices.Repeat([]int{spread.None}, len(s.stores)+1)
	for n, store := range stores {
		if number := s.numbers[store]; number != 0 {
			byNumber[number] = n
		}
	}
	bySlot := make([]int, len(s.slots))
	for n := range bySlot {
		bySlot[n] = byNumber[s.numbers[s.storeAt(uint32(n))]]
	}
	indexed := s.indexOf(t).shards
	shards, numbers = make([]spread.Shard, 0, len(t.copies)), make([]uint32, 0, len(t.copies))
	for i := range t.numShards {
		e := &indexed[i]
		if e.owner == 0 || e.standbys[0] == 0 && !e.hasFormer {
			continue
		}
		if !e.settled || sizes != nil && sizes[i] == pluginapi.UnknownBytes {
			return nil, nil, false
		}
		shard := spread.Shard{Owner: bySlot[e.owner]}
		known := shard.Owner != spread.None
		for k, number := range e.standbys {
			shard.Standbys[k], known = byNumber[number], known && (number == 0 || byNumber[number] != spread.None)
		}
		if sizes != nil {
			shard.Bytes = float64(sizes[i])
		}
		if known {
			shards, numbers = append(shards, shard), append(numbers, i)
		}
	}
	return shards, numbers, true
}
