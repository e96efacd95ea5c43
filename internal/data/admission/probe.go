package admission

// probe tests whether a latency really is a queue, since a baseline that is too low would otherwise keep the limit low
// for ever. It halves the size for two rounds. A queue then shrinks, at no cost in throughput.
type probe struct {
	rounds int // consecutive ones in which work was held back because of a queue
	// These are from before the probe.
	size                int
	latency, throughput float64
}

// A probe begins after probeStart rounds of a queue, and is repeated every probePeriod while that queue lasts.
const probeStart, probePeriod = 3, 32

// observe takes in a round that had a size. It returns the highest size for the next one, or 0, and reports whether the
// latency has turned out to be the resource's own.
func (p *probe) observe(s sample, size int, queued bool) (most int, own bool) {
	if !queued {
		*p = probe{}
		return 0, false
	}
	p.rounds++
	switch p.rounds % probePeriod {
	case probeStart:
		p.size, p.latency, p.throughput = size, s.latency, s.throughput
		return p.size / 2, false
	case probeStart + 1:
		return p.size / 2, false
	case probeStart + 2:
		return 0, s.latency > 0.85*p.latency && s.throughput < 0.8*p.throughput
	}
	return 0, false
}
