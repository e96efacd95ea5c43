package strategy

import (
	"fmt"
	"math"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// The measures of the picture of a comparison, in pixels: the ranking, then a chart for each workload.
const (
	cmpWidth  = 900
	cmpMargin = 20
	cmpTable  = 82 // the baseline of the ranking's head
	cmpRow    = 26
	cmpBar    = 130 // at most
	cmpPlot   = 120 // the height of a chart's lines
	cmpChart  = 196 // with its title, moves and axis
	cmpAxis   = 34  // left of the lines
	cmpAcross = 3   // charts in a row
	cmpPoints = 300 // of a line, at most
)

// Where the columns of the ranking begin.
const (
	cmpName   = 74
	cmpCost   = 270
	cmpCopied = 470
	cmpMoves  = 810 // where it ends
)

// cmpStyle tells the ranks apart by both colour and dash.
const cmpStyle = `.s{fill:none;stroke-width:1.8;stroke-linejoin:round}.bold{font-weight:bold}.small{font-size:11px}
.s0{stroke:#0072b2}.f0{fill:#0072b2}.s1{stroke:#d55e00;stroke-dasharray:6 2}.f1{fill:#d55e00}
.s2{stroke:#009e73;stroke-dasharray:2 2}.f2{fill:#009e73}.s3{stroke:#cc79a7;stroke-dasharray:8 2 2 2}.f3{fill:#cc79a7}
.s4{stroke:#e69f00;stroke-dasharray:4 4}.f4{fill:#e69f00}.s5{stroke:#6e7781;stroke-dasharray:12 3}.f5{fill:#6e7781}
@media(prefers-color-scheme:dark){.s0{stroke:#56b4e9}.f0{fill:#56b4e9}.s1{stroke:#f0883e}.f1{fill:#f0883e}}
`

// picture draws the comparison.
func (r *compareResult) picture(file string) []byte {
	across := min(cmpAcross, len(r.Workloads))
	top := cmpTable + cmpRow*len(r.Strategies) + 56
	height := cmpChart + 4*len(r.Strategies)
	title := "No strategy was ranked"
	if winner := r.Strategies[0]; winner.Rank != nil {
		title = cut(winner.Label, 60) + " ranks first"
		if second := r.Strategies[1]; second.Rank != nil && *second.Rank == 1 {
			title = cut(winner.Label, 40) + " ties with " + cut(second.Label, 40)
		}
	}
	p := newPicture(cmpWidth, top+height*((len(r.Workloads)+across-1)/across), title, r.description(), cmpStyle)
	p.text(cmpMargin, 30, "title", title)
	p.text(cmpMargin, 50, "dim", cut(r.source, 130))
	r.drawRanking(p)
	p.text(cmpMargin, float64(top-14), "dim", "Lines: the fullest node's load over its fair share (1 is ideal), "+
		"or the callers' throughput. Marks below: rounds with moves.")
	width := float64(cmpWidth-cmpMargin) / float64(across)
	for i := range r.Workloads {
		r.drawChart(p, i, cmpMargin+float64(width*float64(i%across)), float64(top+height*(i/across)), width-cmpMargin)
	}
	return p.file(file, "")
}

// description tells the ranking to those who do not see the picture.
func (r *compareResult) description() string {
	var b strings.Builder
	b.WriteString(r.source + ".")
	for _, c := range r.Strategies {
		if c.Rank == nil {
			fmt.Fprintf(&b, " %s: %s.", c.Label, failure(c.Total))
		} else {
			fmt.Fprintf(&b, " Rank %d, %s: cost %.2f, imbalance %s, copied %s.", *c.Rank, c.Label, c.Total.Cost,
				meanText(c.Total.Imbalance), copiedText(c.Total))
		}
	}
	return b.String()
}

func (r *compareResult) drawRanking(p *picture) {
	p.text(cmpCost, cmpTable, "dim", "Cost (bars from 1)")
	p.text(cmpCopied, cmpTable, "dim", "Copied (share of the state)")
	p.text(cmpMoves, cmpTable, "dim end", "Moves")
	p.text(cmpWidth-cmpMargin, cmpTable, "dim end", "Undone")
	mostExcess, mostCopied := 0.05, 1.0
	for _, c := range r.Strategies {
		if c.Rank != nil {
			mostExcess = max(mostExcess, c.Total.Cost-1)
			mostCopied = max(mostCopied, float64(c.Total.AllCopied()))
		}
	}
	for i, c := range r.Strategies {
		y, class := float64(cmpTable+cmpRow*(i+1)), ""
		if c.Rank != nil && *c.Rank == 1 {
			class = "bold"
		}
		p.add(`<path class="line" d="M%d %.1fH%d"/>`, cmpMargin, y-17.5, cmpWidth-cmpMargin)
		p.text(cmpMargin, y, class, c.rankText())
		p.text(cmpName, y, class, cut(c.Label, 26))
		if c.Rank == nil {
			p.text(cmpCost, y, "loud", failure(c.Total))
			continue
		}
		p.add(`<path class="s s%d" d="M%d %.1fh28"/>`, i, cmpName-36, y-4)
		bar := func(x, share float64, text string) {
			width := max(1, math.Round(cmpBar*share))
			p.add(`<rect class="f%d" x="%.0f" y="%.0f" width="%.0f" height="12"/>`, i, x, y-10, width)
			p.text(x+width+6, y, class, text)
		}
		bar(cmpCost, (c.Total.Cost-1)/mostExcess, fmt.Sprintf("%.2f", c.Total.Cost))
		bar(cmpCopied, float64(c.Total.AllCopied())/mostCopied, copiedText(c.Total))
		p.text(cmpMoves, y, class+" end", fmt.Sprint(c.Total.Moves))
		p.text(cmpWidth-cmpMargin, y, class+" end", fmt.Sprint(c.Total.Undone))
	}
}

// point is one or more rounds of a line.
type point struct {
	value  float64 // the mean throughput, or else imbalance
	loaded bool
	moves  bool
}

// points reduces the rounds that had a workload to at most cmpPoints, and returns the events by point.
func points(run *lab.Run, rounds int, callers bool) (line []point, events map[int][]lab.Event) {
	n := min(rounds, cmpPoints)
	line, events = make([]point, n), map[int][]lab.Event{}
	counts, played := make([]float64, n), 0
	for _, r := range run.Rounds {
		if r.Load == nil {
			continue
		}
		i := played * n / rounds
		if played++; len(r.Events) > 0 {
			events[i] = append(events[i], r.Events...)
		}
		line[i].moves = line[i].moves || len(r.Moves) > 0
		x := workload.Worse(r.Load)
		if callers && r.Load.Served != nil {
			x = r.Load.Served.Throughput
		} else if callers || x == 0 {
			continue
		}
		line[i].value, line[i].loaded, counts[i] = line[i].value+x, true, counts[i]+1
	}
	for i := range line {
		line[i].value /= max(1, counts[i])
	}
	return line, events
}

// drawChart draws one workload: each ranked strategy's throughput or imbalance, and when it moved shards.
func (r *compareResult) drawChart(p *picture, index int, left, top, width float64) {
	load := r.Workloads[index]
	first := r.Strategies[0].Scores[index]
	callers, title, floor := first != nil && first.Served != nil, load.Name, 1.0
	if callers {
		title, floor = title+": replies a second", 0
	}
	p.text(left, top+12, "bold", cut(title, int(width/7.5)))
	var lines [][]point // by rank
	var events map[int][]lab.Event
	peak := 1.2
	for _, c := range r.Strategies {
		if c.Rank != nil {
			var line []point
			line, events = points(c.runs[index], load.Rounds, callers)
			for _, at := range line {
				peak = max(peak, at.value)
			}
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return
	}
	left, width, top = left+cmpAxis, width-cmpAxis, top+26
	n, bottom, step := len(lines[0]), top+cmpPlot, gridStep(peak-floor)
	steps := math.Ceil((peak - floor) / step)
	x := func(i int) float64 { return left + width*(float64(i)+.5)/float64(n) }
	y := func(value float64) float64 { return bottom - cmpPlot*(value-floor)/(steps*step) }
	for i := range int(steps) + 1 {
		level := floor + float64(float64(i)*step)
		p.add(`<path class="line" d="M%.1f %.1fh%.1f"/>`, left, y(level), width)
		p.text(left-6, y(level)+4, "dim small end", levelText(level))
	}
	for i := range n {
		if len(events[i]) > 0 {
			p.add(`<path class="strong" stroke-dasharray="2 3" d="M%.1f %.1fV%.1f"><title>%s</title></path>`,
				x(i), top, bottom, svgText(cut(eventsText(events[i]), textLine)))
		}
	}
	for rank := len(lines) - 1; rank >= 0; rank-- { // the winner on top
		var line, marks strings.Builder
		pen, mark := "M", max(1, width/float64(n)-1)
		for i, at := range lines[rank] {
			if at.moves {
				fmt.Fprintf(&marks, "M%.1f %.0fh%.1fv3h-%.1fz", x(i)-float64(mark/2), bottom+5+float64(4*rank),
					mark, mark)
			}
			if !at.loaded {
				pen = "M"
				continue
			}
			fmt.Fprintf(&line, "%s%.1f %.1f", pen, x(i), y(at.value))
			pen = "L"
		}
		p.add(`<path class="s s%d" d="%s"/><path class="f%d" d="%s"/>`, rank, line.String(), rank, marks.String())
	}
	axis := bottom + float64(4*len(lines)) + 18
	p.text(left, axis, "dim small", "round 1")
	p.text(left+width, axis, "dim small end", fmt.Sprint(load.Rounds))
}

// levelText keeps the label of a grid line short.
func levelText(level float64) string {
	switch {
	case level >= 1e6:
		return fmt.Sprintf("%.4gM", level/1e6)
	case level >= 1e3:
		return fmt.Sprintf("%.4gk", level/1e3)
	}
	return fmt.Sprintf("%.4g", level)
}

// gridStep returns a round distance between grid lines that covers a span in at most four steps.
func gridStep(span float64) float64 {
	for unit := 0.1; ; unit *= 10 {
		for _, factor := range []float64{1, 2, 5} {
			if step := unit * factor; 4*step >= span {
				return step
			}
		}
	}
}
