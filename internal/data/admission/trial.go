package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// trial finds out by experiment whether a service would complete more turns at a higher latency. Latency alone cannot
// tell: one slow command among fast ones delays a whole call, although the service has capacity to spare.
//
// While work keeps waiting, it measures the throughput in rounds. Now and then it doubles the target for a round. If
// the throughput rises, it keeps that target and doubles it again. Otherwise it returns to somewhat less than before.
type trial struct {
	target time.Duration // the least that the limit should aim for

	began         sharding.Instant // the round
	load, latency float64          // sums of its windows
	windows, idle int              // of the round; those in which no work has waited

	running bool
	gaining bool          // the last experiment has succeeded
	rate    float64       // before the experiment
	before  time.Duration // target, likewise
	pause   int           // rounds until the next experiment
}

const (
	minRound   = 400 * time.Millisecond
	roundCalls = 2 // a round lasts at least so many latencies
	minGain    = 1.2
	trialPause = 4 // rounds
)

// observe takes in a window that has ended, in which the limit had a target and measured a latency.
func (t *trial) observe(now sharding.Instant, w *window, target, latency time.Duration) {
	if t.began == 0 {
		t.began = w.began
	}
	if t.load, t.latency, t.windows = t.load+w.load, t.latency+w.latency, t.windows+1; !w.blocked {
		t.idle++
	}
	elapsed := now.Sub(t.began)
	if elapsed < max(minRound, roundCalls*latency) {
		return
	}
	// The rate follows from Little's law. Counting would be less exact, because large calls end together.
	rate, busy := t.load/max(t.latency, 1), 2*t.idle < t.windows
	t.began, t.load, t.latency, t.windows, t.idle = now, 0, 0, 0, 0
	switch t.gaining = t.running && rate > minGain*t.rate; {
	case !busy:
		if t.running, t.gaining, t.pause = false, false, 0; latency < t.target/4 {
			t.target -= t.target / 16
		}
	case t.running && !t.gaining:
		t.running, t.target, t.pause = false, t.before*3/4, trialPause
	case t.pause > 0:
		t.pause--
	default:
		t.running, t.rate, t.before = true, rate, min(t.target, target)
		t.target = 2 * max(target, latency)
	}
}
