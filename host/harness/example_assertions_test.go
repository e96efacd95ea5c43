package harness_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/droverhq/drover/host/harness"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/strategies/leastshard"
)

type exampleT struct{ *testing.T }

func (exampleT) Context() context.Context { return context.Background() }

// Assertions describe a cluster and what the strategy must decide in it.
func Example() {
	t := exampleT{new(testing.T)} // in a test, use its own t
	s := harness.Native(t, "leastshard", leastshard.Strategy{})

	// The nodes a and b, and four shards that are all on a.
	c := harness.NewCluster(2, 4).AllOn("a")
	fmt.Println(harness.Moves(t, s, c, harness.Move{Shard: 0, To: "b"}, harness.Move{Shard: 1, To: "b"}))
	fmt.Println(harness.KeepsPins(t, s, c.Clone().Pin("a", 0)))
	// Output:
	// true
	// true
}

// A simulation applies the strategy's decisions round by round, while nodes join and fail.
func ExampleSimulate() {
	t := exampleT{new(testing.T)} // in a test, use its own t
	s := harness.Native(t, "leastshard", leastshard.Strategy{})

	run := harness.Simulate(t, s, harness.NewCluster(3, 12).Even(), lab.Options{Events: []lab.Event{
		{Round: 2, Kind: lab.Join, Node: "d"},
		{Round: 10, Kind: lab.Crash, Node: "a"},
	}})
	fmt.Println(run.Moves, "shards moved to the new node")
	fmt.Println(run.Homes, "shards got a new owner after the crash")
	// Output:
	// 3 shards moved to the new node
	// 3 shards got a new owner after the crash
}
