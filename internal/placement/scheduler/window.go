package scheduler

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	// MinWindow is the smallest window, and the first of each plan.
	MinWindow = 3
	// quickMove is how long a move may take for the window to grow. Messages to the shard wait as long.
	quickMove = 250 * time.Millisecond
	// slowMove is how long it has to take for the window to shrink.
	slowMove = 2 * quickMove
)

// window bounds the paced moves in progress. It doubles while they are quick, and shrinks as soon as they take long,
// whatever the reason: much to stop, much to copy, or busy machines. The time for which an owner has only waited does
// not count, because any number of shards can wait at once.
type window struct {
	size   int
	began  map[uint32]paced // the moves in progress, by shard
	last   sharding.Instant // one began
	shrunk sharding.Instant // a move that began before this tells nothing new
}

// paced is a move in the window.
type paced struct {
	at     sharding.Instant
	waited time.Duration
	filled bool // over half of the window was in use while its owner waited
}

// discount notes for how long the owner of a move has only waited.
func (w *window) discount(shard uint32, waited time.Duration) {
	if move, is := w.began[shard]; is && waited > 0 {
		move.waited, move.filled = waited, len(w.began) > w.size/2
		w.began[shard] = move
	}
}

// restart forgets what earlier plans have shown, because shards and machines may have changed since.
func (w *window) restart() { w.size, w.shrunk = MinWindow, 0 }

// capacity returns how many of the wanted moves may begin. It is 0 until a quarter of the window is free, so that a log
// entry holds several, or until they have waited for a moment, since the others may be stuck (I17). ignored is how many
// of the moves in progress do not count.
func (w *window) capacity(wanted, ignored int, now sharding.Instant) int {
	free := min(w.size-len(w.began)+ignored, wanted)
	if free <= 0 || free < min(w.size/4, wanted) && now < w.last.Add(quickMove/4) {
		return 0
	}
	return free
}

func (w *window) begin(shard uint32, now sharding.Instant) {
	if w.began == nil {
		w.began = map[uint32]paced{}
	}
	w.began[shard], w.last = paced{at: now}, now
}

// end learns from a move, however it ended. It ignores a shard that is not in the window.
func (w *window) end(shard uint32, now sharding.Instant) {
	move, is := w.began[shard]
	if !is {
		return
	}
	inProgress, took := len(w.began), now.Sub(move.at)-move.waited
	delete(w.began, shard)
	switch {
	case took <= quickMove && (inProgress > w.size/2 || move.filled): // with fewer, it says nothing about more
		w.size = min(w.size+1, LeavingTogether)
	case took > slowMove && move.at >= w.shrunk:
		w.size, w.shrunk = max(int(int64(w.size)*int64(quickMove)/int64(took)), MinWindow), now
	}
}
