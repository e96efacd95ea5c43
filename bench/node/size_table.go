package main

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"strings"
)

const sizeLegend = `
### A small change against the size of the state

A change moves one card of 100 bytes. The 64 callers use 64 boards, or 16 boards of 512 kB. Drover has two
standbys, and is called through the Go client with idempotency keys. etcd has three members, and puts a value of the
board's size. PostgreSQL has no replica; it updates a jsonb document and stores a key. The boards start at evenly
spread points of their chains of deltas, so that rewrites have their usual share. Processor time is that of servers and
services, and includes the background work that follows a turn.
`

// sizeResult has the turns of each side with one size of board. The first side is etcd.
type sizeResult struct {
	size  int
	sides []*boardSide
	turns [][]turn
}

func (r sizeResult) median(side int, quantity func(turn) float64) float64 {
	median, _, _ := of(r.turns[side], r.turns[0], quantity)
	return median
}

func callRate(t turn) float64   { return t.rate }
func serverTime(t turn) float64 { return t.hostCPU }

func sizeName(size int) string {
	if size < 1000 {
		return fmt.Sprint(size, " B")
	}
	return fmt.Sprint(size/1000, " kB")
}

// pair writes a row that compares two sides.
func (t table) pair(what string, turns [][]turn, quantity func(turn) float64, b bound) {
	ours, theirs, ratio := of(turns[0], turns[1], quantity)
	t.row(what, ours, theirs, ratio, b)
}

func (t table) sizes(results []sizeResult) {
	fmt.Fprint(t, sizeLegend)
	grid := func(title string, cell func(r sizeResult, side int) string) {
		fmt.Fprintf(t, "\n| %s |", title)
		for _, r := range results {
			fmt.Fprintf(t, " %s |", sizeName(r.size))
		}
		fmt.Fprintf(t, "\n|---|%s\n", strings.Repeat("---|", len(results)))
		for i, side := range results[0].sides {
			fmt.Fprintf(t, "| %s |", side)
			for _, r := range results {
				fmt.Fprintf(t, " %s |", cell(r, i))
			}
			fmt.Fprintln(t)
		}
	}
	grid("changes a second", func(r sizeResult, side int) string { return number(r.median(side, callRate)) })
	grid("relative to etcd", func(r sizeResult, side int) string {
		_, _, ratio := of(r.turns[side], r.turns[0], callRate)
		if b := r.sides[side].target[r.size]; b != 0 {
			return fmt.Sprintf("%s (%s %s)", number(ratio), b, b.verdict(ratio))
		}
		return number(ratio)
	})
	grid("processor µs per change", func(r sizeResult, side int) string { return number(r.median(side, serverTime)) })
	grid("changes measured", func(r sizeResult, side int) string { return count(int(r.sides[side].calls)) })
}

// plotSizes draws the changes a second against the size, both on logarithmic scales.
func plotSizes(results []sizeResult) []byte {
	const left, right, top, bottom = 76.0, 450.0, 20.0, 270.0
	low, high := math.Inf(1), math.Inf(-1) // powers of ten
	for _, r := range results {
		for i := range r.sides {
			power := math.Floor(math.Log10(r.median(i, callRate)))
			low, high = min(low, power), max(high, power+1)
		}
	}
	smallest, largest := float64(boardSizes[0]), float64(boardSizes[len(boardSizes)-1])
	x := func(size int) float64 {
		return left + (right-left)*math.Log(float64(size)/smallest)/math.Log(largest/smallest)
	}
	y := func(power float64) float64 { return bottom - (bottom-top)*(power-low)/(high-low) }
	var b bytes.Buffer
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<svg xmlns="http://www.w3.org/2000/svg" width="640" height="320" viewBox="0 0 640 320" role="img" ` +
		`font-family="sans-serif" font-size="12" fill="#333">`)
	add(`<title>Small changes a second against the size of the state</title>`)
	add(`<rect width="640" height="320" fill="#fff"/>`)
	for power := low; power <= high; power++ {
		add(`<path d="M%g %.1fH%g" stroke="#ddd"/>`, left, y(power), right)
		add(`<text x="%g" y="%.1f" text-anchor="end">%s</text>`, left-6, y(power)+4, count(int(math.Pow(10, power))))
	}
	for _, size := range boardSizes {
		add(`<path d="M%.1f %gV%g" stroke="#ddd"/>`, x(size), top, bottom)
		add(`<text x="%.1f" y="%g" text-anchor="middle">%s</text>`, x(size), bottom+18, sizeName(size))
	}
	add(`<text x="%g" y="310" text-anchor="middle">Size of the state</text>`, (left+right)/2)
	add(`<text transform="translate(14 145) rotate(-90)" text-anchor="middle">Changes a second</text>`)
	colors := []string{"#000", "#e69f00", "#d55e00", "#56b4e9", "#0072b2", "#009e73", "#cc79a7", "#888"}
	for i, side := range results[0].sides {
		color, dashes := colors[i%len(colors)], "none"
		if side.deltas {
			dashes = "8 3"
		} else if side.target == nil { // a peer
			dashes = "2 3"
		}
		stroke := fmt.Sprintf(`fill="none" stroke="%s" stroke-width="2" stroke-dasharray="%s"`, color, dashes)
		var points []string
		for _, r := range results {
			px, py := x(r.size), y(math.Log10(r.median(i, callRate)))
			points = append(points, fmt.Sprintf("%.1f,%.1f", px, py))
			add(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, px, py, color)
		}
		add(`<polyline points="%s" %s/>`, strings.Join(points, " "), stroke)
		add(`<path d="M%g %dh24" %s/><text x="%g" y="%d">%s</text>`, right+20, 30+22*i, stroke, right+50, 34+22*i,
			html.EscapeString(side.name))
	}
	add(`</svg>`)
	return b.Bytes()
}
