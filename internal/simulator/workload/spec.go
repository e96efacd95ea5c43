// Package workload provides the load that the strategy simulator plays, either generated from a seed or taken from a
// cluster's recorded calls, and scores and ranks the results. It does no I/O and calls no strategy.
package workload

import (
	"fmt"
	"math"
	"strconv"
)

// Spec describes a generated workload. Start from a Preset and change it with Set, which checks the ranges.
type Spec struct {
	// Metrics names the metrics of the shards. Each is a shard's part of the traffic, times a factor of its own.
	Metrics []string
	// NodeMetrics are those of them that only nodes report. A strategy cannot tell which shard is hot by those, so they
	// ignore the traffic, and their factors have a quarter of the skew.
	NodeMetrics []string
	metricMean  float64 // of a shard, before its factor
	metricSkew  float64 // sigma of the log-normal factors

	seed     float64
	rate     float64 // messages a second, of all shards
	entities float64 // 0: entitiesPerShard
	zipf     float64 // exponent of the entities' popularity

	sizeMiB  float64 // mean of the shards; 0: the type keeps no state
	sizeSkew float64 // sigma of the log-normal sizes
	growth   float64 // each round adds this fraction of the initial state, in proportion to traffic

	hotShards, hotShare, shiftEvery     float64
	burstShards, burstShare, burstEvery float64

	callers                           float64 // of each type; 0: messages arrive at rate, whatever the placement
	thinkMs, stickyShare, messageCost float64
	serviceRate, types                float64
}

// DefaultPreset is what a table of keys starts from.
const DefaultPreset = "uniform"

var presets = []struct {
	name   string
	change func(*Spec)
}{
	{DefaultPreset, func(*Spec) {}},
	{"zipf", func(s *Spec) { s.zipf = 1.1 }},
	{"sizes", func(s *Spec) { s.sizeSkew = 1.3 }},
	{"skewed", func(s *Spec) { s.zipf, s.sizeSkew = 1.1, 1.3 }},
	{"bursts", func(s *Spec) { s.burstShare = 0.25 }},
	{"hotspot", func(s *Spec) { s.hotShare = 0.4 }},
	{"growth", func(s *Spec) { s.zipf, s.growth = 1, 0.03 }},
	{"waiting", func(s *Spec) { s.callers = 400 }},
	{"sticky", func(s *Spec) { s.callers, s.stickyShare = 400, 1 }},
	{"types", func(s *Spec) {
		s.types, s.callers, s.hotShare, s.hotShards, s.shiftEvery = 3, 130, 0.3, 1, 100_000
	}},
}

// Presets returns the names of the presets.
func Presets() []string {
	names := make([]string, len(presets))
	for i, p := range presets {
		names[i] = p.name
	}
	return names
}

// Preset returns the workload of a name.
func Preset(name string) (Spec, bool) {
	s := Spec{seed: 1, rate: 20_000, sizeMiB: 64, hotShards: 6, shiftEvery: 20, burstShards: 4, burstEvery: 5,
		thinkMs: 100, messageCost: 1, serviceRate: 1000, types: 1, metricSkew: 1,
		metricMean: meanLevel}
	for _, p := range presets {
		if p.name == name {
			p.change(&s)
			return s, true
		}
	}
	return Spec{}, false
}

const mostEntities = 1_000_000

var keys = []struct {
	name        string
	whole       bool
	least, most float64
	field       func(*Spec) *float64
}{
	{"seed", true, 0, math.MaxUint32, func(s *Spec) *float64 { return &s.seed }},
	{"rate", true, 0, 1e9, func(s *Spec) *float64 { return &s.rate }},
	{"entities", true, 1, mostEntities, func(s *Spec) *float64 { return &s.entities }},
	{"zipf", false, 0, 4, func(s *Spec) *float64 { return &s.zipf }},
	{"size_mib", false, 0, 65_536, func(s *Spec) *float64 { return &s.sizeMiB }},
	{"size_skew", false, 0, 3, func(s *Spec) *float64 { return &s.sizeSkew }},
	{"growth", false, 0, 1, func(s *Spec) *float64 { return &s.growth }},
	{"hot_share", false, 0, 1, func(s *Spec) *float64 { return &s.hotShare }},
	{"hot_shards", true, 1, 1000, func(s *Spec) *float64 { return &s.hotShards }},
	{"shift_every", true, 1, 100_000, func(s *Spec) *float64 { return &s.shiftEvery }},
	{"burst_share", false, 0, 100, func(s *Spec) *float64 { return &s.burstShare }},
	{"burst_shards", true, 1, 1000, func(s *Spec) *float64 { return &s.burstShards }},
	{"burst_every", true, 1, 100_000, func(s *Spec) *float64 { return &s.burstEvery }},
	{"metric_mean", true, 1, 1e7, func(s *Spec) *float64 { return &s.metricMean }},
	{"metric_skew", false, 0, 3, func(s *Spec) *float64 { return &s.metricSkew }},
	{"callers", true, 1, 100_000, func(s *Spec) *float64 { return &s.callers }},
	{"think_ms", false, 0, 60_000, func(s *Spec) *float64 { return &s.thinkMs }},
	{"sticky_share", false, 0, 1, func(s *Spec) *float64 { return &s.stickyShare }},
	{"message_cost", false, 0.001, 1000, func(s *Spec) *float64 { return &s.messageCost }},
	{"service_rate", false, 1, 1e7, func(s *Spec) *float64 { return &s.serviceRate }},
	{"types", true, 1, MostTypes, func(s *Spec) *float64 { return &s.types }},
}

// Keys returns the keys that Set takes.
func Keys() []string {
	names := make([]string, len(keys))
	for i, k := range keys {
		names[i] = k.name
	}
	return names
}

// ShiftSeed adds to the seed, modulo its range.
func (s *Spec) ShiftSeed(by uint32) { s.seed = float64(uint32(s.seed) + by) }

// Set changes one key to an int64 or a float64. The error says which values the key takes.
func (s *Spec) Set(key string, value any) error {
	for _, k := range keys {
		if k.name != key {
			continue
		}
		x, ok := value.(float64)
		ok = ok && !k.whole
		if n, whole := value.(int64); whole {
			x, ok = float64(n), true
		}
		if ok && x >= k.least && x <= k.most {
			*k.field(s) = x
			return nil
		}
		kind := "number"
		if k.whole {
			kind = "whole number"
		}
		return fmt.Errorf("want a %s between %v and %s", kind, k.least, strconv.FormatFloat(k.most, 'f', -1, 64))
	}
	return fmt.Errorf("there is no key %q", key)
}
