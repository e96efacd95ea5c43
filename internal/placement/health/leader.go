package health

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Raft keeps a leader for as long as its heartbeats reach a majority of the voters. That leader may still be cut off
// from other nodes, receive nothing on its own port, or delay every commit. It then offers its role to nodes that are
// strictly better off, so leadership cannot move in a circle.

const (
	yieldAfter = 500 * time.Millisecond  // less than confirmNetwork, so a bad leader blames nobody else
	warmUp     = 2500 * time.Millisecond // until a new leader knows of the cuts between others
	yieldTakes = 2 * time.Second

	// A transfer can fail, as when the successor lags. The time until the next one doubles between these bounds.
	minYieldGap = 3 * time.Second
	maxYieldGap = 10 * time.Second
)

// handicap orders possible leaders: by the running nodes that they cannot reach, and then by their conditions. A
// link that may be cut counts against a successor, but not against the leader. A node that reaches a majority of the
// Raft servers counts twice: it may have the only replica of a shard, which that majority must be able to serve.
func (d *Detector) handicap(n *node) (h int) {
	for _, e := range n.edges {
		h += 2 * count(e.cut || e.silent && n != d.self) * (1 + count(e.peer.reachesMajority))
	}
	return h + count(!d.conditionsOfLeader(n).Prompt())
}

// conditionsOfLeader returns the conditions that count against a possible leader. While commits are late, a slow disk
// counts before it is confirmed, because leases would expire meanwhile.
func (d *Detector) conditionsOfLeader(n *node) protocol.Conditions {
	conditions := d.Conditions(n.member)
	if r := n.record(subject{fault: protocol.FaultSlowDisk}); d.late && r != nil && r.seen {
		conditions = append(conditions, r.condition)
	}
	return conditions
}

// findMajorities sets reachesMajority.
func (d *Detector) findMajorities(isServer func(sharding.Member) bool) {
	servers := 0
	for _, n := range d.members {
		servers += count(isServer(n.member))
	}
	for _, n := range d.nodes { // unordered: each is set by itself
		reached := servers
		for _, e := range n.edges {
			reached -= count(e.cut && e.peer.registered && isServer(e.peer.member))
		}
		n.reachesMajority = 2*reached > servers
	}
}

// Yield is a leader's wish to give up its role.
type Yield struct {
	To  []sharding.Member // the best first; none: any voter
	Why string
	// Slow says that the leader still works, so it must not risk an election that needs its own vote.
	Slow bool
}

// Yields returns nil unless the leader should transfer its role now. It follows each Evaluate. eligible says who runs a
// Raft server, and late that commits take too long for the leases of workers.
func (d *Detector) Yields(eligible func(sharding.Member) bool, late bool) *Yield {
	d.late = late
	if len(d.self.edges) > 0 {
		d.findMajorities(eligible)
	}
	// An isolated leader may have no reports to go by. But Raft would have deposed it if the others were not running.
	own, isolated := d.handicap(d.self), d.isolated(d.self, cutAfter)
	blind, slow := isolated, !isolated && own == 1
	var better []*node
	for _, n := range d.members {
		if n == d.self || !isolated && own == 0 {
			continue
		}
		blind = blind && !d.fresh(n)
		if !d.isolated(n, 0) && (isolated || d.answers(n) && d.handicap(n) < own) && eligible(n.member) {
			better = append(better, n)
		}
	}
	switch {
	case len(better) == 0 && !blind || d.off.Leadership:
		d.yielding = 0
		return nil
	case d.yielding == 0:
		d.yielding = d.now
	}
	tooSoon := d.now < d.yieldAt && (d.now < d.quiet || len(better) <= d.offered)
	if d.now.Sub(d.yielding) < yieldAfter || tooSoon || slow && d.now.Sub(d.began) < warmUp {
		return nil
	}
	d.yieldGap = min(max(2*d.yieldGap, minYieldGap), maxYieldGap)
	d.yieldAt, d.quiet, d.offered = d.now.Add(d.yieldGap), d.now.Add(yieldTakes), len(better)
	y := &Yield{Why: "it cannot exchange messages with all nodes", Slow: slow}
	if slow {
		y.Why, d.yieldAt, d.quiet = d.conditionsOfLeader(d.self)[0].Message, d.quiet, 0
	}
	slices.SortStableFunc(better, func(a, b *node) int { return d.handicap(a) - d.handicap(b) })
	for _, n := range better {
		if !blind {
			y.To = append(y.To, n.member)
		}
	}
	return y
}

// answers reports whether a node is in touch with the leader. The report of one that has just stopped is still fresh.
func (d *Detector) answers(n *node) bool {
	return d.fresh(n) && !slices.ContainsFunc(d.self.links, func(o observation) bool {
		return o.peer == n && o.silent > n.running
	})
}
