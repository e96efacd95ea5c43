package strategy

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/pluginapi"
)

// What people are shown of a simulation, at most.
const (
	textColumns = 72 // of one or more rounds
	textNodes   = 30
	textLine    = 160 // letters of what happens in a round
)

// timeline is a run as it is drawn: columns of one or more rounds, and a lane for each node.
type timeline struct {
	columns []column
	per     int // rounds a column
	lanes   []lane
	others  int // nodes without a lane
	top     int // shards that fill a lane
}

// column is some rounds; the first has none and is the beginning.
type column []lab.Round

// lane is what a node has in each column.
type lane struct {
	node     string
	cells    []cell
	last     string // shards at the end; "gone"
	standbys int    // at the end
}

// withStandbys returns what the node has at the end, with a noun for its standbys.
func (l *lane) withStandbys(noun string) string {
	if l.standbys == 0 {
		return l.last
	}
	return fmt.Sprintf("%s + %d%s", l.last, l.standbys, noun)
}

// cell is the round of a column in which a node has the most shards.
type cell struct {
	there, candidate bool
	shards           int     // also those that wait for the node
	part             float64 // of the shards, by the goal or by weight, of a candidate
}

// timeline cuts the run into columns and picks the nodes that have lanes: those that events are about, then those that
// were furthest from their part.
func (r *simulateResult) timeline(mostColumns, mostLanes int) *timeline {
	t := &timeline{columns: []column{nil}, per: max(1, (len(r.Rounds)+mostColumns-2)/(mostColumns-1))}
	for rounds := range slices.Chunk(r.Rounds, t.per) {
		t.columns = append(t.columns, rounds)
	}
	lanes, off, index := []lane{}, map[string]float64{}, map[string]int{}
	var goal *lab.GoalReport // the latest
	if len(r.Rounds) > 0 {
		goal = r.Rounds[0].Goal
	}
	add := func(at int, nodes []lab.NodeShare) {
		weights, candidates := uint64(0), 0
		for _, n := range nodes {
			if n.Candidate {
				weights, candidates = weights+n.Weight, candidates+1
			}
		}
		for _, n := range nodes {
			i, known := index[n.Node]
			if !known {
				i, index[n.Node] = len(lanes), len(lanes)
				lanes = append(lanes, lane{node: n.Node, cells: make([]cell, len(t.columns)), last: "gone"})
			}
			c := cell{there: true, candidate: n.Candidate, shards: n.Shards + n.Waiting}
			switch {
			case !n.Candidate:
			case goal != nil && goal.Measure == string(pluginapi.MeasureNone):
				c.part = float64(c.shards)
			case goal != nil && goal.Uneven:
				c.part = float64(r.Shards) * goal.Shares[n.Node]
			case weights > 0:
				c.part = float64(r.Shards) * float64(n.Weight) / float64(weights)
			default:
				c.part = float64(r.Shards) / float64(candidates)
			}
			off[n.Node] = max(off[n.Node], float64(c.shards)-c.part, c.part-float64(c.shards))
			if now := &lanes[i].cells[at]; !now.there || c.shards >= now.shards {
				*now = c
			}
		}
	}
	add(0, r.Start)
	for i, rounds := range t.columns {
		for _, round := range rounds {
			goal = cmp.Or(round.Goal, goal)
			add(i, round.Nodes)
			for _, e := range round.Events {
				off[e.Node] += float64(r.Shards) // before all others
			}
		}
	}
	for _, n := range r.last() {
		lanes[index[n.Node]].last = fmt.Sprint(n.Shards + n.Waiting)
		lanes[index[n.Node]].standbys = n.Standbys
	}
	slices.SortFunc(lanes, func(a, b lane) int {
		return cmp.Or(cmp.Compare(off[b.node], off[a.node]),
			cmp.Compare(a.node, b.node))
	})
	if t.others = len(lanes) - mostLanes; t.others > 0 {
		lanes = lanes[:mostLanes]
	}
	slices.SortFunc(lanes, func(a, b lane) int { return cmp.Compare(a.node, b.node) })
	t.lanes = lanes
	t.top = t.scale()
	return t
}

