// Package sample makes up the input that a leader sends in a cluster of some size. Most of a strategy's fuel goes into
// reading it, so a measurement is true only if each node and shard has all the figures of a real one.
package sample

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/pluginapi"
)

// MaxNodes is the size of the largest supported cluster.
const MaxNodes = 4096

// Input returns the input for a type with two standbys. owner returns a node's index, or pluginapi.NoTarget.
func Input(nodes, shards int, owner func(shard int) int) *pluginapi.Snapshot {
	random := rand.New(rand.NewPCG(1, 0))
	in := &pluginapi.Snapshot{Type: "sample", Revision: 1, Now: 1_800_000_000_000, MaxMoves: scheduler.LeavingTogether}
	for k := range nodes {
		in.Nodes, in.Candidates = append(in.Nodes, Node(k)), append(in.Candidates, k)
	}
	l := &in.Load
	for shard := range shards {
		at := owner(shard)
		for k, column := range [...]*[]uint32{&in.Owners, &in.Standby, &in.Standby2} {
			replica := uint32((at + k) % nodes)
			if at == pluginapi.NoTarget || k >= nodes {
				replica = pluginapi.NoOwner
			}
			*column = append(*column, replica)
		}
		rate := uint32(10_000 * math.Exp(random.NormFloat64()/2))
		size := uint64(64 << 20 * math.Exp(random.NormFloat64()/2))
		l.Rate, l.RateFast, l.RateSlow = append(l.Rate, rate/1000), append(l.RateFast, rate), append(l.RateSlow, rate)
		l.Work, l.Bytes, l.Entities = append(l.Work, rate/10), append(l.Bytes, size), append(l.Entities, 100)
		l.Read, l.Write, l.Age = append(l.Read, 1000), append(l.Write, 1000), append(l.Age, 3600)
		if at != pluginapi.NoTarget {
			n := &in.Nodes[at].Load
			n.Shards.Value, n.Entities.Value = n.Shards.Value+1, n.Entities.Value+100
			n.RateSlow.Value, n.Bytes.Value = n.RateSlow.Value+uint64(rate), n.Bytes.Value+size
			n.RateFast, n.Handled = n.RateSlow, n.RateSlow
			n.Rate.Value, n.Work.Value = n.RateSlow.Value/1000, n.RateSlow.Value/10
		}
	}
	return in
}

// Node returns the k-th node of an input, before it has shards.
func Node(k int) pluginapi.Node {
	random, known := rand.New(rand.NewPCG(2, uint64(k))), pluginapi.Known
	n := pluginapi.Node{
		Name: fmt.Sprintf("node-%05d", k+1), Addr: fmt.Sprintf("10.0.%d.%d:7947", k/250, 1+k%250),
		Incarnation: fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()), State: pluginapi.StateUp,
		Roles: []string{"coordinator", "region"}, Version: "v1.0.0", Weight: 100, Zone: fmt.Sprint("zone-", k%3+1),
		Load: pluginapi.NodeLoad{
			CPU: known(300), Mem: known(400), Depth: known(2), Disk: known(300), DiskFree: known(1 << 40),
			Read: known(100_000), Write: known(100_000), Busy: known(100_000), ServiceTime: known(100),
			Delay: known(20), Entities: known(0), Rate: known(0), Shards: known(0), Bytes: known(0), RateFast: known(0),
			RateSlow: known(0), Work: known(0), Handled: known(0), Failures: known(0),
			OtherRate: known(0), OtherBytes: known(0), OtherWork: known(0),
		},
	}
	for range 8 {
		n.Coord.Vec = append(n.Coord.Vec, float64(1+random.IntN(1000))/1e6)
	}
	return n
}

// Unowned returns as many shards without an owner as a leader asks for in one call.
func Unowned(in *pluginapi.Snapshot) (shards []uint32) {
	most := scheduler.ShardsPerCallOn(len(in.Nodes))
	for shard, owner := range in.Owners {
		if owner == pluginapi.NoOwner && len(shards) < most {
			shards = append(shards, uint32(shard))
		}
	}
	return shards
}
