package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"strings"
)

const overloadLegend = `
Three servers share one processor, and the callers have another. The capacity is the best rate of a closed loop. A
call's deadline is 2 s after it was due. Rates leave out the start of a step. "Sent" counts the requests that were
written, or the calls that were given to a client library, which may hold back or retry them. The light type and the
operator never retry. Under-replicated shards are sampled every second; they, or bytes copied, show an evicted standby.
After an overload, half the capacity is offered: service is normal once 99 % of the calls of two seconds in a row are
answered in time. etcd's memory includes its mapped database.
`

// curve writes a table with a column for each load.
func (t table) curve(c curve, isDrover bool) {
	fmt.Fprintf(t, "\n### %s\n\nThe capacity is %s calls a second.\n\n", c.name, number(c.capacity))
	row := func(what string, cell func(s overloadStep) string) {
		fmt.Fprintf(t, "| %s |", what)
		for _, s := range c.steps {
			fmt.Fprintf(t, " %s |", cell(s))
		}
		fmt.Fprintln(t)
	}
	metric := func(what string, of func(v vitals) float64) {
		row(what, func(s overloadStep) string {
			if s.unobserved {
				return fmt.Sprintf("≥ %.0f (metrics missing)", of(s.change))
			}
			return count(int(math.Ceil(of(s.change))))
		})
	}
	percent := func(x float64) string { return fmt.Sprintf("%.1f %%", 100*x) }
	var peak float64
	for _, s := range c.steps {
		peak = max(peak, s.replies)
	}
	row("offered load", func(s overloadStep) string { return fmt.Sprintf("%g ×", s.factor) })
	fmt.Fprintf(t, "|---|%s\n", strings.Repeat("---|", len(c.steps)))
	row("sent/s", func(s overloadStep) string { return fmt.Sprintf("%s (%.1f ×)", number(s.sent), s.sent/c.capacity) })
	row("replies in time/s", func(s overloadStep) string { return number(s.replies) })
	row("**of the capacity**", func(s overloadStep) string { return "**" + percent(s.replies/c.capacity) + "**" })
	row("of the best step", func(s overloadStep) string { return percent(s.replies / max(peak, 1)) })
	row("calls in time", func(s overloadStep) string { return percent(s.heavy.inTimeShare()) })
	if isDrover {
		row("calls that ended refused", func(s overloadStep) string { return count(s.heavy.refused) })
		metric("refusals in the nodes' metrics", func(v vitals) float64 { return v.refused })
	}
	row("light calls in time", func(s overloadStep) string { return percent(s.light.inTimeShare()) })
	row("operator's requests in time", func(s overloadStep) string { return percent(s.operator.inTimeShare()) })
	if isDrover {
		metric("new Raft terms", func(v vitals) float64 { return v.term })
		metric("expired leases", func(v vitals) float64 { return v.lapsed })
		metric("shard suspensions", func(v vitals) float64 { return v.suspended })
		metric("under-replicated shards, peak", func(v vitals) float64 { return v.underReplicated })
		metric("KiB copied to replicas", func(v vitals) float64 { return v.copied / 1024 })
	} else {
		metric("leader changes", func(v vitals) float64 { return v.term })
	}
	row(fmt.Sprintf("peak MiB of a server (limit %d)", memoryLimit),
		func(s overloadStep) string { return count(s.memory) })
	row("seconds until normal", func(s overloadStep) string {
		switch {
		case s.factor <= 1:
			return ""
		case s.recovery >= maxRecovery:
			return fmt.Sprint("≥ ", maxRecovery)
		}
		return count(s.recovery)
	})
	row("processor use: servers, callers", func(s overloadStep) string {
		return fmt.Sprintf("%.0f %%, %.0f %%", 100*s.serverLoad, 100*s.callerLoad)
	})
	row("longest lag of the generator, ms", func(s overloadStep) string {
		return count(int(s.heavy.lag.Milliseconds()))
	})
	if peak > 1.25*c.capacity {
		fmt.Fprintln(t, "\n**The capacity was underestimated**, so the loads are too low. Repeat on an idle machine.")
	}
}

// plotCurves draws replies in time against the load that was really sent, both relative to the capacity.
func plotCurves(curves []curve) []byte {
	const left, right, top, bottom = 64.0, 616.0, 40.0, 270.0
	low, high, ceiling := math.Inf(1), 0.0, 1.25
	for _, c := range curves {
		for _, s := range c.steps {
			low, high = min(low, s.factor/1.1), max(high, s.factor*1.1)
			ceiling = max(ceiling, math.Ceil(4*s.replies/c.capacity)/4)
		}
	}
	x := func(load float64) float64 {
		return left + (right-left)*math.Log(min(max(load, low), high)/low)/math.Log(high/low)
	}
	y := func(share float64) float64 { return bottom - (bottom-top)*share/ceiling }
	var b bytes.Buffer
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" width="640" height="320" viewBox="0 0 640 320" role="img" ` +
		`font-family="sans-serif" font-size="12" fill="#333">`)
	add(`<title>Replies in time against offered load</title><rect width="640" height="320" fill="#fff"/>`)
	for share := 0.0; share <= ceiling; share += 0.25 {
		add(`<path d="M%g %.1fH%g" stroke="#ddd"/>`, left, y(share), right)
		add(`<text x="%g" y="%.1f" text-anchor="end">%g %%</text>`, left-6, y(share)+4, 100*share)
	}
	for _, s := range curves[0].steps {
		add(`<path d="M%.1f %gV%g" stroke="#ddd"/>`, x(s.factor), top, bottom)
		add(`<text x="%.1f" y="%g" text-anchor="middle">%g ×</text>`, x(s.factor), bottom+18, s.factor)
	}
	add(`<text x="340" y="310" text-anchor="middle">Offered load, relative to capacity</text>`)
	add(`<text transform="translate(14 155) rotate(-90)" text-anchor="middle">` +
		`Replies in time, relative to capacity</text>`)
	legend := left
	for i, c := range curves {
		color := []string{"#0072b2", "#009e73", "#d55e00"}[i%3]
		stroke := fmt.Sprintf(`fill="none" stroke="%s" stroke-width="2" stroke-dasharray="%s"`,
			color, []string{"none", "8 3", "2 3"}[i%3])
		var points []string
		for _, s := range c.steps {
			px, py := x(s.sent/c.capacity), y(s.replies/c.capacity)
			points = append(points, fmt.Sprintf("%.1f,%.1f", px, py))
			add(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, px, py, color)
		}
		add(`<polyline points="%s" %s/>`, strings.Join(points, " "), stroke)
		add(`<path d="M%g 18h24" %s/><text x="%g" y="22">%s</text>`, legend, stroke, legend+30,
			html.EscapeString(c.name))
		legend += float64(48 + 6*len(c.name))
	}
	add(`</svg>`)
	return b.Bytes()
}
