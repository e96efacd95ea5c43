package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
)

// metrics has a row for each metric, with the nodes in descending order. A short screen has the first few.
func (v *View) metrics(nodes []Node) []string {
	type value struct {
		node string
		of   *uint64
	}
	byName := map[[2]string][]value{}
	for _, n := range nodes {
		for _, m := range n.Metrics {
			name := [2]string{string(m.Type), m.Name}
			byName[name] = append(byName[name], value{string(n.Node), m.Value})
		}
	}
	if len(byName) == 0 {
		return nil
	}
	var rows [][]string
	for name, values := range byName {
		slices.SortStableFunc(values, func(a, b value) int { return cmp.Compare(orZero(b.of), orZero(a.of)) })
		var cells []string
		for _, x := range values {
			cells = append(cells, x.node+"="+figure(x.of))
		}
		rows = append(rows, []string{name[0], name[1], strings.Join(cells, " ")})
	}
	slices.SortFunc(rows, slices.Compare)
	if v.height > 0 {
		rows = rows[:min(len(rows), v.height/6)]
	}
	return append([]string{""}, v.table(slices.Insert(rows, 0, []string{"TYPE", "METRIC", "NODES"}))...)
}

func shardMetrics(s spec.ShardLoadView) string {
	var cells []string
	for _, name := range slices.Sorted(maps.Keys(s.Metrics)) {
		cells = append(cells, fmt.Sprint(name, "=", s.Metrics[name]))
	}
	return strings.Join(cells, " ")
}
