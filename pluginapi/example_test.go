package pluginapi_test

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Fewest gives each new shard to the node that has the fewest, and never moves one.
type Fewest struct{}

func (Fewest) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	return pluginapi.OneByOne{Place: place}.Allocate(s, shards)
}

func (Fewest) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) { return pluginapi.Plan{}, nil }

// place returns an index into s.Nodes. p counts the shards that this call has placed, too.
func place(s *pluginapi.Snapshot, p *pluginapi.Placement, _ uint32) (int, error) {
	if len(s.Candidates) == 0 {
		return pluginapi.NoTarget, nil
	}
	return slices.MinFunc(s.Candidates, func(a, b int) int { return p.Counts[a] - p.Counts[b] }), nil
}

// A strategy is a pure function of a snapshot, so a test can call it directly. To make a module of it, build a main
// package with:
//
//	func init() { pluginapi.Register(Fewest{}) }
func Example() {
	snapshot := &pluginapi.Snapshot{
		Nodes:      []pluginapi.Node{{Name: "a"}, {Name: "b"}},
		Candidates: []int{0, 1},
		Owners:     []uint32{0, pluginapi.NoOwner, pluginapi.NoOwner}, // shard 0 is on a
	}
	shards := []uint32{1, 2}
	homes, err := Fewest{}.Allocate(snapshot, shards)
	if err != nil {
		panic(err)
	}
	for i, node := range homes.Nodes {
		fmt.Println("shard", shards[i], "goes to", snapshot.Nodes[node].Name)
	}
	// Output:
	// shard 1 goes to b
	// shard 2 goes to a
}
