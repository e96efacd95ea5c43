package strategy

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/cli/command"
)

// The measures of the picture of a simulation, in pixels: a lane a node, figures of the rounds below, time from left
// to right.
const (
	simLeft    = 130 // for names
	simWidth   = 960
	simRight   = 80  // for figures
	simTop     = 84  // for title and legend
	simLine    = 16  // of text
	simNodes   = 520 // for all lanes
	simLane    = 59  // at most
	simTall    = 18  // of a lane whose height tells how many shards; in a lower one the colour does
	simStrip   = 34
	simColumns = 480
	simLanes   = 104
	simLabels  = 6 // lines of events
)

const simStyle = `.part{fill:#d4e3f1}.has{fill:#0072b2}.over{fill:#e69f00}.out{fill:#6e7781}.bar{fill:#8c959f}.cycle{fill:#b3261e;opacity:.13}.in{fill:#fff}.small{font-size:10px}.hit{fill-opacity:0}
path{shape-rendering:crispEdges}
@media(prefers-color-scheme:dark){.part{fill:#1c3347}.has{fill:#56b4e9}.out{fill:#8c959f}.bar{fill:#6e7681}.cycle{fill:#ff8f85;opacity:.2}.in{fill:#000}}
`

// simulateScript makes a page of the picture in which a round can be picked.
//
//go:embed simulate.html
var simulateScript string

// strip is a figure of each round.
type strip struct {
	name string
	of   func(*lab.Round) int
}

func (r *simulateResult) strips() []strip {
	all := []strip{
		{"moves", func(r *lab.Round) int { return len(r.Moves) }},
		{"allocations", func(r *lab.Round) int { return len(r.Homes) }},
		{"imbalance", func(r *lab.Round) int { return r.Imbalance }},
	}
	optional := []strip{{"load imbalance", loadImbalance}}
	if r.Load != nil {
		optional = append(workloadStrips(), servedStrips()...)
	}
	for _, s := range append(optional,
		strip{"without an owner", func(r *lab.Round) int { return r.Homeless }},
		strip{"failed calls", func(r *lab.Round) int { return len(r.Failures) }},
	) {
		if slices.ContainsFunc(r.Rounds, func(r lab.Round) bool { return s.of(&r) > 0 }) {
			all = append(all, s)
		}
	}
	return all
}

// loadImbalance is how many messages a second the busiest candidate has more than the idlest, as far as known.
func loadImbalance(r *lab.Round) int {
	var rates []uint64
	for _, n := range r.Nodes {
		if n.Candidate {
			rates = append(rates, n.Rate)
		}
	}
	if len(rates) == 0 {
		return 0
	}
	return int(slices.Max(rates) - slices.Min(rates))
}

// drawing is a picture, with its timeline and where things are.
type drawing struct {
	*picture
	*timeline

	stretches []stretch
	rows      int         // of events
	pitch     int         // from lane to lane
	data      pictureData // for a page
}

// pictureData is what a page shows of the column that is picked.
type pictureData struct {
	Left   int        `json:"left"` // of the first column, in pixels
	Width  int        `json:"width"`
	Says   []string   `json:"says"`   // by column
	Values [][]string `json:"values"` // by lane, then strip, and column
}

// x is the left edge of a column, and the right one of that before.
func (d *drawing) x(column int) float64 {
	return simLeft + simWidth*float64(column)/float64(len(d.columns))
}

// column is that of a round.
func (d *drawing) column(round int) int { return (round + d.per - 1) / d.per }