// last is what nodes have at the end.
func (r *simulateResult) last() []lab.NodeShare {
	if n := len(r.Rounds); n > 0 {
		return r.Rounds[n-1].Nodes
	}
	return r.Start
}

// scale is the most shards that a node has, or twice the usual part if that is less: where all shards are on one of
// many nodes the others would be flat.
func (t *timeline) scale() int {
	most := 1
	var parts []float64
	for _, l := range t.lanes {
		for _, c := range l.cells {
			if most = max(most, c.shards); c.part > 0 {
				parts = append(parts, c.part)
			}
		}
	}
	if len(parts) == 0 {
		return most
	}
	slices.Sort(parts)
	return max(1, min(most, int(2*parts[len(parts)/2]+0.5)))
}

// stretch is the time from events, or from the beginning, to the next ones.
type stretch struct {
	from, to     int // its first and last round
	events       string
	moves, homes int
	rounds       int  // up to the last change
	settled      bool // the strategy had nothing left to move
	cycle        *lab.Cycle
	last         *lab.Round
}

func (r *simulateResult) stretches() (all []stretch) {
	for i := range r.Rounds {
		round := &r.Rounds[i]
		if i == 0 || len(round.Events) > 0 {
			all = append(all, stretch{from: round.Number, events: eventsText(round.Events)})
		}
		s := &all[len(all)-1]
		s.moves, s.homes, s.last, s.settled, s.to = s.moves+len(round.Moves), s.homes+len(round.Homes), round,
			len(round.Moves)+len(round.Standbys) == 0, round.Number
		if len(round.Moves)+len(round.Homes)+len(round.Standbys) > 0 {
			s.rounds = round.Number - s.from + 1
		}
		for j := range r.Cycles {
			if c := &r.Cycles[j]; c.From+c.Length == round.Number {
				s.cycle = c
			}
		}
	}
	return all
}

// took says for how long shards went from node to node.
func (s *stretch) took() string {
	switch text := command.Counted(s.rounds, "round"); {
	case s.rounds == 0:
		return "-"
	case s.cycle != nil:
		return text + ", oscillates"
	case !s.settled:
		return text + ", not settled"
	default:
		return text
	}
}

func eventsText(events []lab.Event) string {
	texts := make([]string, len(events))
	for i, e := range events {
		texts[i] = e.String()
	}
	return printable(strings.Join(texts, "; "))
}

// ending says how it went on with the strategy, in one line.
func (r *simulateResult) ending() string {
	end := fmt.Sprintf("settled in round %d", r.Settled)
	if r.Settled < 0 {
		end = fmt.Sprintf("not settled in %s", command.Counted(len(r.Rounds), "round"))
	}
	if len(r.Cycles) > 0 {
		c := r.Cycles[0]
		end = fmt.Sprintf("OSCILLATES: after round %d the placement repeats that after round %d, with no event in "+
			"between", c.From+c.Length, c.From)
	}
	failed, standbys := 0, 0
	for _, round := range r.Rounds {
		failed, standbys = failed+len(round.Failures), standbys+len(round.Standbys)
	}
	if failed > 0 {
		end = fmt.Sprintf("FAILED: %s; %s", command.Counted(failed, "call"), end)
	}
	moves := command.Counted(r.Moves, "move")
	if standbys > 0 {
		moves += ", " + command.Counted(standbys, "standby move")
	}
	return fmt.Sprintf("%s; %s, %s", end, moves, command.Counted(r.Homes, "allocation"))
}

