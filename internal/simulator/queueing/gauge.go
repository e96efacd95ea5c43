package queueing

import (
	"cmp"
	"slices"
)

// window is the number of seconds that a node's saturation covers.
const window = 9

// Saturation is what a node reports of one type. It is derived from the messages as in package entity.
type Saturation struct {
	Busy           float64 // the part of the time in which the node had a message of the type
	Handled        float64 // messages a second
	Service, Delay float64 // seconds
	Failures       float64 // the part of the messages
}

// period is what happened in one second, or in the part of it that was played.
type period struct {
	length, busy, work float64 // seconds
	begun, failed      float64
	solo, soloWork     float64 // the messages that met no other of their type, and their seconds
}

func (p *period) latency() float64 { return p.work / max(p.begun, 1) }

// gauge measures one type on one node.
type gauge struct {
	busyUntil float64
	current   period
	periods   []period
	solo      []float64 // from the last periods that had such messages, however long ago
}

func (g *gauge) record(arrived, done float64, failed bool) {
	p := &g.current
	p.begun, p.work = p.begun+1, p.work+(done-arrived)
	if failed {
		p.failed++
	}
	if arrived >= g.busyUntil {
		p.solo, p.soloWork = p.solo+1, p.soloWork+(done-arrived)
	}
	p.busy += max(done-max(arrived, g.busyUntil), 0)
	g.busyUntil = max(g.busyUntil, done)
}

func (g *gauge) endPeriod(length float64) {
	g.current.length = length
	g.periods = appendToWindow(g.periods, g.current)
	g.keepSolo()
}

func (g *gauge) keepSolo() {
	if g.current.solo > 0 {
		g.solo = appendToWindow(g.solo, g.current.soloWork/g.current.solo)
	}
}

func appendToWindow[T any](values []T, v T) []T {
	return append(slices.Delete(values, 0, max(len(values)+1-window, 0)), v)
}

// Saturation returns the figures of a type, by its index, or false if the node has not played a second yet.
func (n *Node) Saturation(typ int) (Saturation, bool) {
	if n.gauges == nil {
		return Saturation{}, false
	}
	g := &n.gauges[typ]
	var all period
	var latencies, failures []float64
	for _, p := range g.periods {
		all.length, all.busy, all.begun = all.length+p.length, all.busy+p.busy, all.begun+p.begun
		if p.begun > 0 {
			latencies, failures = append(latencies, p.latency()), append(failures, p.failed/p.begun)
		}
	}
	busy, latency := min(all.busy, all.length), median(latencies)
	service := max(min(cmp.Or(median(g.solo), latency), latency), busy/max(all.begun, 1))
	failed := max(median(failures), median(failures[max(len(failures)-2, 0):]))
	return Saturation{Busy: busy / all.length, Handled: all.begun / all.length, Service: service,
		Delay: max(latency-service, 0), Failures: failed}, true
}

// median returns the lower median, or 0 if there are no values.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(values))[(len(values)-1)/2]
}
