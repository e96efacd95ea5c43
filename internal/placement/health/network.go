package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Bad links between running nodes form a graph. The Detector blames a small set of nodes that touches every edge, so
// that all the others reach each other. It chooses greedily, the node with the most bad links first. If that takes
// more than a minority, the fault is the network's, and nobody is blamed.
//
// A node that the leader cannot reach gets no lease, so it is blamed in any case. leader.go first looks for a leader
// that reaches it.

const (
	cutAfter      = time.Second     // of reported silence
	lossyCutAfter = 5 * time.Second // the same where retransmissions explain shorter gaps
	hearsayLag    = time.Second     // a link that is reported as working may have been silent for so long
	lossFactor    = 3               // a lossy node's links are late so many times as often as the others
	doubtFor      = 6 * time.Second // is enough to confirm a condition, or to find another leader
)

// observation is one node's view of a link.
type observation struct {
	peer   *node
	silent sharding.Instant // since when; 0: it is not
	lossy  sharding.Instant // likewise
	late   int
	down   bool
}

// edge is a bad link, as either end has reported it.
type edge struct {
	peer   *node
	cut    bool // otherwise it is lossy
	silent bool // a lossy link may turn out to be cut
	late   int
}

func (d *Detector) observeLinks(n *node, links []protocol.LinkReport) (urgent bool) {
	before := n.links
	n.links = nil
	for _, l := range links[:min(len(links), maxLinks+2*neighbors)] {
		o, was := observation{peer: d.node(l.Peer), late: int(l.Late), down: l.Down}, observation{}
		if i := slices.IndexFunc(before, func(b observation) bool { return b.peer == o.peer }); i >= 0 && d.fresh(n) {
			was = before[i]
		}
		urgent = urgent || o.down != was.down
		if l.Lossy {
			o.lossy = cmp.Or(was.lossy, d.now)
		}
		if l.Silent {
			o.silent = cmp.Or(was.silent, d.now)
		} else if !l.Down {
			o.peer.running = max(o.peer.running, d.now.Add(-hearsayLag))
		}
		if o.peer != n {
			n.links = append(n.links, o)
		}
	}
	return urgent
}

// runs reports whether a node is running, and has been seen to since some time.
func (d *Detector) runs(n *node, since sharding.Instant) bool {
	return n.running != 0 && n.running >= since && d.now.Sub(n.running) < staleAfter
}

// isolated reports whether all of a node's links have been silent for some time.
func (d *Detector) isolated(n *node, lasted time.Duration) bool {
	return d.fresh(n) && len(n.links) > 1 && !slices.ContainsFunc(n.links, func(o observation) bool {
		return o.silent == 0 || d.now.Sub(o.silent) < lasted
	})
}

func (n *node) losesPackets() bool {
	r := n.record(network)
	return r != nil && r.since != 0 && r.condition.Fault == protocol.FaultPacketLoss
}

func (n *node) addEdge(e edge) {
	if i := slices.IndexFunc(n.edges, func(o edge) bool { return o.peer == e.peer }); i >= 0 {
		n.edges[i] = edge{e.peer, e.cut || n.edges[i].cut, e.silent || n.edges[i].silent, max(e.late, n.edges[i].late)}
	} else {
		n.edges = append(n.edges, e)
	}
}

// findEdges builds the graph.
func (d *Detector) findEdges() {
	for _, n := range d.members {
		isolated := d.isolated(n, 0)
		for _, o := range n.links {
			since := cmp.Or(o.lossy, o.silent)
			if since == 0 || !d.fresh(n) {
				continue
			}
			timeout := cutAfter
			lossy := o.lossy != 0 || n.losesPackets() || o.peer.losesPackets()
			if lossy {
				timeout = lossyCutAfter
			}
			cut := o.silent != 0 && d.now.Sub(o.silent) >= timeout
			runs := d.runs(o.peer, o.silent) || o.lossy != 0 && !cut && d.runs(o.peer, 0)
			if (runs || isolated) && !o.peer.confirmed(network) {
				n.doubted = max(n.doubted, since)
			}
			if (runs || n == d.self) && !n.confirmed(network) {
				o.peer.doubted = max(o.peer.doubted, since)
			}
			if runs && (cut || lossy) {
				n.addEdge(edge{o.peer, cut, o.silent != 0, o.late})
				o.peer.addEdge(edge{n, cut, o.silent != 0, o.late})
			}
		}
	}
}

