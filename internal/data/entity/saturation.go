package entity

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A type is busy while one of its entities runs or waits for a worker. The pool measures that time exactly, and reads
// the clock only when it begins or ends.
//
// A handler's time includes any queue behind it, such as that of a service or of the CPU. So the service time comes
// from the messages that began while no other entity of the type was active, and all that a message takes beyond it is
// queueing delay. Times and failures are medians over the seconds of a window, so that a short stall does not show.

// saturationWindow is the number of reports that the figures cover.
const saturationWindow = 9

// activity has the counters of a runtime's saturation.
type activity struct {
	cells   atomic.Int32 // queued in the pool or running; written under the pool's lock, which guards since and busy
	running int          // of those; the same lock guards it
	since   sharding.Instant
	busy    time.Duration

	solo, waits meanTime // of handlers that began alone, and in mailboxes
	failures    atomic.Uint64
}

// meanTime sums up sampled durations.
type meanTime struct{ sum, count atomic.Int64 }

func (m *meanTime) add(d time.Duration, weight int64) {
	m.sum.Add(int64(d) * weight)
	m.count.Add(weight)
}

// take returns the mean since the last call, or 0 without samples.
func (m *meanTime) take() time.Duration {
	sum, count := m.sum.Swap(0), m.count.Swap(0)
	if count == 0 {
		return 0
	}
	return time.Duration(sum / count)
}

// activated counts a cell that enters the pool's queue; the pool's lock is held.
func (r *Runtime) activated() {
	if r.activity.cells.Add(1) == 1 {
		r.activity.since = r.cfg.Now()
	}
}

// deactivated counts a cell that a worker has left; the pool's lock is held.
func (r *Runtime) deactivated() {
	if a := &r.activity; a.cells.Add(-1) == 0 {
		a.busy += r.cfg.Now().Sub(a.since)
	}
}

// takeBusy returns the time for which the type was busy since the last call.
func (r *Runtime) takeBusy() (busy time.Duration) {
	r.cfg.Pool.mu.Lock()
	defer r.cfg.Pool.mu.Unlock()
	a := &r.activity
	if busy, a.busy = a.busy, 0; a.cells.Load() > 0 {
		now := r.cfg.Now()
		busy, a.since = busy+now.Sub(a.since), now
	}
	return busy
}

// period is what happened between two reports.
type period struct {
	length, busy  time.Duration
	work, wait    time.Duration // of all handlers; of an average message in its mailbox
	begun, failed uint64
}

// saturation turns the last periods into a protocol.TypeLoad.
type saturation struct {
	periods []period
	solo    []time.Duration // from the last periods that had such messages, however long ago
}

func appendToWindow[T any](window []T, v T) []T {
	return append(slices.Delete(window, 0, max(len(window)+1-saturationWindow, 0)), v)
}

func (s *saturation) add(p period, solo time.Duration) {
	s.periods = appendToWindow(s.periods, p)
	if solo > 0 {
		s.solo = appendToWindow(s.solo, solo)
	}
}

func (s *saturation) load() protocol.TypeLoad {
	var all period
	var latencies []time.Duration
	var failures []float64
	for _, p := range s.periods {
		all.length, all.busy, all.begun = all.length+p.length, all.busy+p.busy, all.begun+p.begun
		if p.begun > 0 {
			failures = append(failures, min(float64(p.failed)/float64(p.begun), 1))
			latencies = append(latencies, p.work/time.Duration(p.begun)+p.wait)
		}
	}
	// A message takes at least its part of the busy time, which also corrects samples that are out of date.
	latency := median(latencies)
	service := max(min(cmp.Or(median(s.solo), latency), latency), all.busy/time.Duration(max(all.begun, 1)))
	return protocol.TypeLoad{
		Busy:     figure(1e6 * min(float64(all.busy)/float64(all.length), 1)),
		Handled:  figure(1000 * float64(all.begun) / all.length.Seconds()),
		Service:  figure(float64(service) / 1e3),
		Delay:    figure(float64(max(latency-service, 0)) / 1e3),
		Failures: figure(1000 * failureRate(failures)),
	}
}

// failureRate returns the median of the periods' rates, or the rate of the last two if that is higher. A node that
// fails quickly looks fast, so strategies must learn of the failures first.
func failureRate(rates []float64) float64 {
	return max(median(rates), median(rates[max(len(rates)-2, 0):]))
}

// median returns the lower median, or 0 if there are no values.
func median[T time.Duration | float64](values []T) T {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[(len(values)-1)/2]
}

// reportSaturation ends a period, and leaves the result with the pool; the meter's lock is held.
func (r *Runtime) reportSaturation(p period) {
	a, s, pool := &r.activity, &r.meter.saturation, r.cfg.Pool
	p.busy, p.wait, p.failed = r.takeBusy(), a.waits.take(), a.failures.Swap(0)
	p.wait = max(p.wait, pool.wait(r, admission.Caller)) // what the asks that are refused would have waited
	s.add(p, a.solo.take())
	load := s.load()
	load.Type = r.cfg.Type
	if r.cfg.Version != nil && r.cfg.Version() < protocol.VersionOfSaturation {
		return
	}
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.loads = slices.DeleteFunc(pool.loads, func(l protocol.TypeLoad) bool { return l.Type == load.Type })
	pool.loads = append(pool.loads, load)
}

// TakeSaturation returns the saturation of each type that has made a Report since the last call.
func (p *Pool) TakeSaturation() (loads []protocol.TypeLoad) {
	p.mu.Lock()
	defer p.mu.Unlock()
	loads, p.loads = p.loads, nil
	return loads
}
