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

// writes prints throughput and latency. Results are indexed by load, entrant and round.
func (t table) writes(all []*entrant, loads []load, results [][][]turn) {
	names := []string{"System"}
	for _, l := range loads {
		names = append(names, "Writes/s, "+callers(l), "p99, ms")
	}
	t.columns("Replicated writes", "Medians of all rounds.", append(names, "Acknowledged after")...)
	var versions []string
	for i, e := range all {
		cells := []string{e.name}
		for _, turns := range results {
			rate, _, _ := of(turns[i], turns[i], rateOf)
			p99, _, _ := of(turns[i], turns[i], func(t turn) float64 { return t.p99 / 1000 })
			cells = append(cells, number(rate), number(p99))
		}
		t.line(append(cells, e.ack)...)
		if i == 0 || all[i-1].system != e.system {
			versions = append(versions, e.system+": "+e.version)
		}
	}
	fmt.Fprintf(t, "\n%s.\n", strings.Join(versions, "; "))
}

// comparison reports whether the ratio of a to b is printed, and its target with 64 callers. Every system is compared
// with itself without replicas, and the first one with the others at the same number of replicas.
func comparison(a, b, first *entrant) (target bound, printed bool) {
	_, drover := a.deployment.(*droverCluster)
	_, etcd := b.deployment.(*etcdCluster)
	if a.system == b.system {
		if drover && a.standbys == 2 {
			target = 0.4
		}
		return target, a.standbys > 0 && b.standbys == 0
	}
	if drover && etcd {
		target = 2
	}
	return target, a.system == first.system && a.standbys == b.standbys
}

func (t table) ratios(all []*entrant, loads []load, results [][][]turn) {
	names := []string{"Throughput ratio"}
	for _, l := range loads {
		names = append(names, callers(l))
	}
	t.columns("Replicated writes: ratios", "Medians of the per-round ratios.", append(names, "Target, 64 callers")...)
	for i, a := range all {
		for j, b := range all {
			target, printed := comparison(a, b, all[0])
			if !printed {
				continue
			}
			cells, verdict := []string{a.name + " to " + b.name}, ""
			for k, turns := range results {
				_, _, ratio := of(turns[i], turns[j], rateOf)
				cells = append(cells, number(ratio))
				if loads[k].Callers == 64 && target != 0 {
					verdict = fmt.Sprintf("%s: %s", target, target.verdict(ratio))
				}
			}
			t.line(append(cells, verdict)...)
		}
	}
}
