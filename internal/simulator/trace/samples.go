package trace

import (
	"maps"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// A monitoring system samples each entity at the same period, but at an offset of its own. The gaps between the times
// of the whole file are then much shorter than the time that a row stands for. So the period is taken from the rows of
// single entities, and each entity is played without its offset.

const (
	// The earliest timesPerSeries times of timedSeries entities give the period.
	timedSeries, timesPerSeries = 256, 32
	// maxSeries bounds the entities whose offset is known.
	maxSeries = 1 << 16
	// minGaps is how many gaps it takes to show a period, and regularShare how many of them must fit it.
	minGaps, regularShare = 8, 0.85
)

// series has the times of the rows of one entity or shard.
type series struct {
	first, last int64
	earliest    []int64 // distinct and ascending; nil beyond timedSeries
	repeats     bool    // two rows have had one of the earliest times
}

// allSeries has the series of the first entities or shards of a file, by seriesOf.
type allSeries map[uint64]*series

func seriesOf(r *row) uint64 {
	if r.entity == "" {
		return uint64(r.shard)
	}
	return xxhash.Sum64String(r.entity)
}

func (a allSeries) add(r *row) {
	id := seriesOf(r)
	s := a[id]
	if s == nil {
		if len(a) == maxSeries {
			return
		}
		s = &series{first: r.second, last: r.second}
		if len(a) < timedSeries {
			s.earliest = []int64{r.second}
		}
		a[id] = s
		return
	}
	s.first, s.last = min(s.first, r.second), max(s.last, r.second)
	if s.earliest != nil {
		_, found := slices.BinarySearch(s.earliest, r.second)
		s.earliest, s.repeats = keepEarliest(s.earliest, r.second, timesPerSeries), s.repeats || found
	}
}

// repeats reports whether some entity has several rows at one time, as in a busy log.
func (a allSeries) repeats() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(a)), func(s *series) bool { return s.repeats })
}

// keepEarliest adds a second to an ascending set of at most so many.
func keepEarliest(seconds []int64, second int64, most int) []int64 {
	if i, found := slices.BinarySearch(seconds, second); !found && i < most {
		return slices.Insert(seconds[:min(len(seconds), most-1)], i, second)
	}
	return seconds
}

// period returns the seconds between the samples of an entity, or 0 if its rows are irregular. Samples may be missing
// or a little late.
func (a allSeries) period() int64 {
	counts, total := map[int64]int{}, 0
	for _, s := range a { // unordered: only counts
		for i := 1; i < len(s.earliest); i++ {
			counts[s.earliest[i]-s.earliest[i-1]]++
			total++
		}
	}
	if total < minGaps {
		return 0
	}
	gaps := slices.Sorted(maps.Keys(counts))
	usual := slices.MaxFunc(gaps, func(a, b int64) int { return counts[a] - counts[b] })
	var sum, near int64
	for _, gap := range gaps {
		if nearest, ok := nearMultiple(gap, usual); ok && nearest == usual {
			sum, near = sum+gap*int64(counts[gap]), near+int64(counts[gap])
		}
	}
	period, regular := int64(math.Round(float64(sum)/float64(near))), 0
	for _, gap := range gaps {
		if nearest, ok := nearMultiple(gap, period); ok && nearest > 0 {
			regular += counts[gap]
		}
	}
	// Every gap is a multiple of one second, so that period also has to be the usual gap by far.
	if float64(regular) < regularShare*float64(total) || period == 1 && float64(near) < regularShare*float64(total) {
		return 0
	}
	return period
}

// nearMultiple returns the multiple of a period that is nearest to some seconds, and whether it is within a fifth.
func nearMultiple(seconds, period int64) (nearest int64, ok bool) {
	nearest = (seconds + period/2) / period * period
	return nearest, max(nearest-seconds, seconds-nearest) <= period/5
}

// align returns a time of a series, in seconds since the start of the trace, without the offset of the series. If that
// is nil, its offset is not known, and it returns the start of the period.
func (s *series) align(second, start, period int64) int64 {
	at := second - start
	if s == nil {
		return at - at%period
	}
	at -= (s.first - start) % period
	if nearest, ok := nearMultiple(at, period); ok {
		return nearest
	}
	return at
}

// lastAligned returns the latest time that align gives for a trace.
func (a allSeries) lastAligned(start, end, period int64) (last int64) {
	if len(a) == maxSeries {
		last = (*series)(nil).align(end, start, period)
	}
	for _, s := range a { // unordered: a maximum
		last = max(last, s.align(s.last, start, period))
	}
	return last
}
