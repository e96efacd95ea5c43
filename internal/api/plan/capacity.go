package plan

import (
	"math"
)

const (
	// targetCPU is the CPU usage, in thousandths, at which a node counts as fully loaded.
	targetCPU = 800
	// Below these averages per node, background work would dominate an estimate.
	minCPU  = 100
	minRate = 100
)

// meanLoad returns the messages per second and the CPU usage of an average host of weight 1, or zeros.
func (s *simulation) meanLoad() (rate, cpu float64) {
	var weight float64
	for _, n := range s.Hosts() {
		if r := n.Report; r != nil && r.CPU != nil && r.Rate != nil {
			rate, cpu, weight = rate+float64(*r.Rate), cpu+float64(*r.CPU)*n.Weight(), weight+n.Weight()
		}
	}
	if weight == 0 {
		return 0, 0
	}
	return rate / weight, cpu / weight
}

// estimateNodeRate extrapolates the messages per second of a fully loaded node of weight 1, or returns 0.
func (s *simulation) estimateNodeRate() float64 {
	rate, cpu := s.meanLoad()
	if cpu < minCPU || rate < minRate {
		return 0
	}
	return math.Round(rate * targetCPU / cpu)
}

// leastNodeRate replaces estimateNodeRate in a cluster that is too idle for it. It attributes at least minCPU to the
// present traffic, and assumes that any node can handle minRate.
func (s *simulation) leastNodeRate() float64 {
	rate, cpu := s.meanLoad()
	return max(math.Round(rate*targetCPU/max(cpu, minCPU)), minRate)
}
