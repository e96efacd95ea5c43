package main

import (
	"fmt"
	"strings"
)

func rateOf(t turn) float64 { return t.rate }

func callers(l load) string {
	if l.Callers == 1 {
		return "1 caller"
	}
	return count(l.Callers) + " callers"
}

// columns begins a table.
func (t table) columns(title, text string, names ...string) {
	fmt.Fprintf(t, "\n### %s\n\n%s\n\n", title, text)
	t.line(names...)
	fmt.Fprintf(t, "|%s\n", strings.Repeat("---|", len(names)))
}

func (t table) line(cells ...string) { fmt.Fprintf(t, "| %s |\n", strings.Join(cells, " | ")) }

// operations names what the entrant's turns measure.
func (e *entrant) operations() string {
	if e.reader != nil {
		return "Reads"
	}
	return "Writes"
}

// throughput prints rates and latency. Results are indexed by load, entrant and round.
func (t table) throughput(all []*entrant, loads []load, results [][][]turn) {
	names := []string{"System"}
	for _, l := range loads {
		names = append(names, all[0].operations()+"/s, "+callers(l), "p99, ms", "CPU, µs")
	}
	t.columns(all[0].operations(), "Medians of all rounds. CPU is per request, of all servers together.",
		append(names, "Acknowledged after")...)
	var versions []string
	for i, e := range all {
		cells := []string{e.name}
		for _, turns := range results {
			rate, _, _ := of(turns[i], turns[i], rateOf)
			p99, _, _ := of(turns[i], turns[i], func(t turn) float64 { return t.p99 / 1000 })
			cpu, _, _ := of(turns[i], turns[i], func(t turn) float64 { return t.hostCPU })
			cells = append(cells, number(rate), number(p99), number(cpu))
		}
		t.line(append(cells, e.ack)...)
		if i == 0 || all[i-1].system != e.system {
			versions = append(versions, e.system+": "+e.version)
		}
	}
	fmt.Fprintf(t, "\n%s.\n", strings.Join(versions, "; "))
}

// comparison reports whether the ratio of a to b is printed, and its targets by the number of callers. Every system is
// compared with itself without replicas, the first one with the others at the same number of replicas, and the Go
// client with keys with the one without.
func comparison(a, b, first *entrant) (targets map[int]bound, printed bool) {
	ours, drover := a.deployment.(*droverCluster)
	_, etcd := b.deployment.(*etcdCluster)
	keyed := a.usesClient() && !ours.options.DisableAutoKeys
	switch {
	case a.system == b.system && a.usesClient():
		return map[int]bound{64: 0.85, mostCallers: 0.85}, keyed && b.usesClient() && a != b
	case a.system == b.system:
		if drover && a.standbys == 2 {
			targets = map[int]bound{64: 0.4}
		}
		return targets, a.standbys > 0 && b.standbys == 0
	case drover && etcd && !a.usesClient():
		targets = map[int]bound{64: 1}
	case drover && etcd && !keyed:
		targets = map[int]bound{64: 1.2, mostCallers: 2.5}
	case drover && etcd && ours.size > 0:
		targets = map[int]bound{64: 1}
	case drover && etcd:
		targets = map[int]bound{64: 1.6}
	}
	_, other := b.deployment.(*droverCluster)
	sameCallers := !other || strings.TrimPrefix(a.name, a.system) == strings.TrimPrefix(b.name, b.system)
	return targets, a.system == first.system && a.standbys == b.standbys && sameCallers
}

func (t table) ratios(all []*entrant, loads []load, results [][][]turn) {
	names := []string{"Throughput ratio"}
	for _, l := range loads {
		names = append(names, callers(l))
	}
	t.columns(all[0].operations()+": ratios", "Medians of the per-round ratios, with their targets.", names...)
	for i, a := range all {
		for j, b := range all {
			targets, printed := comparison(a, b, all[0])
			if !printed {
				continue
			}
			cells := []string{a.name + " to " + b.name}
			for k, turns := range results {
				_, _, ratio := of(turns[i], turns[j], rateOf)
				cell := number(ratio)
				if target := targets[loads[k].Callers]; target != 0 && a.reader == nil {
					cell += fmt.Sprintf(" (%s: %s)", target, target.verdict(ratio))
				}
				cells = append(cells, cell)
			}
			t.line(cells...)
		}
	}
}
