package judge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// oneZone describes the first shard with several replicas in one zone, although a zone without any has a candidate.
func oneZone(in *pluginapi.Snapshot) string {
	for shard := range in.Owners {
		var zones, places []string
		shared := ""
		for _, column := range [...][]uint32{in.Owners, in.Standby, in.Standby2} {
			if column == nil || column[shard] == pluginapi.NoOwner {
				continue
			}
			n := &in.Nodes[column[shard]]
			if !in.IsCandidate(int(column[shard])) { // the strategy may wait for that node
				shared = ""
				break
			}
			if slices.Contains(zones, n.Zone) {
				shared = n.Zone
			}
			zones, places = append(zones, n.Zone), append(places, n.Name)
		}
		for k := 0; shared != "" && k < len(in.Candidates); k++ {
			if other := &in.Nodes[in.Candidates[k]]; other.Zone != "" && !slices.Contains(zones, other.Zone) {
				return fmt.Sprintf("shard %d stays on %s, with several replicas in zone %s and none in zone %s",
					shard, strings.Join(places, ", "), shared, other.Zone)
			}
		}
	}
	return ""
}
