package plan

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Only the limits of a type's policy say how much load a worker can take, so a plan judges its load by those.

// judgeWorkerLoad checks the recovered placement of a worker type. It must be judged if the plan raises its load.
func (s *simulation) judgeWorkerLoad(f *findings, t sharding.TypeName, trial Trial, r *spec.PlanRequest) {
	factor := cmp.Or(r.LoadFactor, 1)
	raised := factor > 1 && cmp.Or(r.Workers, t) == t
	in := s.Machine.StrategyInput(t)
	if in == nil || s.State.Type(t).NumWanted() == 0 {
		return
	}
	limits, err := s.metricLimits(t, in, trial)
	switch {
	case err != nil:
		f.unknown("the load of %s is not judged, because the limits of its strategy cannot be read: %v", t, err)
	case len(limits) == 0 && raised:
		f.unknown("the load of %s is not judged, because its strategy has no Limit on a metric", t)
	}
	for _, limit := range limits {
		values := s.knownValues(t, &limit)
		if n := s.State.Type(t).NumWanted() - len(values); n > 0 {
			f.unknown("the limit on %q is not judged, because %s of %s reported no value", limit.Of,
				scheduler.Count(n, "shard"), t)
		}
		used := make([]float64, len(in.Nodes))
		for i, v := range values { // unordered: only sums
			if owner := in.OwnerOf(i); owner >= 0 && limit.Selects(i) {
				used[owner] += v.Float()
			}
		}
		for n, sum := range used {
			used[n] = math.Round(sum*factor*1000) / 1000 // the order of the terms must not decide
		}
		over := filter(in.Candidates, func(n int) bool { return used[n] > float64(limit.Nodes[n]) })
		if len(over) > 0 {
			n := slices.MaxFunc(over, func(a, b int) int { return cmp.Compare(used[a], used[b]) })
			f.add(spec.PlanUnsafe, "overload",
				"%s of %s would exceed the limit on %q: %s would have %s, and may have %d",
				scheduler.Count(len(over), "worker"), t, limit.Of, in.Nodes[n].Name,
				strconv.FormatFloat(used[n], 'f', -1, 64), limit.Nodes[n])
		}
	}
}

// metricLimits returns the hard and soft limits that the active strategy puts on metrics.
func (s *simulation) metricLimits(t sharding.TypeName, in *pluginapi.Snapshot, trial Trial) ([]pluginapi.Term, error) {
	active, _ := s.State.Strategy(t)
	_, builtin := strategies.NameOf(active.Spec.Digest)
	loaded, has := trial.(subjects)
	if builtin || !has || active.Spec.Digest == [32]byte{} {
		return nil, nil
	}
	if _, err := trial.Admit(t, active.Spec); err != nil {
		return nil, err
	}
	terms, err := loaded.Subject(&coordinator.AskStrategy{Type: t, Spec: active.Spec}).Strategy.Terms(s.ctx, in)
	if terms == nil {
		return nil, err
	}
	return filter(terms.List, func(term pluginapi.Term) bool {
		return term.Kind == pluginapi.TermLimit && !strings.HasPrefix(term.Of, "#") // as in "#shards"
	}), err
}

// knownValues is reportedValues with the stored figures of the shards that wait, and the declared loads of names.
func (s *simulation) knownValues(t sharding.TypeName, limit *pluginapi.Term) map[uint32]protocol.Figure {
	typ, values := s.State.Type(t), s.reportedValues(t, limit.Of)
	stored := metadata.StoredFigures(typ, limit.Of)
	for i := uint32(0); values != nil && i < typ.NumShards(); i++ {
		value, reported := values[i]
		if !reported {
			value = stored.Of(i)
		}
		value = load.WithDeclared(typ, i, limit.Of, value, limit.Hard)
		if value != protocol.NoFigure && typ.Wanted(i) {
			values[i] = value
		}
	}
	return values
}

// reportedValues returns what the workers had reported of a metric before the change, for the shards that should run.
func (s *simulation) reportedValues(t sharding.TypeName, metric string) map[uint32]protocol.Figure {
	if slices.Contains(s.resized, t) {
		return nil
	}
	typ, values := s.State.Type(t), map[uint32]protocol.Figure{}
	for _, m := range s.from.Leader.Members {
		for k := 0; m.Report != nil && k < len(m.Report.Metrics); k++ {
			if of := &m.Report.Metrics[k]; of.Type == t && of.Name == metric {
				for j, v := range of.Shards {
					if i := uint32(v.Shard); i < typ.NumShards() && typ.Wanted(i) {
						values[i] = of.Figure(j)
					}
				}
			}
		}
	}
	return values
}