// print writes the result for people.
func (r *simulateResult) print(w io.Writer, name string) error {
	var b strings.Builder
	line := func(key, format string, args ...any) { fmt.Fprintf(&b, "%-9s %s\n", key, fmt.Sprintf(format, args...)) }
	r.head(line, name, r.Digest)
	if r.Verdict == host.VerdictRefused {
		return command.WriteText(w, b.String())
	}
	line("result", "%s", r.ending())
	if len(r.Cycles) > 0 {
		for _, text := range r.Trail() {
			line("", "%s", printable(cut(text, textLine)))
		}
	}
	if r.Memo && r.Load == nil && r.Settled >= 0 {
		line("memo", "the strategy keeps one, so it may still move after round %d: to see, raise --rounds or the "+
			"scenario's rounds", len(r.Rounds))
	}
	if r.Load != nil {
		line("cost", "copied: %s; moves undone: %d", copiedText(r.Load), r.Load.Undone)
	}
	if r.Load != nil && r.Load.Disrupted > 0 {
		line("", "disrupted without a copy: %s", disruptedText(r.Load))
	}
	if text := trafficText(r.Load); text != "" {
		line("traffic", "%s", text)
	}
	if r.Goal != nil {
		line("goal", "%s", printable(r.Goal.String()))
	}
	for _, f := range r.Warnings {
		line("warning", "%s: %s", f.Name, printable(f.Detail))
	}
	for _, f := range r.Findings {
		line("finding", "%s: %s", f.Name, printable(f.Detail))
	}
	if r.Load != nil && r.Load.Deferred > 0 {
		line("", "the copy budget deferred %s", command.Counted(r.Load.Deferred, "move"))
	}
	if r.Load != nil && r.Load.Served != nil {
		cells := servedCells(r.Load.Served)
		line("callers", "throughput: %s; p99: %s; failed: %s", cells[0], cells[1], cells[2])
	}
	if r.first != 0 {
		line("shards", "numbered from 0, as the strategy sees them: 0 is %d of the file", r.first)
	}
	b.WriteString(r.traces)
	t := r.timeline(textColumns, textNodes)
	var shares command.GoalColumn
	if r.Goal != nil && r.Goal.Uneven {
		shares = r.Goal.Shares
	}
	tables := []func(row func(...string)){func(row func(...string)) {
		row("NODE", fmt.Sprintf("ROUNDS 0 TO %d", len(r.Rounds)), "SHARDS", shares.Head())
		for _, l := range t.lanes {
			row(l.node, l.sparkline(t.top), l.withStandbys(" standbys"), shares.Cell(l.node))
		}
		if t.others > 0 {
			row(fmt.Sprintf("and %s, closer to their fair share", command.Counted(t.others, "node")))
		}
	}, func(row func(...string)) {
		row("ROUND", "EVENTS", "ALLOCATIONS", "MOVES", "TOOK", "IMBALANCE", "UNALLOCATED")
		for _, s := range r.stretches() {
			row(fmt.Sprint(s.from), command.OrDash(s.events), fmt.Sprint(s.homes), fmt.Sprint(s.moves), s.took(),
				fmt.Sprint(s.last.Imbalance), fmt.Sprint(s.last.Homeless))
		}
	}}
	if r.Load != nil {
		tables = append(tables, func(row func(...string)) { r.loadRows(t, row) })
	}
	if r.Load != nil && r.Load.Served != nil {
		tables = append(tables, func(row func(...string)) { r.servedRows(t, row) })
	}
	for _, rows := range tables {
		b.WriteByte('\n')
		if err := command.Table(&b, rows); err != nil {
			return err
		}
	}
	r.printLog(&b)
	return command.WriteText(w, b.String())
}

// sparkline draws a lane in a line of text: a blank where the node is not there, a dot where it has no shard.
func (l *lane) sparkline(top int) string {
	const levels = "▁▂▃▄▅▆▇█"
	var b strings.Builder
	for _, c := range l.cells {
		switch {
		case !c.there:
			b.WriteByte(' ')
		case c.shards == 0:
			b.WriteByte('.')
		default:
			b.WriteRune([]rune(levels)[min((c.shards*8-1)/top, 7)])
		}
	}
	return b.String()
}
