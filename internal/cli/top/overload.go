package top

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

const (
	mostTypes    = 5 // rows of a type on a node
	mostOutliers = 3 // of each kind
	// A shorter wait or turn is not worth a row.
	minShownSeconds = 0.01
)

// takeOverload adds what waits on the nodes. The second call fails for the read token, which is no cause for a
// warning.
func (s *Sample) takeOverload(ctx context.Context, c *client.Client) {
	var types spec.TypeLoadsView
	var outliers spec.OutliersView
	var wg sync.WaitGroup // each may wait for a silent node
	wg.Go(func() { types, _ = client.Get(ctx, c, spec.TypeLoad) })
	wg.Go(func() { outliers, _ = client.Get(ctx, c, spec.Outliers) })
	wg.Wait()
	s.Types = append([]spec.TypeLoadView{}, types.Types...)
	s.Silent = append([]sharding.NodeID{}, types.Silent...)
	s.SlowEntities = append([]spec.SlowEntityView{}, outliers.Slowest...)
	s.LargeEntities = append([]spec.LargeEntityView{}, outliers.Largest...)
	s.BackloggedEntities = append([]spec.BackloggedEntityView{}, outliers.Backlogged...)
}

// overload draws the tables of types and outliers that have rows, in at most room lines.
func (v *View) overload(s Sample, room int) (lines []string) {
	if len(s.Silent) > 0 && room > 0 {
		text := fmt.Sprintf("the backlogs of %v are unknown: no reply", s.Silent)
		lines = append(lines, v.line(yellow, text))
	}
	tables := [][][]string{typeRows(s.Types), outlierRows(s)}
	if len(tables[1]) > 1 { // the first table leaves room for a row of the second
		tables[0] = tables[0][:min(len(tables[0]), max(room-len(lines)-4, 2))]
	}
	for _, rows := range tables {
		if rows = rows[:max(min(len(rows), room-len(lines)-1), 0)]; len(rows) > 1 {
			lines = append(append(lines, ""), v.table(rows)...)
		}
	}
	return lines
}

// typeRows lists the types whose messages wait or are refused, the worst first.
func typeRows(types []spec.TypeLoadView) [][]string {
	types = slices.DeleteFunc(slices.Clone(types), func(t spec.TypeLoadView) bool {
		return t.Backlog == 0 && t.RefusalRate == 0 && t.WaitSeconds < minShownSeconds
	})
	slices.SortStableFunc(types, func(a, b spec.TypeLoadView) int {
		return cmp.Or(cmp.Compare(b.RefusalRate, a.RefusalRate), cmp.Compare(b.Backlog, a.Backlog),
			cmp.Compare(b.WaitSeconds, a.WaitSeconds))
	})
	rows := [][]string{{"TYPE", "NODE", "BACKLOG", "WAIT", "REFUSED/S", "TURNS/LIMIT"}}
	for _, t := range types[:min(len(types), mostTypes)] {
		limit := "-"
		if t.Service != nil {
			limit = fmt.Sprintf("%d/%d", t.Service.InUse, t.Service.Limit)
		}
		rows = append(rows, []string{
			string(t.Type), string(t.Node), fmt.Sprint(t.Backlog), duration(t.WaitSeconds), rate(t.RefusalRate), limit,
		})
	}
	return rows
}

// outlierRows takes from the three lists in turn, so that a short table has the first of each.
func outlierRows(s Sample) [][]string {
	rows := [][]string{{"TYPE", "SHARD", "NODE", "OUTLIER", "ENTITY"}}
	add := func(e spec.PlacedEntity, value string) {
		rows = append(rows, []string{string(e.Type), fmt.Sprint(e.Shard), string(e.Node), value, e.Shown()})
	}
	for i := range mostOutliers {
		if l := s.BackloggedEntities; i < len(l) {
			add(l[i].PlacedEntity, fmt.Sprint("backlog ", l[i].Backlog))
		}
		if l := s.SlowEntities; i < len(l) && l[i].TurnSeconds >= minShownSeconds {
			add(l[i].PlacedEntity, "turn "+duration(l[i].TurnSeconds))
		}
		if l := s.LargeEntities; i < len(l) {
			add(l[i].PlacedEntity, "size "+command.ByteSize(l[i].Bytes))
		}
	}
	return rows
}

func duration(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	if d >= time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Millisecond).String()
}
