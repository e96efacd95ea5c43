package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// The styles of a line, as terminals number them.
const (
	plain   = ""
	bold    = "1"
	red     = "31"
	yellow  = "33"
	heading = "30;42"
	footing = "30;46"
)

const mostEntities = 5

const help = "q quit  sort: Name Shards Entities Rate Bytes Proc Memory  Invert  space hold"

// Draw gives the lines of a picture.
func (v *View) Draw(s Sample) []string {
	lines := append(v.summary(s), "")
	lines = append(lines, v.nodes(s.Nodes)...)
	lines = append(lines, v.metrics(s.Nodes)...)
	lines = append(lines, v.workers(s.Workers)...)
	story := v.story(s)

	room := 10
	if v.height == 0 {
		lines = append(lines, v.overload(s, math.MaxInt)...)
	} else { // overload goes before the busiest shards
		lines = append(lines, v.overload(s, v.height-len(lines)-len(story)-1)...)
		room = v.height - len(lines) - len(story) - 3
	}
	shards, entities := s.Busiest, s.Hottest[:min(len(s.Hottest), mostEntities)]
	if v.Order == "bytes" {
		shards, entities = s.Largest, nil
	}
	if v.height > 0 && len(entities) > 0 { // the two tables share the room
		if entities = entities[:max(min((room-2)/2, len(entities)), 0)]; len(entities) > 0 {
			room -= len(entities) + 2
		}
	}
	if shards = shards[:max(min(room, len(shards)), 0)]; len(shards) > 0 {
		lines = append(append(lines, ""), v.shards(shards)...)
	}
	if len(entities) > 0 {
		lines = append(append(lines, ""), v.entities(entities)...)
	}
	lines = append(lines, story...)
	if v.height == 0 {
		return lines
	}
	lines = append(lines, make([]string, v.height)...)
	return append(lines[:v.height-1], v.line(footing, help))
}

// line makes a text safe for a terminal, and as wide as that.
func (v *View) line(style, text string) string {
	text = client.Printable(text)
	if v.width > 0 {
		text = fmt.Sprintf("%-*.*s", v.width, v.width, text)
	}
	if !v.Colour || style == plain {
		return text
	}
	return "\x1b[" + style + "m" + text + "\x1b[m"
}

func (v *View) summary(s Sample) []string {
	var up, members, shards, entities, messages uint64
	leader := "no leader"
	for _, n := range s.Nodes {
		if n.State == spec.MemberUp || n.State == spec.MemberDraining {
			up++
		}
		if n.State != spec.MemberLeft {
			members++
		}
		if n.Leader {
			leader = "leader " + string(n.Node)
		}
		shards, entities, messages = shards+uint64(n.Shards), entities+orZero(n.Entities), messages+orZero(n.Rate)
	}
	lines := []string{v.line(bold, fmt.Sprintf("%s  nodes %d/%d up  %s  shards %d  entities %d  messages %d/s",
		s.Time.Format(time.TimeOnly), up, members, leader, shards, entities, messages))}
	for _, text := range unhealthyNodes(s.Nodes) {
		lines = append(lines, v.line(red, text))
	}
	for _, text := range hotNodes(s.Nodes) {
		lines = append(lines, v.line(yellow, text))
	}

	if s.failure != nil {
		lines = append(lines, v.line(red, "This view is stale: "+s.failure.Error()))
	}
	if v.held {
		lines = append(lines, v.line(yellow, "The view is paused. Press space to resume."))
	}
	if s.Paused {
		lines = append(lines, v.line(yellow, "Rebalancing is paused."))
	}
	for _, w := range s.Warnings {
		lines = append(lines, v.line(yellow, "warning: "+w))
	}
	return lines
}

// unhealthyNodes describes the first few conditions, so that the table stays on the screen.
func unhealthyNodes(nodes []Node) (lines []string) {
	const most = 3
	for _, n := range nodes {
		for _, c := range n.Conditions {
			lines = append(lines, c.Describe(n.Node))
		}
	}
	if more := len(lines) - most; more > 1 {
		return append(lines[:most], fmt.Sprintf("%d more conditions; see drover cluster members", more))
	}
	return lines
}

var stateStyles = map[spec.MemberState]string{spec.MemberFailed: red, spec.MemberDraining: yellow}