// picture draws the run.
func (r *simulateResult) picture(file, strategy, name string) []byte {
	d := &drawing{timeline: r.timeline(simColumns, simLanes), stretches: r.stretches(),
		data: pictureData{Left: simLeft, Width: simWidth}}
	strategy = filepath.Base(strategy)
	title := strategy + ": shards per node over time"
	if name != "" {
		title = strategy + ": " + name
	}
	labels := d.labels()
	d.pitch = min(simLane, simNodes/max(1, len(d.lanes)))
	strips := r.strips()
	top := simTop + simLine*d.rows + 6
	below := top + d.pitch*len(d.lanes) + simLine*min(1, max(0, d.others))
	bottom := below + (simStrip+simLine)*len(strips)
	d.picture = newPicture(simLeft+simWidth+simRight, bottom+24, title, r.description(d.stretches), simStyle)
	d.text(14, 26, "title", title)
	class := "dim"
	if len(r.Cycles) > 0 || r.Error != nil {
		class = "loud"
	}
	d.text(14, 46, class, r.ending())
	d.legend(66)
	d.text(simLeft+simWidth+8, float64(top-6), "dim small when", "at the end")
	for _, s := range d.stretches {
		if s.cycle != nil {
			x := d.x(d.column(s.cycle.From + 1))
			d.add(`<rect class="cycle" x="%.1f" y="%d" width="%.1f" height="%d"/>`, x, top, d.x(d.column(s.to)+1)-x,
				bottom-top)
		}
	}
	for _, l := range labels {
		d.add(`<path class="strong" stroke-dasharray="2 2" d="M%.1f %dV%d"/>`, l.x, simTop+simLine*l.row, bottom)
	}
	for _, l := range labels { // on a ground that hides the lines behind
		x, from, class := l.x+4, l.x+2, ""
		if l.left {
			x, from, class = l.x-4, l.x-l.width, "end"
		}
		y := simTop + simLine*l.row
		d.add(`<rect class="ground" x="%.1f" y="%d" width="%.1f" height="%d"/><text class="%s" x="%.1f" y="%d">%s <tspan class="dim">%s</tspan></text>`,
			from, y, l.width-2, simLine-2, class, x, y+10, svgText(l.text), l.cost)
	}
	for i := range d.lanes {
		d.lane(i, top+d.pitch*i)
	}
	if d.others > 0 {
		d.text(simLeft, float64(below-4), "dim",
			fmt.Sprintf("and %s, closer to their fair share", command.Counted(d.others, "node")))
	}
	for i, s := range strips {
		d.strip(s, below+(simStrip+simLine)*(i+1))
	}
	d.axis(bottom + simLine)
	for i := range d.columns {
		d.data.Says = append(d.data.Says, d.says(i))
	}
	data, err := json.Marshal(d.data) // it escapes what could end a script
	if err != nil {
		panic(err) // texts and numbers
	}
	return d.file(file, strings.Replace(simulateScript, "DATA", string(data), 1))
}

// description tells the picture to those who do not see it.
func (r *simulateResult) description(all []stretch) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s.", r.ending())
	for _, s := range all {
		fmt.Fprintf(&b, " Round %d, %s: %s; imbalance %d.", s.from, command.OrDash(s.events), s.cost(),
			s.last.Imbalance)
	}
	return b.String()
}

// cost says what events have led to.
func (s *stretch) cost() string {
	var parts []string
	if s.homes > 0 {
		parts = append(parts, command.Counted(s.homes, "allocation"))
	}
	if s.moves > 0 {
		parts = append(parts, command.Counted(s.moves, "move"))
	}
	if len(parts) == 0 {
		return "no move"
	}
	return strings.Join(append(parts, s.took()), ", ")
}

func (d *drawing) legend(y float64) {
	x := 14.0
	says := [4]string{"shards, up to the node's fair share", "above it", "missing",
		"on a node that is draining, leaving or down"}
	if d.pitch < simTall {
		says = [4]string{"the node has its fair share; paler: less", "more", "no shard",
			"the node is draining, leaving or down"}
	}
	for i, class := range [...]string{"has", "over", "part", "out"} {
		d.add(`<rect class="%s" x="%.0f" y="%.0f" width="12" height="12"/>`, class, x, y-10)
		d.text(x+17, y, "", says[i])
		x += 30 + letter*float64(len(says[i]))
	}
}

// letter is the width of one, about.
const letter = 6.8

// label is a text at a line that marks events.
type label struct {
	x, width   float64
	row        int
	left       bool // it stands left of the line
	text, cost string
}

// labels gives each event a place where its text covers no other, and says what it has led to where there is room.
func (d *drawing) labels() (labels []label) {
	free := make([]float64, simLabels) // from where on a row is
	for i, s := range d.stretches {
		if s.events == "" {
			continue
		}
		l := label{x: d.x(d.column(s.from)), text: cut(s.events, 50), cost: s.cost()}
		end := float64(simLeft + simWidth)
		next := end
		if i+1 < len(d.stretches) {
			next = d.x(d.column(d.stretches[i+1].from))
		}
		width := letter * float64(len([]rune(l.text))+1)
		switch full := width + letter*float64(len(l.cost)); {
		case l.x+full < next:
			width = full
		case next == end && l.x-full-letter > slices.Max(free):
			l.left = true
		default:
			l.cost, l.left = "", l.x+width > end+simRight
		}
		l.row = slices.IndexFunc(free, func(from float64) bool { return from <= l.x })
		for row := range free { // better one where its line crosses no text below
			if slices.Max(free[row:]) <= l.x {
				l.row = row
				break
			}
		}
		if l.row < 0 { // too many: the line alone
			l.row, l.text, width = simLabels-1, "", 2
		}
		l.width, free[l.row] = width, max(free[l.row], l.x+width)
		d.rows = max(d.rows, l.row+1)
		labels = append(labels, l)
	}
	return labels
}

