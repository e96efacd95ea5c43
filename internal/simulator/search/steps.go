package search

import (
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// upgradedVersion is what the nodes run after a rolling upgrade.
const upgradedVersion = "2"

// drawStep returns one thing that happens to real clusters. At least one node stays up.
//
// Many mistakes show only if the cluster changes during a temporary condition, or when that ends. So a third of the
// steps start such a condition, and later steps end it.
func (g *generator) drawStep() step {
	switch {
	case len(g.endings) > 0 && g.IntN(2) == 0:
		end := g.endings[0]
		g.endings = g.endings[1:]
		return step{events: end()}
	case len(g.endings) < 2 && len(g.up) > 1 && g.IntN(3) == 0:
		events := []event{g.drawCondition()}
		if g.IntN(2) == 0 {
			events = append(events, g.join(pick(g, 1, 2, 12)))
		}
		return step{events: events}
	case g.rate > 0 && g.load != nil && g.IntN(7) == 0:
		return step{shift: 1}
	}
	subject := pick(g, g.up...)
	events := pick(g, changes...)(g, subject)
	if events == nil {
		events = addNode(g, subject)
	}
	return step{events: events}
}

// drawLastStep may return trouble after which the placement need not be even.
func (g *generator) drawLastStep(k int) step {
	switch {
	case k%4 == 0 && g.load != nil && len(g.up) > 1:
		return step{fullDisk: pick(g, g.up...).name}
	case k%8 == 2 && len(g.up) > 2: // the leader is cut off, so the next one has no report from it
		events := []event{eventOf(1, lab.Unreachable, g.take()), {round: 1, kind: lab.Elect}}
		return step{events: append(events, eventOf(2, pick(g, lab.Crash, lab.Drain, lab.Leave), g.take()))}
	}
	return g.drawStep()
}

// editNames removes many shards, as from a named type, and then uses some of their numbers again while a node joins.
func (g *generator) editNames() []step {
	gone := g.Perm(g.shards)[:max(g.shards*pick(g, 1, 2, 3)/4, 1)]
	remove := event{round: 1, kind: lab.Remove, shards: slices.Sorted(slices.Values(gone))}
	add := event{round: 1, kind: lab.Add, shards: remove.shards[:(len(gone)+3)/4]}
	return []step{{events: []event{remove}}, {events: []event{add, g.join(2)}}}
}

func eventOf(round int, kind lab.EventKind, n node) event {
	return event{round: round, kind: kind, node: node{name: n.name}}
}

func upgrade(round int, n node) event {
	return event{round: round, kind: lab.Upgrade, node: node{name: n.name, version: upgradedVersion}}
}

func (g *generator) join(round int) event {
	n := g.newNode()
	if g.upgraded { // a drained node may still have an older one
		n.version = upgradedVersion
	}
	return event{round: round, kind: lab.Join, node: n}
}

func (g *generator) lose(round int) event {
	return eventOf(round, pick(g, lab.Crash, lab.Leave), g.take())
}

// take returns a node that is no longer up from now on.
func (g *generator) take() node {
	k := g.IntN(len(g.up))
	n := g.up[k]
	g.up = slices.Delete(g.up, k, k+1)
	return n
}

// drawCondition starts a temporary condition.
func (g *generator) drawCondition() (e event) {
	kind := pick(g, lab.Drain, lab.Drain, lab.Unreachable, lab.Away, lab.Crash, lab.Pin, lab.Pin, lab.Join, lab.Join)
	switch kind {
	case lab.Pin:
		g.endings = append(g.endings, func() []event { return []event{{round: 1, kind: lab.Unpin}} })
		shards := slices.Sorted(slices.Values(g.Perm(g.shards)[:max(g.shards/pick(g, 1, 2, 2, 3, 8), 1)]))
		e = eventOf(1, kind, pick(g, g.up...))
		e.shards = shards
	case lab.Join: // it is empty, and cannot take shards yet
		e = g.join(1)
		e.node.state = pick(g, pluginapi.StateJoining, pluginapi.StateUnreachable)
		last := len(g.up) - 1
		g.returnLater(g.up[last], false)
		g.up = g.up[:last]
	default:
		n := g.take()
		g.returnLater(n, kind == lab.Crash)
		e = eventOf(1, kind, n)
	}
	return e
}

func (g *generator) returnLater(n node, empty bool) {
	g.endings = append(g.endings, func() []event {
		g.up = append(g.up, n)
		back := []event{eventOf(1, lab.Up, n)}
		if empty {
			back[0] = event{round: 1, kind: lab.Join, node: n}
		}
		if g.upgraded {
			back = append(back, upgrade(1, n))
		}
		return back
	})
}

// A change is lasting, or over within its step. It gets a node that is up, and returns nil if the cluster does not
// allow it.
type change func(g *generator, n node) []event

// changes are equally likely. Their order decides which history a seed gives.
var changes = []change{
	loseNode, loseNode, loseNode, replaceNode, restartNode, upgradeAll, loseZone, elect, reshard, changeWeight,
	joinThenLose, joinTwo, joinThenElect, removeTwo, addNode, addNode,
}

func addNode(g *generator, _ node) []event      { return []event{g.join(1)} }
func replaceNode(g *generator, _ node) []event  { return []event{g.lose(1), g.join(1)} }
func joinThenLose(g *generator, _ node) []event { return []event{g.join(1), g.lose(2)} }
func joinTwo(g *generator, _ node) []event      { return []event{g.join(1), g.join(pick(g, 1, 2))} }
func elect(*generator, node) []event            { return []event{{round: 1, kind: lab.Elect}} }

func joinThenElect(g *generator, _ node) []event {
	return []event{g.join(1), {round: 2, kind: lab.Elect}}
}

func loseNode(g *generator, _ node) []event {
	if len(g.up) < 2 {
		return nil
	}
	return []event{g.lose(1)}
}

func removeTwo(g *generator, _ node) []event {
	if len(g.up) < 3 {
		return nil
	}
	return []event{eventOf(1, lab.Leave, g.take()), eventOf(1, lab.Leave, g.take())}
}

func restartNode(g *generator, n node) []event {
	return []event{eventOf(1, lab.Away, n), eventOf(pick(g, 3, 25), lab.Up, n)}
}

func upgradeAll(g *generator, _ node) (events []event) {
	if len(g.up) > 8 || g.upgraded {
		return nil
	}
	g.upgraded = true
	for k, n := range g.up {
		events = append(events, eventOf(3*k+1, lab.Away, n), upgrade(3*k+1, n), eventOf(3*k+2, lab.Up, n))
	}
	return append(events, g.join(2))
}

func loseZone(g *generator, of node) (events []event) {
	var elsewhere []node
	for _, n := range g.up {
		if n.zone == of.zone {
			events = append(events, eventOf(1, lab.Crash, n))
		} else {
			elsewhere = append(elsewhere, n)
		}
	}
	if of.zone == "" || len(elsewhere) == 0 {
		return nil
	}
	g.up = elsewhere
	return events
}

func reshard(g *generator, _ node) []event {
	if g.resharded || 2*g.shards > min(g.maxShards, maxSettledShards) {
		return nil
	}
	g.resharded = true
	return []event{{round: 1, kind: lab.Reshard}}
}

func changeWeight(g *generator, n node) []event {
	e := eventOf(1, lab.Weigh, n)
	e.node.weight = g.weights[0] * pick(g, 1, 6, 16) / 4
	return []event{e}
}
