package bootstrap

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// Wait is what a node without a cluster waits for, for people.
type Wait struct {
	Text, Hint string
	Stuck      bool // it does not end by itself
}

// String gives both, for where there is one text; empty: there is nothing to say.
func (w Wait) String() string {
	if w.Text == "" {
		return ""
	}
	return w.Text + ": " + w.Hint
}

// Situation is what a node knows besides its machine, to say what to do about an obstacle.
type Situation struct {
	Self      sharding.NodeID
	Expect    int  // how many found the cluster
	JoinsNone bool // it looks for nobody by itself
}

// Words says what an obstacle is, and what to do about it.
func (o Obstacle) Words(s Situation) Wait {
	const sameRelease = "run the same release on all nodes until the cluster is bootstrapped"
	nodes := Quoted(o.Nodes)
	switch o.Kind {
	case Few:
		here := append([]sharding.NodeID{s.Self}, o.Nodes...)
		slices.Sort(here)
		w := Wait{
			Text: fmt.Sprintf("waiting for more coordinators to bootstrap the cluster: %d of %d are here (%s)",
				len(here), s.Expect, Quoted(here)),
			Hint: "start the others, with the role coordinator; raft.bootstrap_expect, " +
				"or a gossip.join that names every node, says how many there have to be",
		}
		if len(o.Nodes) == 0 && s.JoinsNone {
			w.Text += ", and gossip.join is empty, so this node looks for nobody"
			w.Hint = "set the same gossip.join on all nodes, with the gossip address of each, and start them again; " +
				"without one this node meets only those that name it in theirs"
			w.Stuck = true
		}
		return w
	case Silent:
		return Wait{
			Text: "waiting for the promise of " + nodes + " to bootstrap the cluster",
			Hint: "gossip has that as up: see the log there, and whether its transport can be reached from here",
		}
	case Alone:
		return Wait{
			Text: "waiting until " + nodes + " has bootstrapped the cluster, as it has no gossip.join",
			Hint: "GET /readyz there says what is missing",
		}
	case Older:
		return Wait{
			Text: "waiting for " + nodes + " with another release of drover, which may be bootstrapping a cluster",
			Hint: sameRelease,
		}
	case Differs:
		return Wait{
			Text: fmt.Sprintf("cannot bootstrap: this node expects %d coordinators, "+
				"and another number is expected by %s", s.Expect, nodes),
			Hint:  "set the same raft.bootstrap_expect and the same gossip.join on all nodes",
			Stuck: true,
		}
	case Elsewhere:
		return Wait{
			Text:  "cannot bootstrap: a cluster already exists on " + nodes + ", which cannot be reached",
			Hint:  "start that again; if its cluster is gone for good, stop all nodes that wait, and then start them",
			Stuck: true,
		}
	case Away:
		return Wait{
			Text: fmt.Sprintf("cannot bootstrap: %d coordinators are away, "+
				"and may have bootstrapped a cluster without this node: %s", len(o.Nodes), nodes),
			Hint: "start them again; if they never come back, stop all nodes that wait, and then start them; " +
				"raft.bootstrap_expect has to be more than half of the coordinators that start together",
			Stuck: true,
		}
	}
	return Wait{}
}

// Quoted lists names for people.
func Quoted(names []sharding.NodeID) string {
	var out []string
	for _, n := range names {
		out = append(out, fmt.Sprintf("%q", n))
	}
	return strings.Join(out, ", ")
}
