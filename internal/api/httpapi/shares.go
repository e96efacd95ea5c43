package httpapi

import (
	"cmp"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	hotPercent      = 115
	defaultCapacity = 100
	// unwantedPercent is shown for a node with load although its goals give it none.
	unwantedPercent uint64 = 999
)

// rateNoise is about three standard deviations of random arrivals, averaged over 5 s.
func rateNoise(fair float64) float64 { return max(math.Sqrt(fair), 10) }

// bytesNoise keeps a nearly empty cluster from having hot nodes.
func bytesNoise(float64) float64 { return 1 << 20 }

// Goals has the shares, by node, of the types whose strategies aim at an uneven placement. They are nil for a strategy
// that balances nothing: whatever it gives a node is that node's share.
type Goals map[sharding.TypeName]map[string]float64

// usage sums up one resource.
type usage struct {
	byNode     map[sharding.NodeID]uint64 // has every node that measures the resource
	byType     map[sharding.TypeName]uint64
	unbalanced map[sharding.NodeID]uint64 // of the types that balance nothing, which byType lacks
	unit       float64                    // of the shares, in that of the sums
	goals      Goals
}

func newUsage(unit float64, goals Goals) usage {
	return usage{
		byNode: map[sharding.NodeID]uint64{}, byType: map[sharding.TypeName]uint64{},
		unbalanced: map[sharding.NodeID]uint64{}, unit: unit, goals: goals,
	}
}

func (u usage) add(node sharding.NodeID, t sharding.TypeName, n uint64) {
	if n == 0 {
		return
	}
	u.byNode[node] += n
	if shares, uneven := u.goals[t]; uneven && shares == nil {
		u.unbalanced[node] += n
	} else {
		u.byType[t] += n
	}
}

// weight returns a node's share of a type by the goal, or else its capacity.
func (u usage) weight(m protocol.MemberRecord, t sharding.TypeName) float64 {
	if shares := u.goals[t]; shares != nil {
		return shares[string(m.Member.Node)]
	}
	return float64(cmp.Or(m.Info.Capacity, defaultCapacity))
}

// shouldBeEmpty reports whether some goal gives a host a share of 0.
func (u usage) shouldBeEmpty(m protocol.MemberRecord) bool {
	return slices.ContainsFunc(m.Hosts, func(t sharding.TypeName) bool {
		share, named := u.goals[t][string(m.Member.Node)]
		return named && share == 0
	})
}

// shares divides the total of each type among the nodes that may own its shards, in proportion to their weights. A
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
	weights := map[sharding.TypeName]float64{}
	for _, m := range hosts {
		for _, t := range m.Hosts {
			weights[t] += u.weight(m, t)
		}
	}

	shares := make(map[sharding.NodeID]*spec.FairShareView, len(u.byNode))
	for node, n := range u.byNode {
		used, fair, m := float64(n)/u.unit, float64(u.unbalanced[node])/u.unit, hosts[node]
		for _, t := range m.Hosts {
			if weights[t] > 0 {
				fair += float64(u.byType[t]) / u.unit * u.weight(m, t) / weights[t]
			}
		}
		share := &spec.FairShareView{Fair: uint64(math.Round(fair))}
		if fair > 0 {
			share.Percent = new(uint64(math.Round(100 * used / fair)))
			share.Hot = *share.Percent > hotPercent && used-fair > noise(fair)
		} else if used > noise(0) && u.shouldBeEmpty(m) {
			share.Percent, share.Hot = new(unwantedPercent), true
		}
		shares[node] = share
	}
	return shares
}
