package health

import (
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A member is unresponsive while most of the nodes that probe it, and at least two, report their links to it as down.
// That starts a failover, so it needs no confirmation and ends with the first reports that disagree. If most members
// are unresponsive, the fault is the network's or the observers', and only the long lease applies.

var unresponsive = protocol.Condition{Fault: protocol.FaultUnresponsive, Message: "it does not answer its peers"}

const minAccusers = 2

func (d *Detector) judgeSuspects() {
	down := map[*node]int{}
	d.eachObservation(func(_ *node, o observation) {
		if o.down {
			down[o.peer]++
		}
	})
	var up map[*node]int
	if len(down) > 0 || d.suspects > 0 {
		up = map[*node]int{}
		d.eachObservation(func(by *node, o observation) {
			up[o.peer] += count(!o.down && down[by] < minAccusers) // the last report of a crashed node is still fresh
		})
	}
	d.suspects = 0
	for _, n := range d.members {
		switch {
		case down[n] >= minAccusers && down[n] > up[n] && n != d.self:
			n.suspect = true
		case up[n] > 0 || n == d.self || d.now.Sub(d.began) > staleAfter: // a new leader first waits for reports
			n.suspect = false
		}
		d.suspects += count(n.suspect)
	}
}

func (d *Detector) eachObservation(f func(by *node, o observation)) {
	for _, n := range d.members {
		for i := 0; i < len(n.links) && d.fresh(n); i++ {
			f(n, n.links[i])
		}
	}
}

// Unresponsive returns the condition of a member that seems to have crashed or stopped, or nil.
func (d *Detector) Unresponsive(m sharding.Member) protocol.Conditions {
	if n := d.nodes[m]; n != nil && n.suspect && (len(d.members) == 0 || 2*d.suspects < len(d.members)) {
		return protocol.Conditions{unresponsive}
	}
	return nil
}
