package search

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/pluginapi"
)

// This file writes a history as a scenario file, and as text for people.

// table is a table of a scenario file.
type table = map[string]any

// omitEmpty removes the keys that have a zero value.
func omitEmpty(t table) table {
	maps.DeleteFunc(t, func(_ string, v any) bool {
		return slices.Contains([]string{"{}", "[]", `""`, "0", "0.0", "false"}, tomldoc.FormatValue(v))
	})
	return t
}

func list[T any](items []T) []any { return listOf(items, func(item T) any { return item }) }

func listOf[T, V any](items []T, convert func(T) V) []any {
	out := make([]any, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}
	return out
}

// properties returns all keys but the name.
func (n node) properties() table {
	tags := table{}
	for _, tag := range n.tags {
		tags[tag.Key] = tag.Value
	}
	t := table{"zone": n.zone, "version": n.version, "weight": n.weight, "roles": list(n.roles), "tags": tags}
	if n.state != pluginapi.StateUnknown {
		t["state"] = n.state.String()
	}
	if c := n.coord; len(c.Vec) > 0 {
		t["coord"] = table{"vector": list(c.Vec), "error": c.Error, "height": c.Height}
	}
	if o := n.other; o.shards > 0 {
		t["load"] = table{"shards": o.shards, "other_rate": o.rate, "other_work": o.work}
	}
	return omitEmpty(t)
}

func (n node) table() table {
	if n.like != nil && len(n.coord.Vec) == 0 {
		n.coord = n.like.Coord
	}
	if n.like != nil && len(n.roles) == 0 {
		n.roles = n.like.Roles
	}
	t := n.properties()
	t["name"] = n.name
	if n.like != nil {
		load := table{ // the simulation supplies the other figures
			"mem": 400, "depth": 2, "read": 100_000, "write": 100_000, "other_work": 0, "busy": 100_000,
			"handled": 1_000_000, "service_time": 100, "delay": 20, "failures": 0,
		}
		other, _ := t["load"].(table)
		maps.Copy(load, other)
		t["addr"], t["incarnation"], t["load"] = n.like.Addr, n.like.Incarnation, load
	}
	return t
}

func (n node) String() string { return n.name + details(n.properties()) }

// properties returns all keys but the round, the kind and the node.
func (e event) properties() table {
	t := e.node.properties()
	t["shards"] = list(e.shards)
	return omitEmpty(t)
}

func (e event) table() table {
	t := e.properties()
	t["round"], t["kind"], t["node"] = e.round, e.kind.String(), e.node.name
	return omitEmpty(t)
}

func (e event) String() string {
	return strings.TrimSpace(e.kind.String()+" "+e.node.name) + details(e.properties())
}

// table returns all keys but the seed.
func (w *workload) table() table {
	t := omitEmpty(table{
		"preset": w.preset, "size_skew": w.sizeSkew, "hot_share": w.hotShare, "hot_shards": w.hotShards,
		"entities": w.entities,
	})
	if w.sizeMiB != nil {
		t["size_mib"] = *w.sizeMiB
	}
	if w.hotShards > 0 {
		t["shift_every"] = 100_000 // never within a step
	}
	return t
}

// placement returns the keys for the first placement.
func (h *history) placement() table {
	t := table{"shards": h.shards}
	switch h.start {
	case inTurn:
		t["even"] = true
	case atRandom:
		t["random"] = 1
	case onOneNode:
		t["all_on"] = h.nodes[0].name
	case partly:
		owners := slices.Repeat([]any{""}, h.shards)
		for shard := range (h.shards + 3) / 4 {
			owners[shard] = h.nodes[shard%len(h.nodes)].name
		}
		return table{"owners": owners}
	}
	return t
}

