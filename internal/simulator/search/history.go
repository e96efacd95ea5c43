package search

import (
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// history is a cluster and its steps. What its fields point to is never changed, so copies can share it. A field with
// the zero value is left out of the scenario, and gets the default there.
type history struct {
	*profile
	nodes  []node
	shards int
	start  start
	load   *workload // nil if nodes report nothing
	rate   int       // messages per second for each node

	metricMean, metricSkew, reconnect int // the workload's keys, if the profile has metrics

	stoppable bool
	rules     rules
	maxMoves  int   // of one rebalance
	now       int64 // in ms

	standbys, handoff, quiet int
	rounds                   int  // ends each step early, if it is not 0
	smallTypes               bool // the first step also tries many small types
	steps                    []step
}

// start describes the first placement.
type start string

const (
	unallocated start = "unallocated"
	partly      start = "a quarter of them allocated"
	inTurn      start = "dealt to the nodes in turn"
	atRandom    start = "placed at random"
	onOneNode   start = "all on the first node"
)

// rules are the selectors of a type's placement rules.
type rules struct{ require, prefer string }

// node is a node at the start, or what an event says of one.
type node struct {
	name, zone, version string
	state               pluginapi.NodeState
	weight              int
	roles               []string
	tags                []pluginapi.Tag
	coord               pluginapi.Coord
	other               otherLoad
	like                *pluginapi.Node // if set, it supplies what a real node has and a simulated one lacks
}

func (n node) hasLabels() bool { return n.zone != "" || len(n.roles)+len(n.tags)+len(n.coord.Vec) > 0 }

// otherLoad is what other types put on a node.
type otherLoad struct {
	shards     int
	rate, work int64
}

// workload says how traffic and state are spread over the shards.
type workload struct {
	preset    string
	sizeMiB   *float64
	sizeSkew  int
	hotShare  float64
	hotShards int
	entities  int
	seed      int
}

// step is some events, after which the placement settles.
type step struct {
	events   []event
	shift    int    // changes which shards are busy and large
	fullDisk string // the name of a node whose disk is nearly full
}

// event is something that happens in a round of a step.
type event struct {
	round  int
	kind   lab.EventKind
	node   node
	shards []int // of a pin, or that are removed or added
}

// largeMiB is the size of a large shard. A few of them fill a disk.
const largeMiB = 20_000.0

// busyRate keeps a node's processor 40 % busy.
const busyRate = 4000
