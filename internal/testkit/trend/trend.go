// Package trend decides whether a series of measurements, such as the heap of a node under steady load, is flat.
//
// The first third of a series is warm-up. The rest is cut into three windows, and the floor of the last is compared
// with that of the first. A floor is the lower quartile, so neither spikes nor the saw teeth of garbage collection
// and compaction count as growth, as long as a tooth is shorter than a window.
package trend

import "slices"

// Verdict is the result of Judge.
type Verdict string

// The verdicts. The last two are failures.
const (
	Flat     Verdict = "flat"
	Filling  Verdict = "filling" // it grows, but has stayed below its limit
	Grows    Verdict = "GROWS"
	TooShort Verdict = "TOO FEW SAMPLES"
)

// OK reports whether the series has passed.
func (v Verdict) OK() bool { return v == Flat || v == Filling }

const (
	windows   = 3
	minWindow = 4 // samples
)

// Rule says how much a series may grow.
type Rule struct {
	// Slack is the growth that counts as noise.
	Slack float64
	// PerSample is growth that is intended.
	PerSample float64
	// Limit is the size at which the product caps the series, for one that takes longer to fill than a test runs.
	// 0: none.
	Limit float64
}

// Result describes a series after its warm-up.
type Result struct {
	Floors  [windows]float64
	Peak    float64
	Growth  float64 // from the first floor to the last
	Allowed float64
	Verdict Verdict
}

// Judge judges samples that were taken at roughly even intervals.
func Judge(samples []float64, rule Rule) Result {
	size := len(samples) * 2 / 3 / windows
	if size < minWindow {
		return Result{Verdict: TooShort}
	}
	samples = samples[len(samples)-windows*size:]
	r := Result{Peak: slices.Max(samples), Allowed: rule.Slack + rule.PerSample*float64((windows-1)*size)}
	for i := range r.Floors {
		r.Floors[i] = slices.Sorted(slices.Values(samples[i*size : (i+1)*size]))[size/4]
	}
	r.Growth = r.Floors[windows-1] - r.Floors[0]
	switch {
	case r.Growth <= r.Allowed:
		r.Verdict = Flat
	case r.Peak <= rule.Limit:
		r.Verdict = Filling
	default:
		r.Verdict = Grows
	}
	return r
}
