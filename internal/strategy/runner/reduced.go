package runner

import (
	"bytes"
	"errors"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/strategy/judge"
	"github.com/droverhq/drover/internal/strategy/monitor"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/coordinator"
)

// A module pays fuel and memory even for keys that it skips. In a large cluster, the keys that came after release
// e9a7720 could push a module over limits that it has always kept. So a call that fails for that reason is repeated
// without them, and if that helps, the module does not get them any more. Each call is recorded with its own input.

// Below both of these sizes, those keys cost a few per cent of the default fuel at most.
const (
	largeShards = 10_000
	largeNodes  = 20
)

// mayReduce reports whether an input is large, and has no metric that a user has declared or configured. Without such
// a metric, the strategy would balance something else, and move many shards.
func mayReduce(in *pluginapi.Snapshot) bool {
	isWanted := func(name string) bool {
		declared := name != pluginapi.MetricConnections && name != pluginapi.MetricSent
		return declared || bytes.Contains(in.Config, []byte(name))
	}
	large := len(in.Owners) >= largeShards || len(in.Nodes) >= largeNodes
	return large && !slices.ContainsFunc(monitor.MetricNames(in), isWanted)
}

// input returns what the module's decisions get of an input.
func (l *loading) input(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	if mayReduce(in) && l.reduced.Load() {
		return reduced(in)
	}
	return in
}

// decide calls a strategy, with a reduced input if necessary. called gets the decision of each call.
func (s *Strategist) decide(
	l *loading, strategy *host.Strategy, a coordinator.AskStrategy, called func(*host.Decision),
) host.Decision {
	call := func(in *pluginapi.Snapshot) (d host.Decision) {
		if a.Op == pluginapi.OpAllocate {
			d = strategy.Allocate(s.ctx, in, a.Shards)
		} else {
			d = strategy.Rebalance(s.ctx, in)
		}
		if called(&d); in != a.Input {
			d.Plan.Standbys = nil // it has not seen all replicas
		}
		return d
	}
	large := mayReduce(a.Input)
	if large && l.reduced.Load() {
		return call(reduced(a.Input))
	}
	full := call(a.Input)
	// A guest that is refused memory traps.
	if !large || !errors.Is(full.Err, host.ErrFuel) && !errors.Is(full.Err, host.ErrTrap) {
		return full
	}
	if s.mayAimAtMetric(strategy, a.Input) {
		return full
	}
	d := call(reduced(a.Input))
	if d.Err != nil {
		return full
	}
	l.reduced.Store(true)
	s.cfg.Logger.Warn(
		"a strategy fails with the full input, and now gets no metrics, averages, ages or second standbys",
		"type", a.Type, "strategy", a.Spec.Source, "error", full.Err, "hint", "raise the type's fuel or memory")
	return d
}

// mayAimAtMetric reports whether the strategy's goal needs the average traffic, or whether an input has metrics, and
// the goal names one or is invalid without.
func (s *Strategist) mayAimAtMetric(strategy *host.Strategy, in *pluginapi.Snapshot) bool {
	goal, err := strategy.Goal(s.ctx, reduced(in)) // the full input may not fit this call either
	if goal != nil && judge.ReadsTraffic(goal) {
		return true
	}
	if len(in.Load.Metrics) == 0 {
		return false
	}
	return err != nil && !errors.Is(err, host.ErrFuel) || goal != nil && judge.MetricsOf(goal) != nil
}

// reduced returns an input with only the keys of release e9a7720.
func reduced(full *pluginapi.Snapshot) *pluginapi.Snapshot {
	in := *full
	in.Standby2, in.Joining = nil, nil
	in.Load.RateFast, in.Load.RateSlow, in.Load.Work, in.Load.Age = nil, nil, nil, nil
	in.Load.Metrics = nil
	in.Nodes = slices.Clone(in.Nodes)
	for i := range in.Nodes {
		l := &in.Nodes[i].Load
		in.Nodes[i].Metrics = nil
		for _, f := range [...]*pluginapi.Figure{
			&l.RateFast, &l.RateSlow, &l.Work, &l.OtherRate, &l.OtherBytes,
			&l.OtherWork, &l.Busy, &l.Handled, &l.ServiceTime, &l.Delay, &l.Failures,
		} {
			*f = pluginapi.Figure{}
		}
	}
	return &in
}
