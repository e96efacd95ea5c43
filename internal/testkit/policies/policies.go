// Package policies has placement policies from real systems, for the tests of package policy. The same ones are in
// host/testdata/policies for the other languages.
package policies

import (
	"strconv"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

type node = pluginapi.Node

// Names returns the values of the key "policy".
func Names() []string {
	return []string{
		"even", "rooms", "two", "lease", "slicer", "spot", "canary", "apart", "gpu", "both", "four", "metric", "tiers",
		"tagged", "video", "retire", "hard", "zones", "spread",
	}
}

// Strategy is the policy that its key "policy" names.
type Strategy struct{ policy.Strategy[Strategy] }

// Policy returns that policy.
func (Strategy) Policy(c *policy.Config) policy.Policy {
	p := policy.Policy{Name: "policies", Tolerance: c.Uint("tolerance", 0, "in percent")}
	percent := c.Uint("percent", 5, "of the canaries")
	switch c.String("policy", "", "its name") {
	case "even": // as many shards for every node, and ten moves at a time
		p.Balance, p.Budget = []policy.Load{{Of: policy.Shards, Capacity: policy.Each(1)}}, 10
	case "rooms": // tick time, up to a number of players
		p.Balance = []policy.Load{{Of: "tick_us"}}
		p.Limit = []policy.Limit{{Name: "seats", Of: "players", Most: func(n *node) uint64 { return 120 * n.Weight }}}
	case "two": // processor and memory, of which some nodes have more
		p.Balance = []policy.Load{{Of: "cpu_us"}, {Of: "heap_kb", Capacity: memory}}
	case "lease": // traffic, preferably by a move to the standby
		p.Balance, p.Price = []policy.Load{{Of: policy.Traffic}}, toStandby
	case "slicer": // tick time for the fewest bytes
		p.Balance, p.Price, p.Budget = []policy.Load{{Of: "tick_us"}}, size, 1<<30
	case "spot": // on-demand nodes until they are full
		p.Prefer = []policy.Rule{{Nodes: lacks("spot")}}
		p.Limit = []policy.Limit{{Of: policy.Shards, Most: slots}}
	case "canary":
		p.Share = []policy.Share{{Percent: percent, Nodes: func(n *node) bool { return n.HasRole("canary") }}}
	case "apart": // shards 0 to 2 never share a node, and every eighth prefers a zone
		p.Balance = []policy.Load{{Of: policy.Traffic}}
		lowest := func(s uint32) bool { return s < 3 }
		p.Limit = []policy.Limit{{Of: policy.Shards, Shards: lowest, Most: policy.Each(1)}}
		p.Prefer = []policy.Rule{{Name: "near", Shards: func(s uint32) bool { return s%8 == 7 }, Nodes: inZone("z1")}}
	case "gpu":
		p.Require = []policy.Rule{
			{Name: "gpu", Shards: func(s uint32) bool { return s%4 == 0 }, Nodes: lacks("no-gpu")},
		}
	case "both":
		p.Balance = []policy.Load{{Of: policy.Traffic}, {Of: policy.Bytes}}
	case "four":
		p.Balance = []policy.Load{{Of: policy.Traffic}, {Of: policy.Bytes}, {Of: "cpu_us"}, {Of: "heap_kb"}}
		p.Limit = []policy.Limit{{Of: policy.Shards, Most: func(n *node) uint64 { return 400 * n.Weight }}}
	case "metric":
		p.Balance = []policy.Load{{Of: "tick_us"}}
	case "mixed": // terms that conflict, for comparing the languages
		p.Balance = []policy.Load{{Of: policy.Traffic}, {Of: policy.Bytes}}
		p.Require, p.Prefer = []policy.Rule{{Nodes: lacks("no-gpu")}}, []policy.Rule{{Nodes: inZone("z1")}}
		p.Share = []policy.Share{{Percent: percent, Nodes: lacks("spot")}}
		p.Limit = []policy.Limit{
			{Of: "players", Shards: func(s uint32) bool { return s%4 == 0 }, Most: memory},
			{Of: policy.Shards, Most: slots}, {Of: policy.Traffic, Most: policy.Each(5000)},
		}
	case "tagged": // some nodes have no capacity
		p.Require = []policy.Rule{{Shards: func(s uint32) bool { return s < 3 }, Nodes: inEU}}
		p.Balance = []policy.Load{{Of: policy.Shards, Capacity: gpus}}
	case "video": // some nodes have capacity for only one of the loads
		p.Balance = []policy.Load{{Of: "cpu_us", Capacity: gpus}, {Of: "heap_kb"}}
	case "retire": // the price depends on both nodes
		p.Prefer, p.Price, p.Budget = []policy.Rule{{Nodes: lacks("spot")}}, across, 10
	case "hard": // tick time; shards wait rather than overfill a node
		p.Balance = []policy.Load{{Of: "tick_us"}}
		p.Limit = []policy.Limit{
			{Name: "seats", Of: "players", Most: func(n *node) uint64 { return 120 * n.Weight }, Hard: true},
		}
	case "zones": // each three shards in different zones
		p.Spread = []policy.Spread{{Group: func(s uint32) uint32 { return s / 3 }, By: policy.Zone}}
	case "spread": // likewise, and every eighth shard on a node of its own
		p.Spread = []policy.Spread{
			{Name: "zones", Group: func(s uint32) uint32 { return s / 3 }, By: policy.Zone},
			{Shards: func(s uint32) bool { return s%8 == 0 }},
		}
	case "crowded": // the most fuel for exchanges
		p.Balance = []policy.Load{{Of: policy.Traffic}, {Of: policy.Bytes}, {Of: "cpu_us"}, {Of: "heap_kb"}}
		p.Limit = []policy.Limit{{Of: "players", Most: func(n *node) uint64 { return 120 * n.Weight }}}
	case "replicas": // the most fuel for a goal
		p.Balance, p.Limit = []policy.Load{{Of: "tick_us"}}, []policy.Limit{{Of: "players", Most: policy.Each(1)}}
		p.Spread = []policy.Spread{{Group: func(s uint32) uint32 { return s / 3 }, By: policy.Zone}}
	case "misspelt": // it is refused
		p.Balance = []policy.Load{{Of: "#requests"}}
	case "tiers": // rules for all shards, and limits in other units
		p.Require = []policy.Rule{{Nodes: lacks("no-gpu")}}
		p.Prefer = []policy.Rule{{Nodes: lacks("spot")}, {Nodes: inZone("z1")}}
		p.Limit = []policy.Limit{
			{Of: policy.Bytes, Most: policy.Each(1 << 38)}, {Of: policy.Traffic, Most: policy.Each(5000)},
		}
	}
	return p
}

func lacks(role string) func(*node) bool  { return func(n *node) bool { return !n.HasRole(role) } }
func inZone(zone string) func(*node) bool { return func(n *node) bool { return n.Zone == zone } }

func inEU(n *node) bool {
	tag, _ := n.Tag("region")
	return tag == "eu"
}

func gpus(n *node) uint64 {
	tag, _ := n.Tag("gpus")
	count, _ := strconv.ParseUint(tag, 10, 64)
	return count
}

func memory(n *node) uint64 {
	if n.HasRole("himem") {
		return 2 * n.Weight
	}
	return n.Weight
}

func slots(n *node) uint64 {
	if n.HasRole("spot") {
		return 1 << 20
	}
	return n.Weight / 5
}

func toStandby(s *pluginapi.Snapshot, shard uint32, to int) uint64 {
	if s.Standby != nil && int(s.Standby[shard]) == to {
		return 1
	}
	return 10
}

func across(s *pluginapi.Snapshot, shard uint32, to int) uint64 {
	return uint64(1 + (s.Owners[shard]+uint32(to))%2*3)
}

func size(s *pluginapi.Snapshot, shard uint32, _ int) uint64 {
	if s.Load.Bytes == nil || s.Load.Bytes[shard] == pluginapi.UnknownBytes {
		return 1 << 20
	}
	return 1<<20 + s.Load.Bytes[shard]
}
