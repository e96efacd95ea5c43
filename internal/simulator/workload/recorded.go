package workload

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// Recorded turns the inputs of one type's rebalance calls, oldest first, into a simulation with a round for each. It
// starts from the first input's placement and has the last one's configuration. Later inputs contribute the shards'
// load and first use, the load of other types, and the changes to nodes and pins, but not their placement:
// that is up to the simulated strategy.
//
// The inputs stay encoded until their round, which takes a fraction of the memory.
func Recorded(inputs [][]byte) (*lab.Cluster, lab.Options, error) {
	if len(inputs) == 0 {
		return nil, lab.Options{}, errors.New("there is no input")
	}
	inputs = largestClass(inputs)
	o := lab.Options{Rounds: len(inputs)}
	var start pluginapi.Snapshot
	var previous *pluginapi.Snapshot
	r := &recording{inputs: inputs}
	for i, input := range inputs {
		s, err := decode(input)
		if err == nil && previous != nil && len(s.Owners) != len(previous.Owners) {
			err = fmt.Errorf("it has %d shards, the one before has %d", len(s.Owners), len(previous.Owners))
		}
		if err != nil {
			return nil, o, fmt.Errorf("input %d of %d: %w", i+1, len(inputs), err)
		}
		if previous == nil {
			start = *s
		} else {
			for _, e := range slices.Concat(nodeEvents(previous, s), nameEvents(previous, s), pinEvents(previous, s)) {
				e.Round = i + 1
				o.Events = append(o.Events, e)
			}
		}
		r.noteUse(s, i+1)
		if start.Standby == nil && s.Standby != nil { // they were not in sync yet
			start.Standby = slices.Repeat([]uint32{pluginapi.NoOwner}, len(s.Owners))
		}
		if start.Standby2 == nil && s.Standby2 != nil {
			start.Standby2 = slices.Repeat([]uint32{pluginapi.NoOwner}, len(s.Owners))
		}
		for _, m := range s.Load.Metrics {
			if !slices.Contains(r.metrics, m.Name) {
				r.metrics = append(r.metrics, m.Name)
			}
		}
		start.MaxMoves, start.Config, previous = max(start.MaxMoves, s.MaxMoves), s.Config, s
	}
	o.Workload, o.Background = r.load, r.background
	start.Memo = nil // each strategy starts as after a swap
	start.Waiting, start.Nodes = vacant(&start), slices.Clone(start.Nodes)
	for i := range start.Nodes {
		// What depends on the recorded placement would mislead a strategy that places otherwise.
		start.Nodes[i].Load, start.Nodes[i].Metrics = pluginapi.NodeLoad{Shards: start.Nodes[i].Load.Shards}, nil
	}
	return lab.FromSnapshot(&start), o, nil
}

func decode(input []byte) (*pluginapi.Snapshot, error) {
	in, err := pluginapi.DecodeInput(input)
	if err != nil {
		return nil, err
	}
	return &in.Snapshot, in.Snapshot.Validate(nil)
}

// role returns the event that leaves a node as a snapshot has it.
func role(s *pluginapi.Snapshot, node int) lab.EventKind {
	switch state := s.Nodes[node].State; {
	case s.IsCandidate(node):
		return lab.Up
	case state == pluginapi.StateDraining || state == pluginapi.StateLeaving:
		return lab.Drain
	}
	return lab.Unreachable
}

// nodeEvents returns what happened to the nodes between two snapshots.
func nodeEvents(before, after *pluginapi.Snapshot) (events []lab.Event) {
	for i := range before.Nodes {
		if name := before.Nodes[i].Name; after.NodeIndex(name) == pluginapi.NoTarget {
			events = append(events, lab.Event{Kind: lab.Crash, Node: name})
		}
	}
	for i, n := range after.Nodes {
		was, kind := before.NodeIndex(n.Name), role(after, i)
		if was == pluginapi.NoTarget {
			n.Load, n.Metrics, n.State = pluginapi.NodeLoad{}, nil, pluginapi.StateUp
			events = append(events, lab.Event{Kind: lab.Join, Node: n.Name, Spec: &n})
			if kind != lab.Up {
				events = append(events, lab.Event{Kind: kind, Node: n.Name})
			}
			continue
		}
		if kind != role(before, was) {
			events = append(events, lab.Event{Kind: kind, Node: n.Name})
		}
		if n.Weight != before.Nodes[was].Weight {
			events = append(events, lab.Event{Kind: lab.Weigh, Node: n.Name, Weight: n.Weight})
		}
		if n.Version != before.Nodes[was].Version {
			events = append(events, lab.Event{Kind: lab.Upgrade, Node: n.Name, Version: n.Version})
		}
	}
	return events
}

