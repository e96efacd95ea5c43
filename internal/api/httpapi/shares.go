package httpapi

import (
	"cmp"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	hotPercent      = 115
	defaultCapacity = 100
)

// rateNoise is three standard deviations of the random arrivals in one second, which older releases report.
func rateNoise(fair float64) float64 { return max(3*math.Sqrt(fair), 10) }

// averageNoise is the same for averages over 5 s, whose variance is a tenth.
func averageNoise(fair float64) float64 { return max(math.Sqrt(fair), 10) }

// bytesNoise keeps a nearly empty cluster from having hot nodes.
func bytesNoise(float64) float64 { return 1 << 20 }

// usage sums up one resource.
type usage struct {
	byNode map[sharding.NodeID]uint64 // has every node that measures the resource
	byType map[sharding.TypeName]uint64
	unit   float64 // of the shares, in that of the sums
}

func newUsage(unit float64) usage {
	return usage{map[sharding.NodeID]uint64{}, map[sharding.TypeName]uint64{}, unit}
}

func (u usage) add(node sharding.NodeID, t sharding.TypeName, n uint64) {
	if n > 0 {
		u.byNode[node] += n
		u.byType[t] += n
	}
}

// shares divides the total of each type among the nodes that may own its shards, in proportion to their capacity. A
// node's fair share is the sum over its types. A node is hot if it exceeds that by both hotPercent and the noise.
func (u usage) shares(
	members []protocol.MemberRecord, noise func(fair float64) float64,
) map[sharding.NodeID]*spec.FairShareView {
	hosts := map[sharding.NodeID]protocol.MemberRecord{} // a restarted node can be registered twice, and counts once
	for _, m := range members {
		if _, measures := u.byNode[m.Member.Node]; measures && !m.Draining {
			m.Hosts = slices.DeleteFunc(slices.Clone(m.Hosts), func(t sharding.TypeName) bool { return !m.Accepts(t) })
			hosts[m.Member.Node] = m
		}
	}
	capacityOf := func(m protocol.MemberRecord) float64 { return float64(cmp.Or(m.Info.Capacity, defaultCapacity)) }
	capacities := map[sharding.TypeName]float64{}
	for _, m := range hosts {
		for _, t := range m.Hosts {
			capacities[t] += capacityOf(m)
		}
	}

	shares := make(map[sharding.NodeID]*spec.FairShareView, len(u.byNode))
	for node, n := range u.byNode {
		used, fair, m := float64(n)/u.unit, 0.0, hosts[node]
		for _, t := range m.Hosts {
			fair += float64(u.byType[t]) / u.unit * capacityOf(m) / capacities[t]
		}
		share := &spec.FairShareView{Fair: uint64(math.Round(fair))}
		if fair > 0 {
			share.Percent = new(uint64(math.Round(100 * used / fair)))
			share.Hot = *share.Percent > hotPercent && used-fair > noise(fair)
		}
		shares[node] = share
	}
	return shares
}
