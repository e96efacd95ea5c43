package scenario

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/internal/simulator/trace"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// workload reads the workload of a play: the name of a preset, or a table of keys that override a preset.
func (p *parser) workload(step *table, s *Step) {
	t, at := p.table(step.child("workload"), nil), step.child("workload")
	switch v := step.m["workload"].(type) {
	case string:
		t.m = map[string]any{"preset": v}
	case map[string]any:
		t.m, at = v, t.child("preset")
	default:
		p.fail(at, "want the name of a preset or a table, got %s", tomldoc.Describe(v))
		return
	}
	if _, given := t.m["trace"]; given {
		p.trace(t, s)
		return
	}
	name := workload.DefaultPreset
	if text, ok := t.text("preset"); ok {
		name = text
	}
	spec, ok := workload.Preset(name)
	if !ok {
		p.fail(at, "there is no preset %s: want one of %s", tomldoc.QuoteText(name),
			strings.Join(workload.Presets(), ", "))
		return
	}
	p.unknownKeys(t, slices.Concat(workload.Keys(), sharedKeys, []string{"preset", "other_types"}))
	p.setKeys(t, &spec)
	spec.ShiftSeed(p.seedShift)
	if spec.HasCallers() { // the others were released without a budget, and must give the same placements
		s.Play.CopyBudget = decision.DefaultCopyBudget
	}
	p.replication(t, s)
	spec.Metrics = p.metrics(t, s)
	spec.NodeMetrics = s.Play.NodeMetrics
	s.Play.Workload = spec.For(p.world.numShards())
	p.service(t, spec, s)
}

// sharedKeys are those of both generated workloads and traces.
var sharedKeys = []string{"standby", "copy_budget", "metrics", "node_metrics", "traffic", "reconnect"}

// metrics reads the keys about metrics, and returns the names of all that the workload must have.
func (p *parser) metrics(t *table, s *Step) (all []string) {
	for _, key := range []string{"metrics", "node_metrics"} {
		list, _ := t.list(key)
		for i, v := range list {
			name, ok := p.text(tomldoc.Index(t.child(key), i), v)
			if !ok {
				return nil
			}
			all = append(all, name)
			if key == "node_metrics" {
				s.Play.NodeMetrics = append(s.Play.NodeMetrics, name)
			}
		}
		if err := trace.CheckMetrics(all); err != nil {
			p.fail(t.child(key), "%v", err)
			return nil
		}
	}
	rounds, _ := t.number("reconnect", 0, mostRounds)
	s.Play.Reconnect = int(rounds)
	s.Play.Traffic, _ = t.text("traffic")
	if known := append([]string{lab.Messages}, all...); s.Play.Traffic != "" &&
		!slices.Contains(known, s.Play.Traffic) {
		p.fail(t.child("traffic"), "there is no such metric: want one of %q", known)
	}
	return all
}

// replication reads the standbys and the copy budget of a workload.
func (p *parser) replication(t *table, s *Step) {
	if n, ok := t.number("standby", 0, 2); ok {
		s.standbys = int(n)
	}
	if n, ok := t.number("copy_budget", 0, 1_000_000); ok {
		s.Play.CopyBudget = int(n)
	}
}

// trace reads a workload that names a CSV file, relative to the scenario's own. It sets the number of rounds.
func (p *parser) trace(t *table, s *Step) {
	p.unknownKeys(t, append([]string{"trace", "key_separator", "columns"}, sharedKeys...))
	p.replication(t, s)
	o := trace.Options{Shards: p.world.numShards(), Rounds: s.Play.Rounds, Columns: map[string]string{}}
	o.Metrics = p.metrics(t, s)
	o.KeySeparator, _ = t.text("key_separator")
	if columns := t.sub("columns"); columns != nil {
		for role := range columns.m {
			o.Columns[role], _ = columns.text(role)
		}
	}
	path, _ := t.text("trace")
	if p.failed(t.path) {
		return
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(filepath.Dir(p.file), path)
	}
	read, err := trace.Open(path, o)
	if err != nil {
		p.fail(t.child("trace"), "%v", err)
		return
	}
	s.Play.Workload, s.Play.Rounds, s.TraceSummary = read.Workload(), read.Rounds, read.Text(len(p.world.nodes))
}