// pinEvents replaces all pins if any has changed.
func pinEvents(before, after *pluginapi.Snapshot) []lab.Event {
	if slices.EqualFunc(before.Pinned, after.Pinned, func(a, b pluginapi.Pin) bool {
		return a.Shard == b.Shard && before.Nodes[a.Node].Name == after.Nodes[b.Node].Name
	}) {
		return nil
	}
	byNode := make([][]uint32, len(after.Nodes))
	for _, p := range after.Pinned {
		byNode[p.Node] = append(byNode[p.Node], p.Shard)
	}
	events := []lab.Event{{Kind: lab.Unpin}}
	for node, shards := range byNode {
		if len(shards) > 0 {
			events = append(events, lab.Event{Kind: lab.Pin, Node: after.Nodes[node].Name, Shards: shards})
		}
	}
	return events
}

// recording plays the load of inputs, which must be asked for in order, from round 1.
type recording struct {
	inputs  [][]byte
	metrics []string             // of the shards in any input
	owners  []string             // as recorded for the round before
	last    pluginapi.ShardLoads // of that round

	firstUse []int // by shard, the first round in which it has had an owner or load, or 0
}

// noteUse adds the shards that are in use in the input of a round.
func (r *recording) noteUse(s *pluginapi.Snapshot, round int) {
	if r.firstUse == nil {
		r.firstUse = make([]int, len(s.Owners))
	}
	for shard, owner := range s.Owners {
		if owner != pluginapi.NoOwner || hasLoad(s.Load.Rate, shard) || hasLoad(s.Load.Bytes, shard) {
			r.firstUse[shard] = cmp.Or(r.firstUse[shard], round)
		}
	}
	for _, shard := range s.Waiting {
		r.firstUse[shard] = cmp.Or(r.firstUse[shard], round)
	}
}

func hasLoad[T uint32 | uint64](column []T, shard int) bool {
	return column != nil && column[shard] != 0 && column[shard] != ^T(0)
}

// background returns a round's unused shards, and the load of other types, which this one's placement does not change.
func (r *recording) background(round int) lab.Background {
	s, b := r.input(round), lab.Background{Others: map[string]pluginapi.NodeLoad{}}
	for shard, first := range r.firstUse {
		if first == 0 || first > round {
			b.Unused = append(b.Unused, uint32(shard))
		}
	}
	own := s.Placement().Counts
	for i, n := range s.Nodes {
		n.Load.Shards.Value -= min(uint64(own[i]), n.Load.Shards.Value)
		b.Others[n.Name] = n.Load
	}
	return b
}

func (r *recording) input(round int) *pluginapi.Snapshot {
	s, err := decode(r.inputs[round-1])
	if err != nil {
		panic(err) // Recorded has decoded it
	}
	return s
}

// load returns a round's load. A gap that the recorded placement caused must not reach a strategy that places
// otherwise: a figure that is unknown, or 0 just after the shard has moved, keeps its previous value.
func (r *recording) load(round int) (actual, reported pluginapi.ShardLoads) {
	s := r.input(round)
	if round == 1 {
		r.owners, r.last = make([]string, len(s.Owners)), pluginapi.ShardLoads{}
	}
	moved := make([]bool, len(s.Owners))
	for shard, owner := range s.Owners {
		if owner != pluginapi.NoOwner {
			name := s.Nodes[owner].Name
			moved[shard], r.owners[shard] = name != r.owners[shard], name
		}
	}
	for _, b := range s.Busy {
		moved[b.Shard] = true
	}
	var metrics []pluginapi.ShardMetric
	for _, name := range r.metrics {
		last := r.last.Metric(name)
		if last == nil {
			last = slices.Repeat([]uint32{pluginapi.UnknownLoad}, len(s.Owners))
		}
		// A new owner inherits the metrics, so a 0 is true.
		values := fill(s.Load.Metric(name), last, make([]bool, len(moved)), pluginapi.UnknownLoad)
		metrics = append(metrics, pluginapi.ShardMetric{Name: name, Values: values})
	}
	r.last = pluginapi.ShardLoads{
		Metrics:  metrics,
		Entities: fill(s.Load.Entities, r.last.Entities, moved, pluginapi.UnknownLoad),
		Rate:     fill(s.Load.Rate, r.last.Rate, moved, pluginapi.UnknownLoad),
		Bytes:    fill(s.Load.Bytes, r.last.Bytes, moved, pluginapi.UnknownBytes),
		Read:     fill(s.Load.Read, r.last.Read, moved, pluginapi.UnknownLoad),
		Write:    fill(s.Load.Write, r.last.Write, moved, pluginapi.UnknownLoad),
		RateFast: fill(s.Load.RateFast, r.last.RateFast, moved, pluginapi.UnknownLoad),
		RateSlow: fill(s.Load.RateSlow, r.last.RateSlow, moved, pluginapi.UnknownLoad),
		Work:     fill(s.Load.Work, r.last.Work, moved, pluginapi.UnknownLoad),
	}
	return r.last, r.last
}

func fill[T uint32 | uint64](column, last []T, moved []bool, unknown T) []T {
	if column == nil {
		return last
	}
	for shard, v := range column {
		if v == unknown || v == 0 && moved[shard] {
			if column[shard] = 0; last != nil {
				column[shard] = last[shard]
			}
		}
	}
	return column
}