func (v *View) nodes(all []Node) []string {
	shown := v.Sorted(all)
	if v.height > 0 {
		v.first = max(min(v.first, len(all)-v.nodeRows()), 0)
		shown = shown[v.first:min(v.first+v.nodeRows(), len(all))]
	}
	styles := []string{heading}
	for _, n := range shown {
		style := stateStyles[n.State]
		if len(n.Conditions) > 0 {
			style = red
		}
		if isHot(n.RateShare) || isHot(n.BytesShare) {
			style = cmp.Or(style, yellow)
		}
		styles = append(styles, style)
	}
	// A narrow terminal does without the bars, and then without the zone.
	var lines []string
	for _, l := range []layout{{min(max((v.width-96)/2, 5), 20), true}, {0, true}, {0, false}} {
		lines = v.nodeTable(shown, l)
		if v.width == 0 || !slices.ContainsFunc(lines, v.tooWide) {
			break
		}
	}
	for i := range lines {
		lines[i] = v.line(styles[i], lines[i])
	}
	if len(shown) < len(all) {
		text := fmt.Sprintf("nodes %d to %d of %d; the arrows scroll", v.first+1, v.first+len(shown), len(all))
		lines = append(lines, v.line(plain, text))
	}
	return lines
}

// layout is what the table of nodes has room for.
type layout struct {
	bars int // width of the meters
	zone bool
}

func (v *View) tooWide(line string) bool { return utf8.RuneCountInString(line) > v.width }

func (v *View) nodeTable(nodes []Node, l layout) []string {
	head := []string{
		"NAME", "STATE", "ZONE", "SHARDS", "ENTITIES", "RATE", "%FAIR", "BYTES", "%FAIR", "QUEUE", "CPU", "MEMORY",
	}
	for i := range head {
		if strings.EqualFold(head[i], v.Order) && v.height > 0 {
			head[i] += "*"
		}
	}
	rows := [][]string{head}
	for _, n := range nodes {
		rows = append(rows, []string{
			string(n.Node), n.State.Label(n.Conditions), cmp.Or(n.Zone, "-"), fmt.Sprint(n.Shards),
			figure(n.Entities), figure(n.Rate), percent(n.RateShare), size(n.Bytes), percent(n.BytesShare),
			figure(n.Depth), meter(n.CPU, l.bars), meter(n.Memory, l.bars),
		})
	}
	if zone := slices.Index(head, "ZONE"); !l.zone {
		for i := range rows {
			rows[i] = slices.Delete(rows[i], zone, zone+1)
		}
	}
	return align(rows)
}

func (v *View) shards(shards []spec.ShardLoadView) []string {
	rows := [][]string{{"TYPE", "SHARD", "NODE", "ENTITIES", "RATE", "BYTES"}}
	for _, s := range shards {
		rows = append(rows, []string{
			string(s.Type), fmt.Sprint(s.Shard), string(s.Node), fmt.Sprint(s.Entities),
			rate(s.MeanRate),
			size(&s.Bytes),
		})
	}
	if slices.ContainsFunc(shards, func(s spec.ShardLoadView) bool { return len(s.Metrics) > 0 }) {
		rows[0] = append(rows[0], "METRICS")
		for i, s := range shards {
			rows[i+1] = append(rows[i+1], shardMetrics(s))
		}
	}
	return v.table(rows)
}

func (v *View) entities(entities []spec.EntityLoadView) []string {
	rows := [][]string{{"TYPE", "SHARD", "NODE", "RATE", "ENTITY"}} // an id can be long, so it comes last
	for _, e := range entities {
		rows = append(rows, []string{string(e.Type), fmt.Sprint(e.Shard), string(e.Node), rate(e.Rate), e.Shown()})
	}
	return v.table(rows)
}

func (v *View) table(rows [][]string) []string {
	lines, style := align(rows), heading
	for i := range lines {
		lines[i], style = v.line(style, lines[i]), plain
	}
	return lines
}

func (v *View) story(s Sample) []string {
	lines := []string{"", v.line(heading, "TIME      EVENT")}
	for _, e := range s.events {
		style := plain
		if e.Warning {
			style = yellow
		}
		lines = append(lines, v.line(style, e.Time.Local().Format(time.TimeOnly)+"  "+e.Text))
	}
	return lines
}

func figure(n *uint64) string {
	if n == nil {
		return "?"
	}
	return fmt.Sprint(*n)
}

// rate shows a decimal where it matters.
func rate(r float64) string {
	if r > 0 && r < 9.95 {
		return fmt.Sprintf("%.1f", r)
	}
	return fmt.Sprintf("%.0f", r)
}

func size(n *uint64) string {
	if orZero(n) == 0 {
		return "-"
	}
	return command.ByteSize(*n)
}

// meter draws thousandths, with a bar of some width or none.
func meter(n *uint64, width int) string {
	if n == nil {
		return "?"
	}
	share := int(min(*n, 1000))
	if width == 0 {
		return fmt.Sprintf("%d%%", (share+5)/10)
	}
	return fmt.Sprintf("[%-*s%3d%%]", width, strings.Repeat("|", (share*width+500)/1000), (share+5)/10)
}

func align(rows [][]string) []string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, cells := range rows {
		for i := range cells {
			cells[i] = client.Printable(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // a builder takes everything
	return strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
}
