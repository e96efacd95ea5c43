package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// loneZoneExcess is how many times its share of replicas a node may be forced to hold without a warning.
const loneZoneExcess = 1.5

// loneZoneWarnings names the hosts of a type that hold a replica of every shard, far beyond their capacity's share,
// because they are alone in their zone and replicas are spread over zones first. held counts replicas by node.
func loneZoneWarnings(
	t sharding.TypeName, shards, replicas int, held map[sharding.NodeID]int, members []protocol.MemberRecord,
) (warnings []string) {
	hosts := map[sharding.NodeID]protocol.NodeInfo{}
	for _, m := range members {
		if slices.Contains(m.Hosts, t) {
			hosts[m.Member.Node] = m.Info
		}
	}
	capacity := func(info protocol.NodeInfo) float64 { return float64(cmp.Or(info.Capacity, 100)) }
	zones, total := map[string]int{}, 0.0
	for _, info := range hosts {
		zones[info.Zone]++
		total += capacity(info)
	}
	if shards == 0 || len(zones) < 2 || len(zones) > replicas {
		return nil
	}
	for node, info := range hosts {
		excess := total / (float64(min(replicas, len(hosts))) * capacity(info))
		if info.Zone != "" && zones[info.Zone] == 1 && held[node] >= shards && excess > loneZoneExcess {
			warnings = append(warnings, fmt.Sprintf("node %s is alone in zone %s, so it holds a replica of every "+
				"shard of %s, %.1f times its share: add a node to that zone, or make this one larger",
				node, info.Zone, t, excess))
		}
	}
	slices.Sort(warnings)
	return warnings
}