// hostKeys returns the cluster's rules, its limits and its time.
func (h *history) hostKeys() table {
	t := table{"require": h.rules.require, "now": h.now, "limits": omitEmpty(table{"moves": h.maxMoves})}
	t["stoppable"] = h.stoppable
	if h.rules.prefer != "" {
		t["prefer"] = []any{h.rules.prefer}
	}
	return omitEmpty(t)
}

func (h *history) allowed() table {
	allow := table{}
	for name, reason := range h.allow { // unordered: into a map
		allow[name] = reason
	}
	if h.load == nil {
		const reason = "it may wait for load reports"
		allow[string(finding.UnusedNode)], allow[string(finding.OverloadedNode)] = reason, reason
	}
	return allow
}

// stepKeys returns those of the step with index k.
func (h *history) stepKeys(k int) table {
	s := h.steps[k]
	settle := omitEmpty(table{"quiet": h.quiet, "small_types": h.smallTypes && k == 0})
	t := table{"events": listOf(s.events, event.table), "handoff": h.handoff, "rounds": h.rounds, "settle": settle}
	if h.load == nil {
		return t
	}
	load, seed := h.loadKeys(), h.load.seed
	for _, earlier := range h.steps[:k+1] {
		seed += earlier.shift
	}
	load["rate"], load["standby"], load["seed"] = h.rate*len(h.nodes), h.standbys, seed
	if s.fullDisk != "" {
		settle["full_disks"], load["size_mib"] = []any{s.fullDisk}, largeMiB
	}
	// A strategy may rightly ignore light load, or moves that cost too much.
	heavy := h.rate >= busyRate && h.load.sizeMiB == nil
	if len(h.balances) > 0 && (heavy || h.balances[0] == judge.Shards) {
		settle["balances"] = list(h.balances)
	}
	t["workload"] = load
	return t
}

// scenario returns the history as a scenario file.
func (h *history) scenario(name, comment string) string {
	var b strings.Builder
	write := func(t table) {
		for _, key := range slices.Sorted(maps.Keys(omitEmpty(t))) {
			text := tomldoc.FormatValue(t[key])
			if items, isList := t[key].([]any); isList && len(text) > 100 && key != "owners" {
				text = "[\n"
				for _, item := range items {
					text += "  " + tomldoc.FormatValue(item) + ",\n"
				}
				text += "]"
			}
			fmt.Fprintf(&b, "%s = %s\n", key, text)
		}
	}
	fmt.Fprintf(&b, "# %s\n", comment)
	write(table{"name": name, "nodes": listOf(h.nodes, node.table)})
	write(h.placement())
	write(h.hostKeys())
	write(table{"config": h.settings, "allow": h.allowed()})
	for k := range h.steps {
		b.WriteString("\n[[step]]\nop = \"play\"\n")
		write(h.stepKeys(k))
		b.WriteString("expect.no_findings = true\n")
	}
	return b.String()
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
		nodes = append(nodes, n.String())
	}
	line("nodes", nodes...)
	shards := []string{fmt.Sprint(h.shards), string(h.start)}
	if h.load != nil && h.standbys > 0 {
		shards = append(shards, "with "+scheduler.Count(h.standbys, "standby"))
	}
	if h.handoff > 0 {
		shards = append(shards, "a move takes "+scheduler.Count(h.handoff, "round"))
	}
	line("shards", append(shards, pairs(h.hostKeys())...)...)
	line("config", pairs(h.settings)...)
	if h.load == nil {
		line("load", "none is reported")
	} else {
		line("load", fmt.Sprintf("%d messages/s%s", h.rate*len(h.nodes), details(h.loadKeys())))
	}
	for k, s := range h.steps {
		var events []string
		if s.shift > 0 && h.load != nil {
			events = append(events, "other shards become busy and large")
		}
		if s.fullDisk != "" && h.load != nil {
			events = append(events,
				fmt.Sprintf("shards have %v MiB, the disk of %s is 98%% full", largeMiB, s.fullDisk))
		}
		for _, e := range s.events {
			events = append(events, e.String())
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
