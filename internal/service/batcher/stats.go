package batcher

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// The indexes of Stats.Calls.
const (
	CallAnswered = iota
	CallInvalid
	CallFault
	CallTimeout
	CallError
)

// The indexes of Stats.Turns. Stats.Effects has the first three.
const (
	TurnReply = iota
	TurnRefused
	TurnFailed
	TurnBad
	TurnUnavailable
)

// The labels of the arrays of Stats, and the upper bounds of its histograms. Nodes add up each other's
// Stats by index, so the order and the bounds must not change between releases.
var (
	CallLabels   = [...]string{"answered", "invalid", "fault", "timeout", "error"}
	TurnLabels   = [...]string{"reply", "refused", "failed", "bad", "unavailable"}
	EffectLabels = [...]string{"value", "refused", "error"}
	TurnBuckets  = [...]float64{1, 2, 4, 8, 16, 32, 64, 128, 256}
	TimeBuckets  = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5}
)

// Stats are the totals of a Batcher over all its targets. The counts of buckets are not cumulative.
type Stats struct {
	Calls       [len(CallLabels)]uint64
	Turns       [len(TurnLabels)]uint64
	Effects     [len(EffectLabels)]uint64
	TurnsSent   uint64
	TurnBuckets [len(TurnBuckets) + 1]uint64
	Time        time.Duration
	TimeBuckets [len(TimeBuckets) + 1]uint64
	Fuel        uint64
}

// Stats returns the totals.
func (b *Batcher) Stats() Stats {
	b.counters.mu.Lock()
	defer b.counters.mu.Unlock()
	return b.counters.Stats
}

type counters struct {
	mu sync.Mutex
	Stats
}

// fuelMeter reads the total of a module, which may have been used before it became active.
type fuelMeter struct {
	module interface{ Fuel() uint64 } // nil: the code uses none
	seen   uint64                     // guarded by counters.mu
}

func newFuelMeter(code contract.Code) (m fuelMeter) {
	if m.module, _ = code.(interface{ Fuel() uint64 }); m.module != nil {
		m.seen = m.module.Fuel()
	}
	return m
}

func resultOf(err error) int {
	if _, ok := errors.AsType[*contract.Fault](err); ok {
		return CallFault
	}
	if _, ok := errors.AsType[*contract.InvalidError](err); ok {
		return CallInvalid
	}
	if isTimeout(err) {
		return CallTimeout
	}
	return CallError
}

func (c *counters) call(result, turns int, took time.Duration, fuel *fuelMeter) {
	size, _ := slices.BinarySearch(TurnBuckets[:], float64(turns))
	duration, _ := slices.BinarySearch(TimeBuckets[:], took.Seconds())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Calls[result]++
	c.TurnsSent += uint64(turns)
	c.TurnBuckets[size]++
	c.Time += took
	c.TimeBuckets[duration]++
	if fuel.module != nil {
		total := fuel.module.Fuel()
		c.Fuel, fuel.seen = c.Fuel+total-fuel.seen, total
	}
}

func (c *counters) outcomes(results []*contract.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, result := range results {
		for i := range result.Turns {
			c.Turns[outcomeOf(&result.Turns[i])]++
		}
	}
}

// outcomeOf returns an index of Stats.Turns.
func outcomeOf(o *contract.Outcome) int {
	switch {
	case o.Refused != nil:
		return TurnRefused
	case o.Failed != nil:
		return TurnFailed
	case o.Bad != nil:
		return TurnBad
	}
	return TurnReply
}

func (c *counters) unavailable() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Turns[TurnUnavailable]++
}

func (c *counters) effect(a contract.Answer, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		c.Effects[TurnFailed]++
	case a.Refused != nil:
		c.Effects[TurnRefused]++
	default:
		c.Effects[TurnReply]++
	}
}
