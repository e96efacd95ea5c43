package loadmeter

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/protocol"
)

// A handler's time includes any queue behind it, such as that of a service or of the CPU. So the uncontended time
// comes from the messages that began while no other entity of the type was active, and all that a message takes beyond
// it is queueing delay. Times and failures are medians over the seconds of a window, so a short stall does not show.

// saturationWindow is the number of reports that the figures cover.
const saturationWindow = 9

// MeanTime sums up sampled durations.
type MeanTime struct{ sum, count atomic.Int64 }

// Add adds a sample that stands for so many.
func (m *MeanTime) Add(d time.Duration, weight int64) {
	m.sum.Add(int64(d) * weight)
	m.count.Add(weight)
}

// Take returns the mean since the last call, or 0 without samples.
func (m *MeanTime) Take() time.Duration {
	sum, count := m.sum.Swap(0), m.count.Swap(0)
	if count == 0 {
		return 0
	}
	return time.Duration(sum / count)
}

// Period is what happened between two reports.
type Period struct {
	Length, Busy    time.Duration
	Work, Wait      time.Duration // of all handlers; of an average message in its mailbox
	Started, Failed uint64
}

// Saturation turns the last periods into a protocol.TypeLoad.
type Saturation struct {
	periods     []Period
	uncontended []time.Duration // from the last periods that had such messages, however long ago
}

func appendToWindow[T any](window []T, v T) []T {
	return append(slices.Delete(window, 0, max(len(window)+1-saturationWindow, 0)), v)
}

// Add adds a period, with the mean time of the handlers that began alone in it, or 0.
func (s *Saturation) Add(p Period, uncontended time.Duration) {
	s.periods = appendToWindow(s.periods, p)
	if uncontended > 0 {
		s.uncontended = appendToWindow(s.uncontended, uncontended)
	}
}

// Load returns the figures of the window.
func (s *Saturation) Load() protocol.TypeLoad {
	var all Period
	var latencies []time.Duration
	var failures []float64
	for _, p := range s.periods {
		all.Length, all.Busy, all.Started = all.Length+p.Length, all.Busy+p.Busy, all.Started+p.Started
		if p.Started > 0 {
			failures = append(failures, min(float64(p.Failed)/float64(p.Started), 1))
			latencies = append(latencies, p.Work/time.Duration(p.Started)+p.Wait)
		}
	}
	// A message takes at least its part of the busy time, which also corrects samples that are out of date.
	latency := median(latencies)
	service := max(min(cmp.Or(median(s.uncontended), latency), latency), all.Busy/time.Duration(max(all.Started, 1)))
	return protocol.TypeLoad{
		Busy:     round(1e6 * min(float64(all.Busy)/float64(all.Length), 1)),
		Handled:  round(1000 * float64(all.Started) / all.Length.Seconds()),
		Service:  round(float64(service) / 1e3),
		Delay:    round(float64(max(latency-service, 0)) / 1e3),
		Failures: round(1000 * failureRate(failures)),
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
