package balanced

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// A metric is a level in any unit, so nothing but observation tells how noisy it is. The memo keeps an average of each
// shard's level, and measures how far the levels stray from those.

const (
	// sampledShards is how many shards are observed in a type that is too large for a memo of all.
	sampledShards = 1024
	// levelSeconds is the time constant of the averages. It is short, so that a level that only rises or falls, as
	// while clients connect, strays little from its average. fallingSeconds is that of the noise while it falls.
	levelSeconds, fallingSeconds = 15, 30
	// After the first learningSeconds, the noise rises only gradually from usualNoise of a node's share, so that one
	// shift of load is corrected before it is taken for noise.
	learningSeconds, risingSeconds, usualNoise = 20, 150, 0.015
	// noiseFactor turns the measured variance, which is about a fifth of a level's own, into the noise. The slack then
	// comes to about three standard deviations of a node's level.
	noiseFactor = 1.5
	// A move shows fully in the levels only after settlingSeconds, so a type with little noise stays alert for that
	// long. Afterwards its slack is calmPart of the tolerance, since a metric drifts on while its average catches up.
	settlingSeconds, calmPart = 120, 0.9
	// A node is unmeasured if the metric is unknown for more than one in so many of its shards.
	unknownEvery = 10
)

// observeLevels updates the memo with the shards' levels. It keeps them in the metric's own unit, because that of
// an input may differ from call to call.
func (m *memo) observeLevels(s *pluginapi.Snapshot, levels []uint32, unit float64) {
	levels = levels[:len(m.rows)/rowBytes]
	var total, averages, squares, known float64
	for shard, figure := range levels {
		if figure != pluginapi.UnknownLoad {
			level := float64(float64(figure) * unit)
			if m.seconds == 0 {
				m.row(shard).setLevel(level)
			}
			total, averages, known = total+level, averages+m.row(shard).level(), known+1
		}
	}
	if total == 0 {
		return
	}
	step := m.advance(s)
	scale := total / max(averages, unit) // a change of all levels by one factor is none
	weight := step / min(m.seconds, levelSeconds)
	for shard, figure := range levels {
		if row := m.row(shard); figure != pluginapi.UnknownLoad {
			level := float64(float64(figure) * unit)
			d := level - float64(scale*row.level())
			squares += float64(d * d)
			row.setLevel(row.level() + float64(weight*(level-row.level())))
		}
	}
	variance, seconds := squares*known/(total*total*shardsPerNode(s)), min(m.seconds/3, fallingSeconds)
	if variance > m.variance && m.seconds > learningSeconds {
		variance, seconds = min(variance, maxSurprise*max(m.variance, usualNoise*usualNoise)), risingSeconds
	}
	m.variance += (variance - m.variance) * step / max(seconds, step)
}

func shardsPerNode(s *pluginapi.Snapshot) float64 {
	return float64(len(s.Owners)) / float64(max(len(s.Candidates), 1))
}

// setUnmeasuredAside keeps shards from moving to or from nodes whose load is only a guess. It reports whether any node
// stays sound.
func (c *cluster) setUnmeasuredAside() bool {
	isMeasured := func(n *node) bool {
		t := &c.tally[n.index]
		return n.condition == sound && t.unknownRate*unknownEvery <= t.shards
	}
	if !slices.ContainsFunc(c.nodes, isMeasured) {
		return false
	}
	for _, n := range c.nodes {
		if n.condition == sound && !isMeasured(n) {
			n.condition = unmeasured
		}
	}
	return true
}

// readConnections notes the shards' connections, which a move closes, if the type has any.
func (g *signals) readConnections(s *pluginapi.Snapshot) {
	g.connections = s.Load.Metric(pluginapi.MetricConnections)
	var sum, known uint64
	for _, n := range g.connections[:min(len(g.connections), maxVisits)] {
		if n != pluginapi.UnknownLoad {
			sum, known = sum+uint64(n), known+1
		}
	}
	g.detours += 2 * int(known)
	if sum == 0 {
		g.connections = nil
		return
	}
	g.perConnection = float64(known) / float64(sum)
}

// disruption returns the cost of the connections that a move closes, where 1 is that of an average shard's.
func (g *signals) disruption(shard uint32) float64 {
	switch {
	case g.connections == nil:
		return 0
	case g.connections[shard] == pluginapi.UnknownLoad:
		return 1
	}
	return float64(float64(g.connections[shard]) * g.perConnection)
}

// level returns the shard's average level. It takes the place of the long average.
func (r *row) level() float64 { return readFigure(r[:]) }

func (r *row) setLevel(x float64) { appendFigure(r[:0], x) }