// setKeys changes a workload by the keys of a table.
func (p *parser) setKeys(t *table, spec *workload.Spec) {
	for _, key := range slices.Sorted(maps.Keys(t.m)) {
		if slices.Contains(workload.Keys(), key) {
			if err := spec.Set(key, t.m[key]); err != nil {
				p.fail(t.child(key), "%v, got %s", err, tomldoc.Describe(t.m[key]))
			}
		}
	}
}

// workloadExpectations are the keys of the table expect that need a workload.
var workloadExpectations = []string{"traffic_imbalance_at_most", "bytes_imbalance_at_most", "copied_at_most",
	"undone_at_most"}

// fitsWorkload refuses expectations that would always hold, because the play has a workload or has none.
func (p *parser) fitsWorkload(step, expect *table, s *Step) {
	_, has := step.m["workload"]
	if _, given := expect.m["cycles"]; given && has && s.Op == Play {
		p.fail(expect.child("cycles"), "a workload changes the load in every round: expect undone_at_most instead")
	}
	for _, key := range []string{"throughput_at_least", "p99_ms_at_most"} {
		if _, given := expect.m[key]; given && s.Op == Play {
			p.needsCallers(expect.child(key), step, s)
		}
	}
	for _, key := range workloadExpectations {
		if _, given := expect.m[key]; given && !has && s.Op == Play {
			p.fail(expect.child(key), `it needs a workload, such as workload = "zipf"`)
		}
	}
}

// ratio reads a number that need not be whole.
func (p *parser) ratio(path string, v any, least float64) (float64, bool) {
	x, ok := v.(float64)
	if n, whole := v.(int64); whole {
		x, ok = float64(n), true
	}
	if ok = ok && x >= least; !ok { // NaN too
		p.fail(path, "want a number of at least %v, got %s", least, tomldoc.Describe(v))
	}
	return x, ok
}

func (p *parser) trafficImbalance(path string, v any) judge {
	return p.loadImbalance(path, v, "traffic", func(s workload.Score) *workload.Imbalance { return s.Traffic })
}

func (p *parser) bytesImbalance(path string, v any) judge {
	return p.loadImbalance(path, v, "bytes", func(s workload.Score) *workload.Imbalance { return s.Bytes })
}

// loadImbalance reads the highest mean imbalance of a resource.
func (p *parser) loadImbalance(path string, v any, resource string,
	of func(workload.Score) *workload.Imbalance) judge {
	want, ok := p.ratio(path, v, 1)
	if !ok {
		return nil
	}
	return func(_ context.Context, o *outcome) error {
		score, right := workload.ScoreOf(o.run), fmt.Sprintf("a mean imbalance of at most %v", want)
		switch got := of(score); {
		case score.Unowned > 0:
			return o.fault(lab.CheckHomes, "an owner for every shard", "up to %d shards had no owner", score.Unowned)
		case got == nil:
			return o.fault(lab.CheckEven, right, "the workload put no %s on any candidate", resource)
		case got.Mean > want:
			return o.fault(lab.CheckEven, right, "the imbalance of %s was %v on average, and %v in the last round",
				resource, got.Mean, got.Last)
		}
		return nil
	}
}

// copied reads how much may be copied, as a multiple of the state at the end.
func (p *parser) copied(path string, v any) judge {
	want, ok := p.ratio(path, v, 0)
	if !ok {
		return nil
	}
	return func(_ context.Context, o *outcome) error {
		if s := workload.ScoreOf(o.run); float64(s.Copied) > want*float64(s.Stored) {
			return o.fault(lab.CheckMostMoves, fmt.Sprintf("at most %v of the state copied", want),
				"%d bytes were copied, %.3f of the state", s.Copied, float64(s.Copied)/float64(s.Stored))
		}
		return nil
	}
}

func undoneOf(o *outcome) int { return workload.ScoreOf(o.run).Undone }
