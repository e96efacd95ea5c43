package scenario

import (
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// service reads the callers and the further types of a workload, whose other keys are in spec.
func (p *parser) service(t *table, spec workload.Spec, s *Step) {
	if !spec.HasCallers() {
		for _, key := range append(workload.CallerKeys(), "other_types") {
			if _, given := t.m[key]; given && !p.failed(t.path) {
				p.fail(t.child(key), `it needs callers: set callers, or use the preset "waiting"`)
			}
		}
		return
	}
	if _, given := t.m["rate"]; given && !p.failed(t.child("rate")) {
		p.fail(t.child("rate"), "callers set the rate: remove this key, and change callers or think_ms")
	}
	service := spec.Service(p.world.numShards())
	s.Play.Service = service
	list, _ := t.list("other_types")
	if n := 1 + len(service.Others) + len(list); n > workload.MostTypes {
		p.fail(t.child("other_types"), "that makes %d types: at most %d", n, workload.MostTypes)
		return
	}
	for i, e := range list {
		path := tomldoc.Index(t.child("other_types"), i)
		if m, ok := e.(map[string]any); ok {
			p.otherType(p.table(path, m), spec, service)
		} else {
			p.fail(path, "want a table, got %s", tomldoc.Describe(e))
		}
	}
	shards := p.world.numShards()
	for _, other := range service.Others {
		shards += other.Shards
	}
	if shards > mostShards && len(service.Others) > 0 {
		p.fail(t.child("types"), "all types together have %d shards: at most %d", shards, mostShards)
	}
}

// otherType reads an element of other_types. It has the keys of the workload, unless it changes them.
func (p *parser) otherType(t *table, spec workload.Spec, service *lab.Service) {
	own := slices.DeleteFunc(workload.Keys(), func(key string) bool {
		return key == "rate" || key == "service_rate" || key == "types"
	})
	p.unknownKeys(t, append([]string{"name", "shards"}, own...))
	if p.setKeys(t, &spec); t.m["seed"] != nil { // otherwise it has the workload's, which is shifted already
		spec.ShiftSeed(p.seedShift)
	}
	name, _ := t.text("name")
	taken := slices.ContainsFunc(service.Others, func(other lab.OtherType) bool { return other.Name == name })
	if (name == "" || taken) && !p.failed(t.child("name")) {
		p.fail(t.child("name"), "give each type a unique name")
	}
	shards := p.world.numShards()
	if n, ok := t.number("shards", 1, mostShards); ok {
		shards = int(n)
	}
	service.Others = append(service.Others, spec.OtherType(name, shards))
}

// needsCallers refuses what has no meaning in a step without callers, unless its workload has been refused already.
func (p *parser) needsCallers(path string, step *table, s *Step) {
	if s.Play.Service == nil && !p.failed(step.child("workload")) {
		p.fail(path, `it needs a workload with callers, such as "waiting"`)
	}
}

// The range of the factor of a slow node.
const leastFactor, mostFactor = 0.001, 1000

// impairment reads by how much a node is slow or failing.
func (p *parser) impairment(t *table, e *lab.Event) {
	key, least, most, into := "factor", leastFactor, float64(mostFactor), &e.Factor
	if e.Kind == lab.Fail {
		key, least, most, into = "share", 0, 1, &e.Share
	}
	v, given := t.m[key]
	x, ok := v.(float64)
	if n, whole := v.(int64); whole {
		x, ok = float64(n), true
	}
	if *into = x; given && !(ok && x >= least && x <= most) {
		p.fail(t.child(key), "want a number between %v and %v, got %s", least, most, tomldoc.Describe(v))
	}
}

func (p *parser) throughput(path string, v any) judge {
	want, ok := p.ratio(path, v, 0)
	if !ok {
		return nil
	}
	return func(_ context.Context, o *outcome) error {
		if got := lab.ServedIn(o.run).Throughput; got < want {
			return o.fault(lab.CheckEven, fmt.Sprintf("at least %v replies a second", want),
				"callers got %v replies a second", got)
		}
		return nil
	}
}

func (p *parser) p99(path string, v any) judge {
	want, ok := p.ratio(path, v, 0)
	if !ok {
		return nil
	}
	return func(_ context.Context, o *outcome) error {
		if got := lab.ServedIn(o.run).P99; got > want {
			return o.fault(lab.CheckEven, fmt.Sprintf("a p99 latency of at most %v ms", want),
				"the p99 latency was %v ms", got)
		}
		return nil
	}
}
