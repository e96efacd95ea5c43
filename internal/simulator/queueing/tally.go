package queueing

import "math"

// A latency's bucket is the leading bits of its float64: 32 buckets for each power of two, from 2^-24 to 8 seconds.
const (
	bucketShift = 52 - 5
	firstBucket = (1023 - 24) << 5
	buckets     = (24 + 3) << 5
)

// Tally is what callers got over some time. The zero value is empty.
type Tally struct {
	Seconds          float64
	Answered, Failed float64 // messages
	latencies        [buckets]float64
}

func (t *Tally) record(latency float64, failed bool) {
	if failed {
		t.Failed++
	} else {
		t.Answered++
	}
	t.latencies[min(max(int(math.Float64bits(latency)>>bucketShift)-firstBucket, 0), buckets-1)]++
}

// Add adds another tally.
func (t *Tally) Add(other *Tally) { t.add(other, 1) }

func (t *Tally) add(other *Tally, factor float64) {
	t.Seconds += other.Seconds
	t.Answered += float64(factor * other.Answered)
	t.Failed += float64(factor * other.Failed)
	for i := range other.latencies {
		t.latencies[i] += float64(factor * other.latencies[i])
	}
}

// Quantile returns the seconds within which that part of the messages were answered or failed; 0 without messages.
func (t *Tally) Quantile(part float64) float64 {
	left := float64(part * (t.Answered + t.Failed))
	edge := func(bucket int) float64 { return math.Float64frombits(uint64(bucket+firstBucket) << bucketShift) }
	for i := range t.latencies {
		count := t.latencies[i]
		if count > 0 && left <= count {
			return min(edge(i)+(edge(i+1)-edge(i))*left/count, Timeout)
		}
		left -= count
	}
	return 0
}
