package coordinator

import (
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A type whose moves_per_pass is 0 is rebalanced at the pace of its own moves:
//
//	plan of the strategy ──▶ queue ──▶ window ──▶ handoffs ──▶ started at the new owner
//	                                     ▲                          │
//	                                     └──── how long it took ────┘
//
// The window says how many may be under way at once. It begins with a few in each pass, and doubles as long as moves
// are quick. It shrinks as soon as they take long, whatever the reason: much to stop, much to copy, or busy machines.
// All of this belongs to one term: the next leader asks the strategy anew and begins with a few as well.
//
// A strategy that has taken all that it was offered is asked for more as soon as the queue is empty. One that has not
// is asked again at the interval. Shards that go to and fro are no such work: see enqueue.
//
// Copies of large shards can fill the window for hours, while a node becomes overloaded. So a plan that waits for
// copies is replaced after stalePlan, and moves that copy nothing go first and do not wait for them.

const (
	// fewMoves are under way at least, and at first.
	fewMoves = 3
	// quickMove is how long a move may take for others to be added. Messages to the shard wait as long.
	quickMove = 250 * time.Millisecond
	// slowMove is how long it has to take for there to be fewer.
	slowMove = 2 * quickMove
	// heldMoves is how many moves a pass may make with a shard among them that the strategy has moved already.
	heldMoves = 100
	// stalePlan is how long a plan may wait for copies before the strategy is asked again.
	stalePlan = 10 * time.Second
)

// isPaced says that no number limits the moves of a strategy.
func isPaced(spec *protocol.StrategySpec) bool { return spec.MovesPass == 0 }

// window bounds the moves of a strategy that are under way.
type window struct {
	size   int
	since  map[uint32]sharding.Instant // the moves under way, by shard: when each began
	last   sharding.Instant            // one began
	shrunk sharding.Instant            // moves that began before this tell what is known already
}

// restart forgets what earlier passes have taught: shards and machines may have changed since.
func (w *window) restart() { w.size, w.shrunk = fewMoves, 0 }

// room is how many of the wanted moves may begin. It is none until a quarter of the window is free, so that an entry of
// the log holds several, or until some have waited for a moment: the others under way may be stuck (I17).
// ignored is how many of the moves under way do not count.
func (w *window) room(wanted, ignored int, at sharding.Instant) int {
	free := min(w.size-len(w.since)+ignored, wanted)
	if free <= 0 || free < min(w.size/4, wanted) && at < w.last.Add(quickMove/4) {
		return 0
	}
	return free
}

func (w *window) begin(shard uint32, at sharding.Instant) {
	if w.since == nil {
		w.since = map[uint32]sharding.Instant{}
	}
	w.since[shard], w.last = at, at
}

// end learns from a move that is over, however it ended. It does nothing for a shard that the strategy has not moved.
func (w *window) end(shard uint32, at sharding.Instant) {
	began, ok := w.since[shard]
	if !ok {
		return
	}
	underWay := len(w.since)
	delete(w.since, shard)
	took := at.Sub(began)
	switch {
	case took <= quickMove && underWay > w.size/2: // with fewer it says nothing about more
		w.size = min(w.size+1, leavingTogether)
	case took > slowMove && began >= w.shrunk:
		w.size = max(int(int64(w.size)*int64(quickMove)/int64(took)), fewMoves)
		w.shrunk = at
	}
}

// queue holds what a strategy has planned and what has not begun.
type queue struct {
	decision protocol.Decision
	moves    []protocol.Move
}

// enqueue takes a plan. full says that the strategy may have more: it has taken all that it was offered.
func (r *run) enqueue(a *asking, d protocol.Decision, moves []protocol.Move, full bool) {
	held := false
	for i := range moves {
		held = held || r.moved.has(uint32(moves[i].Shard))
	}
	r.onward = ""
	switch {
	case held:
		moves = moves[:min(len(moves), heldMoves)]
	case full && len(moves) > 0:
		r.onward = a.cause
	}
	if !a.onward {
		r.window.restart()
	}
	r.queue = queue{decision: d, moves: moves}
}

// copiesLast puts the moves that copy state behind the others, and keeps the order within each kind.
func (s *State) copiesLast(t *typeState, moves []protocol.Move) []protocol.Move {
	var free, copying []protocol.Move
	for _, mv := range moves {
		if s.needsCopy(t, uint32(mv.Shard), mv.Target) {
			copying = append(copying, mv)
		} else {
			free = append(free, mv)
		}
	}
	return append(free, copying...)
}

// drop forgets the rest of a plan.
func (r *run) drop() { r.queue, r.onward = queue{}, "" }

// driveQueue begins as many planned moves as the window has room for.
func (m *Machine) driveQueue(r *run, t *typeState) {
	nextCopies := func() bool { return m.state.needsCopy(t, uint32(r.queue.moves[0].Shard), r.queue.moves[0].Target) }
	overtaken := 0
	if len(r.copying.moves) > 0 && !nextCopies() {
		for i := range r.window.since { // unordered: only counts
			if _, is := r.copying.moves[i]; is {
				overtaken++
			}
		}
	}
	room := r.window.room(len(r.queue.moves), overtaken, m.at)
	if room == 0 || r.moving >= uint32(r.window.size+overtaken+heldMoves) { // a node that drains comes first
		return
	}
	var moves []protocol.Move
	for len(moves) < room && len(r.queue.moves) > 0 && (overtaken == 0 || !nextCopies()) {
		mv := r.queue.moves[0]
		r.queue.moves = r.queue.moves[1:]
		if !m.postpones(r, t, mv) && m.state.movable(t, uint32(mv.Shard), mv) {
			moves = append(moves, mv)
		}
	}
	m.plan(r, t, r.queue.decision, moves)
}

// begun notes which moves of a strategy the log has taken.
func (m *Machine) begun(r *run, t *typeState, res Result) {
	if r.moved == nil {
		r.moved = make(shardSet, (t.numShards+63)/64)
	}
	for _, ts := range res.Touched {
		r.moved.set(uint32(ts.Shard))
		r.window.begin(uint32(ts.Shard), m.at)
	}
}