func (d *Detector) judgeNetwork() {
	d.findEdges()
	confirmAfter := confirmNetwork
	if d.now < d.quiet {
		confirmAfter = forgetAfter
	}
	blamed := d.cover(true)
	if 2*len(blamed) >= len(d.members) && !d.off.Shared { // loss that most nodes share may hide a cut
		blamed = d.cover(false)
	}
	if 2*len(blamed) > len(d.members) && !d.off.Shared {
		blamed = d.unreachable()
	}
	background := d.lateAmongOthers(blamed)
	for _, n := range d.members {
		if !blamed[n] {
			continue
		}
		var cut, lossy []string
		for _, e := range n.edges {
			if e.cut {
				cut = append(cut, string(e.peer.member.Node))
			} else if e.late > lossFactor*background || d.off.Shared {
				lossy = append(lossy, string(e.peer.member.Node))
			}
		}
		switch {
		case len(cut) > 0:
			message := "it cannot exchange messages with " + nodeList(cut)
			d.symptom(n, protocol.Condition{
				Fault: protocol.FaultPartition, Message: message, FromLeader: d.Cut(n.member, d.self.member),
			}, confirmAfter)
		case len(lossy) > 0:
			message := "packets between it and " + nodeList(lossy) + " are lost or delayed"
			d.symptom(n, protocol.Condition{Fault: protocol.FaultPacketLoss, Message: message}, confirmAfter)
		}
	}
}

// unreachable returns the members that are cut off from the leader, unless the leader is cut off from all.
func (d *Detector) unreachable() map[*node]bool {
	nodes := map[*node]bool{}
	for _, e := range d.self.edges {
		if e.cut && e.peer.registered && !d.isolated(d.self, 0) {
			nodes[e.peer] = true
		}
	}
	return nodes
}

// cover returns members without which no link is cut, nor lossy if that is asked for.
func (d *Detector) cover(lossy bool) map[*node]bool {
	blamed := d.unreachable()
	affected := slices.DeleteFunc(slices.Clone(d.members), func(n *node) bool { return len(n.edges) == 0 })
	for {
		var worst *node
		var worstRank [4]int
		for _, n := range affected {
			if blamed[n] {
				continue
			}
			// Among equals: whoever is blamed already, then the one with more late echoes, then a follower.
			var rank [4]int
			for _, e := range n.edges {
				if e.peer.registered && !blamed[e.peer] && (e.cut || lossy) {
					rank[0]++
				}
			}
			if r := n.record(network); r != nil {
				rank[1] = 2*count(r.confirmed) + count(r.since != 0)
			}
			for _, o := range n.links {
				rank[2] += count(o.late > 0)
			}
			if rank[3] = count(n != d.self); rank[0] > 0 && slices.Compare(rank[:], worstRank[:]) >= 0 {
				worst, worstRank = n, rank
			}
		}
		if worst == nil {
			return blamed
		}
		blamed[worst] = true
	}
}

// lateAmongOthers is the mean percentage of late echoes between the members that are not blamed.
func (d *Detector) lateAmongOthers(blamed map[*node]bool) int {
	sum, links := 0, 0
	for _, n := range d.members {
		for _, o := range n.links {
			if d.fresh(n) && !blamed[n] && !blamed[o.peer] && o.peer.registered {
				sum, links = sum+o.late, links+1
			}
		}
	}
	return sum / max(links, 1)
}

func count(is bool) int {
	if is {
		return 1
	}
	return 0
}

func nodeList(names []string) string {
	const most = 3
	switch slices.Sort(names); {
	case len(names) == 1:
		return "node " + names[0]
	case len(names) > most:
		return fmt.Sprintf("nodes %s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return "nodes " + strings.Join(names, ", ")
}

// Cut reports whether two running members are known to be unable to exchange messages.
func (d *Detector) Cut(a, b sharding.Member) bool {
	n := d.nodes[a]
	return n != nil && slices.ContainsFunc(n.edges, func(e edge) bool { return e.cut && e.peer.member == b })
}

// Isolated reports whether all of a member's links are silent, even if it has no condition yet.
func (d *Detector) Isolated(m sharding.Member) bool {
	n := d.nodes[m]
	return n != nil && d.isolated(n, 0)
}

// Doubted reports whether a member's links have just begun to fail, so that it may soon get a condition. A new
// leader doubts all members until their reports have arrived.
func (d *Detector) Doubted(m sharding.Member) bool {
	n := d.nodes[m]
	return d.began == 0 || d.now.Sub(d.began) < 2*Interval ||
		n != nil && n.doubted != 0 && d.now.Sub(n.doubted) < doubtFor
}
