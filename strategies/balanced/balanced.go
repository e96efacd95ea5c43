// Package balanced keeps every node near its fair share of a type's traffic and bytes, in proportion to capacity, and
// copies as little as it can. Without load it balances shard counts. It imports pluginapi alone.
//
// A call has four steps. signals.go, trend.go, expense.go and metric.go read each shard's load from the input,
// saturation.go sets slow and failing nodes aside, shares.go and slack.go compute how far each other node is from its
// share and may be, and rebalance.go or allocate.go decides. A rebalance also keeps a memo (memo.go): forecast.go and
// patterns.go learn how traffic fluctuates, headroom.go acts on that, and baseline.go keeps shards from moving twice.
// DESIGN.md gives the reasons.
//
// Every floating-point product that feeds a sum is wrapped in float64(), which forbids fused multiply-add: the native
// package then gives the same answers as the module on every architecture.
package balanced

import "github.com/droverhq/drover/pluginapi"

// Strategy is the balanced strategy. Its zero value is ready.
type Strategy struct{}

// The defaults and bounds of [type.config].
const (
	defaultTolerance   = 0.1
	minTolerance       = 0.01
	defaultMinRate     = 10
	defaultMinLevel    = 1 // min_rate with a metric
	defaultMinBytes    = 4 << 20
	defaultMinDiskFree = 4 << 30
)

type settings struct {
	tolerance   float64
	minRate     uint64
	anyUnit     bool // minRate is in the scale of the metric, because nothing says what is little in its unit
	minBytes    uint64
	minDiskFree uint64
	metric      string // traffic is this metric, if the shards have it
	weighWork   bool   // traffic is handler time
	weighDear   bool   // or else messages, and expensive ones count as several
	limits      pluginapi.MoveLimits
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.tolerance, err = c.Float("tolerance", defaultTolerance); err != nil {
		return set, err
	}
	if !(set.tolerance >= minTolerance && set.tolerance <= 1) { // NaN fails too
		return set, &pluginapi.ConfigError{Key: "tolerance", Message: "want a number from 0.01 to 1; 0.1 means 10 %"}
	}
	if set.metric, err = c.String("traffic", ""); err != nil {
		return set, err
	}
	minRate := uint64(defaultMinRate)
	if set.metric != "" {
		minRate = defaultMinLevel
	}
	if set.minRate, err = c.Uint("min_rate", minRate); err != nil {
		return set, err
	}
	given, _ := c.Uint("min_rate", 0) // it has just been read
	ofProxy := set.metric == pluginapi.MetricConnections || set.metric == pluginapi.MetricSent
	set.anyUnit = given == 0 && !ofProxy
	if set.minBytes, err = c.Uint("min_bytes", defaultMinBytes); err != nil {
		return set, err
	}
	if set.minDiskFree, err = c.Uint("min_disk_free", defaultMinDiskFree); err != nil {
		return set, err
	}
	if set.weighWork, err = c.Bool("weigh_work", false); err != nil {
		return set, err
	}
	if set.weighDear, err = c.Bool("weigh_work", true); err != nil {
		return set, err
	}
	set.limits, err = c.MoveLimitsOr(pluginapi.NoMoveLimits)
	return set, err
}

// levels returns each shard's figure for the configured metric, or nil if traffic is measured otherwise.
func (set *settings) levels(s *pluginapi.Snapshot) []uint32 {
	if set.metric == "" {
		return nil
	}
	levels, _ := s.Load.Scaled(set.metric)
	return levels
}

// scaledTo returns the settings for the scale that the configured metric has in an input.
func (set settings) scaledTo(s *pluginapi.Snapshot) settings {
	if set.metric != "" && !set.anyUnit {
		_, scale := s.Load.Scaled(set.metric)
		set.minRate = scale.Of(set.minRate)
	}
	return set
}

// Configure implements pluginapi.Configurer.
func (Strategy) Configure(c pluginapi.Config) error {
	_, err := read(c)
	return err
}

// Describe implements pluginapi.Describer.
func (Strategy) Describe() pluginapi.Description {
	return pluginapi.Description{
		Name:    "balanced",
		Version: "4",
		Summary: "Balances traffic and bytes in proportion to capacity, and copies as little as it can.",
		Config: append([]pluginapi.ConfigKey{
			{Key: "tolerance", Type: "float", Default: defaultTolerance,
				Help: "how far a node may be from its fair share before shards move, from 0.01 to 1"},
			{Key: "min_rate", Type: "uint", Default: defaultMinRate,
				Help: "a node within this many messages a second of its share counts as balanced"},
			{Key: "min_bytes", Type: "uint", Default: defaultMinBytes,
				Help: "a node within this many bytes of its share counts as balanced"},
			{Key: "min_disk_free", Type: "uint", Default: uint64(defaultMinDiskFree),
				Help: "bytes to keep free on each disk, or a tenth of the disk if that is less; 0 ignores disks"},
			{Key: "traffic", Type: "string",
				Help: "a metric of the shards to balance instead of messages, such as sent"},
			{Key: "weigh_work", Type: "bool",
				Help: "true measures traffic by handler time, false by messages; unset, expensive ones count more"},
		}, pluginapi.NoMoveLimits.Keys()...),
	}
}

// Goal implements pluginapi.GoalStater. Unless a metric is configured, the load decides which measure matters.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Goal{}, err
	}
	percent := uint64(100 * set.tolerance)
	goal := pluginapi.Goal{Above: percent, Below: percent}
	if set.levels(s) != nil {
		goal.Metric = set.metric
	}
	return goal, nil
}

// Declared is Strategy with its declaration, which a type that embeds Strategy must not inherit.
type Declared struct{ Strategy }

// Reads implements pluginapi.Reader.
func (Declared) Reads(pluginapi.Config) []string {
	return []string{
		"standby", "standby2", "joining", "load.age", "load.bytes", "load.rate", "load.rate_fast", "load.rate_slow",
		"load.work", "load.metrics", "nodes.load", pluginapi.PartFractions,
	}
}

// MostShards implements pluginapi.BulkAllocator.
func (Declared) MostShards() int { return 4096 }

// Allocate implements pluginapi.Strategy: the largest shards first, each to the node that it overloads least.
func (Strategy) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Homes{}, err
	}
	return allocate(s, set.scaledTo(s), shards), nil
}

// Rebalance implements pluginapi.Strategy.
func (Strategy) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	if reason := s.Hold(); reason != "" {
		return pluginapi.Plan{Reason: reason, Memo: s.Memo}, nil
	}
	levels := set.levels(s)
	m := readMemo(s, levels != nil)
	if levels != nil {
		_, scale := s.Load.Scaled(set.metric)
		m.observeLevels(s, levels, scale.Unit())
	} else {
		m.observe(s)
	}
	plan := rebalance(s, set.scaledTo(s), m)
	if levels == nil && set.metric != "" {
		plan.Reason += "; the shards have no metric " + set.metric + ", so traffic is counted in messages"
	}
	plan.Memo = m.encode()
	return plan, nil
}
