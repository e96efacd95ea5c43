package health

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Raft keeps a leader for as long as its heartbeats reach a majority of the voters. That leader may still be cut off
// from other nodes, receive nothing on its own port, or delay every commit. It then offers its role to nodes that are
// strictly better off, so leadership cannot move in a circle.

const (
	yieldAfter = 500 * time.Millisecond  // less than confirmNetwork, so a bad leader blames nobody else
	warmUp     = 2500 * time.Millisecond // until a new leader knows of the cuts between others
	yieldTakes = 2 * time.Second
	yieldEvery = 10 * time.Second
)

// handicap orders possible leaders: by the running nodes that they cannot reach, and then by their conditions.
func (d *Detector) handicap(n *node) (h int) {
	for _, e := range n.edges {
		h += 2 * count(e.cut)
	}
	return h + count(!d.Conditions(n.member).Prompt())
}

// Successors returns the members to which the leader should transfer its role now, the best first, and why. It
// follows each Evaluate. eligible says who runs a Raft server.
func (d *Detector) Successors(eligible func(sharding.Member) bool) (members []sharding.Member, why string) {
	// An isolated leader has no reports to go by. But Raft would have deposed it if the others were not running.
	own, isolated := d.handicap(d.self), d.isolated(d.self, cutAfter)
	var better []*node
	for _, n := range d.members {
		if n != d.self && (isolated || own > 0 && d.fresh(n) && d.handicap(n) < own) && eligible(n.member) {
			better = append(better, n)
		}
	}
	switch {
	case len(better) == 0 || d.off.Leadership:
		d.yielding = 0
		return nil, ""
	case d.yielding == 0:
		d.yielding = d.now
	}
	if d.now.Sub(d.yielding) < yieldAfter || d.now < d.yieldAt || own == 1 && d.now.Sub(d.began) < warmUp {
		return nil, ""
	}
	d.yieldAt, d.quiet = d.now.Add(yieldEvery), d.now.Add(yieldTakes)
	slices.SortStableFunc(better, func(a, b *node) int { return d.handicap(a) - d.handicap(b) })
	for _, n := range better {
		members = append(members, n.member)
	}
	if !isolated && own == 1 {
		return members, d.Conditions(d.self.member)[0].Message
	}
	return members, "it cannot exchange messages with all nodes"
}