// boxes collects rectangles of one look.
type boxes struct{ strings.Builder }

func (b *boxes) box(x0, x1, y0, y1 float64) {
	if y1 > y0 {
		fmt.Fprintf(b, "M%.1f %.1fH%.1fV%.1fH%.1fZ", x0, y0, x1, y1, x0)
	}
}

// lane draws what a node has.
func (d *drawing) lane(i, y int) {
	l := &d.lanes[i]
	height := float64(d.pitch - 1)
	if d.pitch >= simTall {
		height -= 2
	}
	bottom := float64(y) + height
	most, values := 0, make([]string, len(l.cells))
	for j, c := range l.cells {
		if c.there {
			values[j] = fmt.Sprint(c.shards)
		}
		most = max(most, c.shards)
	}
	d.data.Values = append(d.data.Values, values)
	d.add(`<g class="lane" data-node="%s"><title>%s: %s at the end, %d at most</title><rect class="hit" x="%d" y="%d" width="%d" height="%d"/>`,
		svgText(l.node), svgText(l.node), l.withStandbys(" standbys"), most, simLeft, y, simWidth, d.pitch)
	if d.pitch >= simTall {
		d.areas(l, bottom, height)
	} else {
		d.shades(l, bottom, height)
	}
	if every := (10 + d.pitch - 1) / d.pitch; i%every == 0 {
		size := min(12, max(9, d.pitch))
		middle := float64(y) + height/2 + float64(size)*.35
		d.add(`<text class="end" x="%d" y="%.1f" font-size="%d">%s</text><text class="now" data-row="%d" x="%d" y="%.1f" font-size="%d">%s</text>`,
			simLeft-8, middle, size, svgText(cut(l.node, 18)), i, simLeft+simWidth+8, middle, size,
			l.withStandbys(""))
	}
	d.add("</g>")
}

// areas draws a lane whose height tells how many shards there are, and writes numbers into it.
func (d *drawing) areas(l *lane, bottom, height float64) {
	var part, has, over, out boxes
	level := func(shards float64) float64 { return bottom - min(shards/float64(d.top), 1)*height }
	for i, j := range runs(l.cells) {
		c, x0, x1 := l.cells[i], d.x(i), d.x(j)
		shards := float64(c.shards)
		if c.candidate {
			part.box(x0, x1, level(c.part), level(min(shards, c.part)))
			has.box(x0, x1, level(min(shards, c.part)), bottom)
			over.box(x0, x1, level(shards), level(min(shards, c.part)))
		} else if c.there {
			out.box(x0, x1, level(shards), bottom)
		}
	}
	d.add(`<path class="line" d="M%d %.1fH%d"/><path class="part" d="%s"/><path class="has" d="%s"/><path class="over" d="%s"/><path class="out" d="%s"/>`,
		simLeft, bottom+.5, simLeft+simWidth, part.String(), has.String(), over.String(), out.String())
	for _, s := range d.stretches {
		last := d.column(s.to)
		c, x := l.cells[last], d.x(last+1)
		inside := float64(c.shards) // of one colour
		if c.candidate {
			inside = min(inside, c.part)
		}
		if bottom-level(inside) > 13 && x-d.x(d.column(s.from)) > 30 {
			d.text(x-4, bottom-4, "in end", fmt.Sprint(c.shards))
		}
	}
}

