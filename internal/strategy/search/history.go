package search

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/internal/strategy/judge"
)

// history is a cluster and its steps. Its tables are never changed, so copies can share them.
type history struct {
	*profile
	nodes  []table
	shards int
	start  start
	extras table // further keys of the cluster: its rules, its limits and its time
	load   table // the workload, without rate and standbys; nil if nodes report nothing
	rate   int   // messages per second for each node

	standbys, handoff, quiet int
	rounds                   int // ends each step early, if it is not 0
	steps                    []step

	work int // an estimate of what its last play has cost
}

// start describes the first placement.
type start string

const (
	unallocated start = "unallocated"
	partly      start = "a quarter of them allocated"
	inTurn      start = "dealt to the nodes in turn"
	atRandom    start = "placed at random"
	onOneNode   start = "all on the first node"
)

// placement returns the keys for the first placement.
func (h *history) placement() table {
	t := table{"shards": h.shards}
	switch h.start {
	case inTurn:
		t["even"] = true
	case atRandom:
		t["random"] = 1
	case onOneNode:
		t["all_on"] = h.nodes[0]["name"]
	case partly:
		owners := slices.Repeat([]any{""}, h.shards)
		for shard := range (h.shards + 3) / 4 {
			owners[shard] = h.nodes[shard%len(h.nodes)]["name"]
		}
		return table{"owners": owners}
	}
	return t
}

// step is some events, after which the placement settles.
type step struct {
	events []table
	shift  int // changes which shards are busy and large
	full   any // the name of a node whose disk is nearly full, or nil
}

// largeMiB is the size of a large shard. A few of them fill a disk.
const largeMiB = 20_000

// busyRate keeps a node's processor 40 % busy.
const busyRate = 4000

// scenario returns the history as a scenario file.
func (h *history) scenario(name, comment string) string {
	var b strings.Builder
	write := func(t table) {
		for _, key := range slices.Sorted(maps.Keys(t)) {
			text := tomldoc.FormatValue(t[key])
			if items, isList := t[key].([]any); isList && len(text) > 100 && key != "owners" {
				text = "[\n"
				for _, item := range items {
					text += "  " + tomldoc.FormatValue(item) + ",\n"
				}
				text += "]"
			}
			if text != "{}" && text != "[]" && text != "0" {
				fmt.Fprintf(&b, "%s = %s\n", key, text)
			}
		}
	}
	fmt.Fprintf(&b, "# %s\n", comment)
	write(table{"name": name, "nodes": list(h.nodes)})
	write(h.placement())
	write(h.extras)
	allow := h.allow
	if h.load == nil {
		const reason = "it may wait for load reports"
		allow = with(allow, table{string(finding.UnusedNode): reason, string(finding.OverloadedNode): reason})
	}
	write(table{"config": h.settings, "allow": allow})
	shift := 0
	for _, s := range h.steps {
		shift += s.shift
		settle, load := table{"quiet": h.quiet}, table{}
		if h.load != nil {
			load = with(h.load, table{"rate": h.rate * len(h.nodes), "standby": h.standbys})
			load["seed"] = h.load["seed"].(int) + shift
		}
		if h.load != nil && s.full != nil {
			settle["full_disks"], load["size_mib"] = []any{s.full}, largeMiB
		}
		// A strategy may rightly ignore light load, or moves that cost too much.
		heavy := h.rate >= busyRate && h.load["size_mib"] == nil
		if h.load != nil && len(h.balances) > 0 && (heavy || h.balances[0] == judge.Shards) {
			settle["balances"] = h.balances
		}
		b.WriteString("\n[[step]]\nop = \"play\"\n")
		write(table{
			"events": list(s.events), "handoff": h.handoff, "rounds": h.rounds, "settle": settle, "workload": load,
		})
		b.WriteString("expect.no_findings = true\n")
	}
	return b.String()
}

// with returns a copy of a table with further keys.
func with(t, more table) table {
	out := table{}
	maps.Copy(out, t)
	maps.Copy(out, more)
	return out
}

func without(t table, keys ...string) table {
	out := maps.Clone(t)
	maps.DeleteFunc(out, func(key string, _ any) bool { return slices.Contains(keys, key) })
	return out
}

// describe returns the history in a few lines.
func (h *history) describe() (lines []string) {
	line := func(label string, parts ...string) {
		const most = 12
		if len(parts) > most {
			parts = append(parts[:most:most], fmt.Sprintf("and %d more", len(parts)-most))
		}
		if text := strings.Join(parts, ", "); text != "" {
			lines = append(lines, fmt.Sprintf("%-10s%s", label+":", text))
		}
	}
	var nodes []string
	for _, n := range h.nodes {
		nodes = append(nodes, fmt.Sprint(n["name"], details(without(n, "name"))))
	}
	line("nodes", nodes...)
	shards := []string{fmt.Sprint(h.shards), string(h.start)}
	if h.load != nil && h.standbys > 0 {
		shards = append(shards, "with "+scheduler.Count(h.standbys, "standby"))
	}
	if h.handoff > 0 {
		shards = append(shards, "a move takes "+scheduler.Count(h.handoff, "round"))
	}
	line("shards", append(shards, pairs(h.extras)...)...)
	line("config", pairs(h.settings)...)
	if h.load == nil {
		line("load", "none is reported")
	} else {
		line("load", fmt.Sprintf("%d messages/s%s", h.rate*len(h.nodes), details(without(h.load, "seed"))))
	}
	for k, s := range h.steps {
		var events []string
		if s.shift > 0 && h.load != nil {
			events = append(events, "other shards become busy and large")
		}
		if s.full != nil && h.load != nil {
			events = append(events, fmt.Sprintf("shards have %d MiB, the disk of %s is 98%% full", largeMiB, s.full))
		}
		for _, e := range s.events {
			text := fmt.Sprint(e["kind"])
			if e["node"] != nil {
				text += fmt.Sprint(" ", e["node"])
			}
			events = append(events, text+details(without(e, "round", "kind", "node")))
		}
		if len(events) == 0 {
			events = []string{"no event"}
		}
		line(fmt.Sprint("step ", k+1), events...)
	}
	return lines
}

func pairs(t table) (texts []string) {
	for _, key := range slices.Sorted(maps.Keys(t)) {
		texts = append(texts, key+" = "+tomldoc.FormatValue(t[key]))
	}
	return texts
}

func details(t table) string {
	if len(t) == 0 {
		return ""
	}
	return " (" + strings.Join(pairs(t), ", ") + ")"
}
