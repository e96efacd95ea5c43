package scenario

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/protocol/finding"
	phase "github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
)

// allow reads the findings that a file and one of its scenarios allow. A table may be nil.
func (p *parser) allow(tables ...*table) map[string]string {
	reasons := map[string]string{}
	for _, t := range tables {
		if t != nil {
			t = t.sub("allow")
		}
		if t == nil {
			continue
		}
		for name, v := range t.m { // unordered: errors are sorted
			reasons[name], _ = v.(string)
			if _, err := finding.Parse(name); err != nil {
				p.fail(t.child(name), "%v", err)
			} else if strings.TrimSpace(reasons[name]) == "" {
				p.fail(t.child(name), "want the reason why this is intended, in quotes")
			}
		}
	}
	p.world.allowed = slices.Sorted(maps.Keys(reasons))
	return reasons
}

// settle reads the key of that name: true, or a table.
func (p *parser) settle(step *table, s *Step) {
	v, given := step.m["settle"]
	if !given || v == false {
		return
	}
	s.Play.Settle = &lab.Settle{Allow: slices.Clone(p.world.allowed)}
	s.Play.Rounds = cmp.Or(s.Play.Rounds, phase.MaxRounds)
	if load := s.Play.Workload; load != nil && s.TraceSummary == "" {
		const minute = 30 // rounds; younger averages would be much noisier than those of a running cluster
		s.Play.Workload = func(round int) (actual, reported pluginapi.ShardLoads) { return load(minute + round) }
	}
	if v == true {
		return
	}
	t := step.sub("settle")
	if t == nil {
		return
	}
	p.unknownKeys(t, []string{"quiet", "balances", "full_disks", "small_types"})
	small, isBool := cmp.Or[any](t.m["small_types"], false).(bool)
	if !isBool {
		p.fail(t.child("small_types"), "want true or false, got %s", tomldoc.Describe(t.m["small_types"]))
	}
	s.Play.Settle.SmallTypes = small
	rounds, _ := t.number("quiet", 1, int64(s.Play.Rounds))
	s.Play.Settle.Quiet = int(rounds)
	if names, given := t.m["full_disks"]; given {
		s.Play.Settle.FullDisks, _ = p.world.nodeNames(t.child("full_disks"), names)
		if s.Play.Workload == nil {
			p.fail(t.child("full_disks"), "it needs a workload, which gives the shards their sizes")
		}
	}
	measures, _ := t.list("balances")
	for i, m := range measures {
		if m != phase.Shards && m != phase.Traffic && m != phase.Bytes {
			p.fail(tomldoc.Index(t.child("balances"), i), "want shards, traffic or bytes, got %s",
				tomldoc.Describe(m))
		}
		s.Play.Settle.Balances = append(s.Play.Settle.Balances, fmt.Sprint(m))
	}
}

func (p *parser) noFindings(path string, v any) judge {
	if v != true {
		p.fail(path, "want true, got %s", tomldoc.Describe(v))
		return nil
	}
	return func(ctx context.Context, o *outcome) error {
		if len(o.run.Findings) == 0 {
			return nil
		}
		f := o.run.Findings[0]
		if f.Name == string(finding.FailedCall) && o.run.Failed() != nil { // otherwise the goal call has failed
			return o.strategy.Failure(o.run)
		}
		expected := phase.Expected(finding.Name(f.Name), o.strategy.Terms(ctx, o.before) != nil)
		return o.fault(lab.CheckFindings, expected, "%s: %s", f.Name, f.Detail)
	}
}
