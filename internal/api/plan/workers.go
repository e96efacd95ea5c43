package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

// CountWorkers returns State.Workers.
func CountWorkers(leader *coordinator.Capture, nodes []protocol.MemberRecord) (workers int) {
	for _, m := range leader.Members {
		if !slices.ContainsFunc(nodes, func(n protocol.MemberRecord) bool { return n.Member == m.Member }) {
			workers++
		}
	}
	return workers
}

// resolveWorkers checks a request about workers, and sets both its Workers and its DrainType.
func (s *simulation) resolveWorkers(r *spec.PlanRequest) error {
	if t := s.Types[r.DrainType]; t != nil && t.Workers && r.Workers == "" {
		r.Workers = r.DrainType
	}
	switch t := s.Types[r.Workers]; {
	case r.Workers == "":
		return nil
	case t == nil:
		return s.checkType(r.Workers)
	case !t.Workers:
		return badRequest(fmt.Sprintf("%s is not a worker type", r.Workers), "leave out --workers to name nodes")
	case r.DrainType != "" && r.DrainType != r.Workers:
		return badRequest(fmt.Sprintf("workers of %s have no shards of %.100q", r.Workers, r.DrainType),
			"leave out drainType")
	}
	r.DrainType = r.Workers
	return nil
}

func noWorker(t sharding.TypeName, which string) error {
	return &problem.Error{
		Kind: problem.UnknownNode, Detail: fmt.Sprintf("type %s has no worker %s", t, which),
		Hint: fmt.Sprintf("drover cluster workers %s lists names, zones and tags", t),
	}
}

// OfWorkers adapts an error of Select to the workers of a type.
func OfWorkers(err error, t sharding.TypeName) error {
	if p, is := errors.AsType[*problem.Error](err); is && p.Kind == problem.UnknownNode {
		return noWorker(t, "that "+strings.TrimPrefix(p.Detail, "no running node "))
	}
	return err
}

// explainSelection adapts an error of Select if workers were meant.
func (s *simulation) explainSelection(err error, terms []string, workers sharding.TypeName, alsoWorkers bool) error {
	if workers != "" {
		return OfWorkers(err, workers)
	}
	p, is := errors.AsType[*problem.Error](err)
	if !is || p.Kind != problem.UnknownNode {
		return err
	}
	if alsoWorkers && len(s.Workers) > 0 {
		p.Detail = strings.Replace(p.Detail, "no running node", "no running node or worker", 1)
	}
	for _, w := range s.Workers {
		if !alsoWorkers && slices.Contains(terms, string(w.Member.Node)) {
			p.Hint = fmt.Sprintf("%s is a worker: drain it with --type %s", w.Member.Node, w.WorksOn)
		}
	}
	return p
}

func (s *simulation) workersNow() (views []spec.PlanWorkersView) {
	var usage map[*model.Node]*model.Usage
	for _, t := range s.State.Types() {
		if !s.Types[t].Workers {
			continue
		}
		if usage == nil {
			usage = s.Usage()
		}
		views = append(views, spec.PlanWorkersView{Type: t, Now: s.spreadOf(t, usage)})
	}
	return views
}

func (s *simulation) spreadOf(t sharding.TypeName, usage map[*model.Node]*model.Usage) (v spec.PlanSpreadView) {
	for _, w := range s.Accepting(t) {
		shards := usage[w].Shards
		if v.Workers == 0 {
			v.Fewest = shards
		}
		v = spec.PlanSpreadView{Workers: v.Workers + 1, Fewest: min(v.Fewest, shards), Most: max(v.Most, shards)}
	}
	return v
}

// judgeWorkers checks drains and reshards.
func (s *simulation) judgeWorkers(f *findings) {
	for _, t := range s.resized {
		f.add(spec.PlanUnsafe, "down", "all shards of %s would stop before the new ones start", t)
	}
	if len(s.Workers) == 0 {
		return
	}
	usage, kept, why := s.Usage(), map[sharding.TypeName]int{}, map[sharding.TypeName]string{}
	for _, w := range s.Workers {
		if w.Change == model.Drained {
			kept[w.WorksOn] += usage[w].Shards
			if why[w.WorksOn] == "" {
				why[w.WorksOn] = s.whyKept(w.WorksOn, w)
			}
		}
	}
	for _, t := range s.State.Types() {
		if kept[t] > 0 {
			f.add(spec.PlanUnsafe, "stuck", "draining workers would keep %s of %s that no other worker takes%s",
				scheduler.Count(kept[t], "shard"), t, why[t])
		}
	}
}
