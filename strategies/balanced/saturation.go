package balanced

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Rates say nothing about a node that cannot keep up: if callers wait, it handles few messages and looks idle. So nodes
// that are slow or failing are set aside before shares are computed. The search neither gives them shards nor takes any
// away, and relief.go moves shards until slow nodes are as busy as the others.

// condition is why a node is set aside.
type condition int

const (
	sound condition = iota
	slow
	failing
	unmeasured // see metric.go
)

const (
	// A node becomes slow when it is slower than the reference by the first factor. Once it has less than relievedPart
	// of its share, it stays so down to the second.
	slowFactor, stillSlowFactor, relievedPart = 1.6, 1.25, 0.85
	// A speed that is measured over few messages is noisy. Either factor grows to 1 plus so much of the relative
	// deviation of one second's counts, if that is more.
	slowDeviations, stillSlowDeviations = 3, 1.5
	// lateFactor is how much longer than at the reference its messages must take for that to matter to callers.
	lateFactor = 1.5
	// lightUse is the utilisation up to which a node's speed does not matter.
	lightUse = 0.4
	// heavyPart raises lightUse for a node above its share. Expensive handlers look like a slow node, and relief stops
	// at lightUse, so from there the search has to take over.
	heavyPart = 1.25
	// parallelUse is the utilisation of a node that is always busy but delays nothing: it runs messages in parallel.
	parallelUse = 0.55
	// A node fails if this part of its messages fail, on top of twice the part that fail on a typical node.
	failingPart = 0.05
)

// gauge is a node's saturation. The zero value is that of a node without figures, or without enough traffic.
type gauge struct {
	use      float64 // utilisation, up to 1
	rate     float64 // messages a second
	service  float64 // microseconds
	latency  float64
	failures float64 // part of the messages
}

func readGauge(l *pluginapi.NodeLoad) gauge {
	busy, rate := min(float64(l.Busy.Or(0))/1e6, 1), float64(l.Handled.Or(0))/smoothedUnit
	if !l.Busy.Known || !l.Handled.Known || rate < 1 && busy < lightUse/4 {
		return gauge{}
	}
	service, delay := max(float64(l.ServiceTime.Or(0)), 1), float64(l.Delay.Or(0))
	g := gauge{use: max(busy, 1e-6), rate: max(rate, 0.01), service: service, latency: service + delay,
		failures: min(float64(l.Failures.Or(0))/1000, 1)}
	if busy > parallelUse {
		g.use = parallelUse + float64((busy-parallelUse)*min(delay/service, 1))
	}
	return g
}

// speed returns the messages a second that would use the node fully.
func (g *gauge) speed() float64 { return g.rate / g.use }

// inProgress returns the mean number of messages that wait or run, by Little's law.
func (g *gauge) inProgress() float64 { return g.rate * g.latency / 1e6 }

// diagnose sets the candidates' conditions. At least one stays sound.
func (c *cluster) diagnose() {
	gauged, failures := make([]*node, 0, len(c.nodes)), make([]float64, 0, len(c.nodes))
	for _, n := range c.nodes {
		if n.gauge = readGauge(&c.s.Nodes[n.index].Load); n.gauge.rate > 0 {
			gauged, failures = append(gauged, n), append(failures, n.gauge.failures)
		}
	}
	if len(gauged) < 2 {
		return
	}
	slices.Sort(failures)
	usual := failures[(len(failures)-1)/2]
	speeds := make([]float64, 0, len(gauged))
	c.working = gauged[:0] // it is filtered in place
	var held, rate, weight float64
	for _, n := range gauged {
		if n.gauge.failures > failingPart+float64(2*usual) {
			n.condition = failing
			continue
		}
		c.working, speeds = append(c.working, n), append(speeds, n.gauge.speed()/n.weight)
		held, rate, weight = held+c.held(n)[traffic], rate+n.gauge.rate, weight+n.weight
	}
	// The reference is at the upper quartile, so that it is sound even if most nodes are slow.
	sorted := append(failures[:0], speeds...)
	slices.Sort(sorted)
	c.reference = c.working[slices.Index(speeds, sorted[3*len(sorted)/4])]
	for _, n := range c.working {
		part := max(c.held(n)[traffic], 1) / max(held, 1) * weight / n.weight
		// Slowness makes messages look expensive, which inflates that part. A node that is slow for its part of the
		// messages takes no more shards, but while it is above its share, the search can still move some away.
		bySpeed := c.isSlow(n, n.gauge.rate/rate*weight/n.weight)
		switch {
		case c.isSlow(n, part) || bySpeed && part < 1:
			n.condition = slow
		case bySpeed:
			n.room = -1
		}
	}
}

// isSlow reports whether a node that has that part of its share of traffic cannot take all of it. Speed alone is no
// proof, because a node that works in parallel seems faster the more it has to do.
func (c *cluster) isSlow(n *node, part float64) bool {
	g, ref := &n.gauge, &c.reference.gauge
	noise := math.Sqrt(1/g.rate + 1/ref.rate)
	factor := max(slowFactor, 1+float64(slowDeviations*noise))
	if part < relievedPart {
		factor = max(stillSlowFactor, 1+float64(stillSlowDeviations*noise))
	}
	return factor*g.speed() < ref.speed()*min(n.weight/c.reference.weight, 1) &&
		(g.service > factor*ref.service || g.latency > lateFactor*ref.latency) &&
		g.use > lightUse*min(part, heavyPart)
}

// setAside leaves the sound nodes to share the load.
func (c *cluster) setAside() {
	weights := 0.0
	c.nodes = slices.DeleteFunc(c.nodes, func(n *node) bool {
		if n.condition == sound {
			weights += n.weight
		} else {
			c.aside, c.byIndex[n.index] = append(c.aside, n), nil
		}
		return n.condition != sound
	})
	if len(c.aside) == 0 {
		return
	}
	for _, n := range c.nodes {
		n.weight = n.weight * float64(len(c.nodes)) / weights
	}
}