// shades draws a lane whose colour tells how near the node is to its part.
func (d *drawing) shades(l *lane, bottom, height float64) {
	looks := []struct {
		most          float64 // shards for each of its part
		class, opaque string
		boxes
	}{
		{most: .01, class: "part", opaque: "1"}, {most: .25, class: "has", opaque: ".35"},
		{most: .5, class: "has", opaque: ".5"}, {most: .75, class: "has", opaque: ".65"},
		{most: .9, class: "has", opaque: ".8"}, {most: 1.1, class: "has", opaque: "1"},
		{most: 1.5, class: "over", opaque: ".6"}, {most: math.Inf(1), class: "over", opaque: "1"},
		{class: "out", opaque: "1"},
	}
	for i, j := range runs(l.cells) {
		c := l.cells[i]
		look := len(looks) - 1
		if c.candidate {
			look = 0
			for float64(c.shards) > c.part*looks[look].most {
				look++
			}
		}
		if c.candidate || c.shards > 0 {
			looks[look].box(d.x(i), d.x(j), bottom-height, bottom)
		}
	}
	for i := range looks {
		if look := &looks[i]; look.Len() > 0 {
			d.add(`<path class="%s" fill-opacity="%s" d="%s"/>`, look.class, look.opaque, look.String())
		}
	}
}

// runs gives the bounds of equal cells that follow each other.
func runs(cells []cell) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for i, j := 0, 0; i < len(cells); i = j {
			for j = i + 1; j < len(cells) && cells[j] == cells[i]; j++ {
			}
			if !yield(i, j) {
				return
			}
		}
	}
}

// strip draws a figure of each round; where a column has several it is the highest.
func (d *drawing) strip(s strip, y int) {
	most, peak, last := 0, 0, 0
	values, texts := make([]int, len(d.columns)), make([]string, len(d.columns))
	for i, rounds := range d.columns {
		for j := range rounds {
			last = s.of(&rounds[j])
			values[i] = max(values[i], last)
		}
		if values[i] > most {
			most, peak = values[i], i
		}
		texts[i] = fmt.Sprint(values[i])
	}
	d.data.Values = append(d.data.Values, texts)
	bottom := float64(y)
	var bars boxes
	for i, v := range values {
		if v > 0 {
			bars.box(d.x(i), d.x(i+1), bottom-simStrip*float64(v)/float64(most), bottom)
		}
	}
	d.add(`<path class="line" d="M%d %.1fH%d"/><path class="bar" d="%s"/>`, simLeft, bottom+.5, simLeft+simWidth,
		bars.String())
	d.text(simLeft-8, bottom-8, "end", s.name)
	d.add(`<text class="now" data-row="%d" x="%d" y="%.1f">%d</text>`, len(d.data.Values)-1, simLeft+simWidth+8,
		bottom-8, last)
	if most > 0 {
		d.text(d.x(peak)+3, bottom-simStrip-2, "dim small", fmt.Sprint(most))
	}
}

func (d *drawing) axis(y int) {
	rounds := (len(d.columns) - 1) * d.per
	step := 1
	for _, s := range []int{2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000} {
		if rounds/step > 20 {
			step = s
		}
	}
	for round := step; round <= rounds; round += step {
		c := d.column(round)
		d.add(`<text class="dim middle" x="%.1f" y="%d">%d</text>`, (d.x(c)+d.x(c+1))/2, y, round)
	}
	d.add(`<text class="dim end" x="%d" y="%d">round</text>`, simLeft-8, y)
}

// mostSaid is how many pairs of nodes a page names between which shards move in a column.
const mostSaid = 8

// says tells what happened in a column.
func (d *drawing) says(i int) string {
	rounds := d.columns[i]
	if len(rounds) == 0 {
		return "At first"
	}
	text := fmt.Sprintf("Round %d", rounds[0].Number)
	if n := len(rounds); n > 1 {
		text = fmt.Sprintf("Rounds %d to %d", rounds[0].Number, rounds[n-1].Number)
	}
	ways, pairs, homes := map[string]int{}, []string{}, 0
	for _, r := range rounds {
		if len(r.Events) > 0 {
			text += ", " + eventsText(r.Events)
		}
		homes += len(r.Homes)
		for _, m := range r.Moves {
			way := m.From + "→" + m.To
			if ways[way]++; ways[way] == 1 {
				pairs = append(pairs, way)
			}
		}
	}
	if homes > 0 {
		text += fmt.Sprintf("; %s", command.Counted(homes, "allocation"))
	}
	for j, way := range pairs {
		if j == mostSaid {
			text += ", …"
			break
		}
		text += fmt.Sprintf("%s%d %s", []string{"; moves: ", ", "}[min(j, 1)], ways[way], way)
	}
	return text
}
