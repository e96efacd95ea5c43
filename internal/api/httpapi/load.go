package httpapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Reports are the last load reports of the nodes.
type Reports map[sharding.NodeID]*protocol.NodeLoad

const (
	mostRanked = 50
	// perMessage is one message a second in the unit of protocol.Traffic.
	perMessage = 1000
)

func wholeMessages(rate uint64) uint64 { return (rate + perMessage/2) / perMessage }

func setTraffic(v *spec.ShardLoadView, s *protocol.ShardLoad) {
	rate := uint64(s.Traffic.Fast)
	v.Entities, v.Rate, v.MeanRate = s.Entities, uint32(wholeMessages(rate)), float64(rate)/perMessage
}

func stateOf(l *protocol.NodeLoad) []protocol.ShardStateLoad {
	if l.State == nil {
		return nil
	}
	return l.State.Shards
}

// LoadOf makes the view of the reports, without levels. It takes time in proportion to the reported shards, and
// allocates nothing per shard.
func LoadOf(reports Reports, members []protocol.MemberRecord, goals Goals) (v spec.LoadView) {
	rates, sizes := newUsage(perMessage, goals), newUsage(1, goals)
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		l := reports[node]
		row := spec.NodeLoadView{
			Node: node, CPU: l.CPU, Memory: l.Mem, Disk: l.Disk, Entities: l.Entities, Depth: l.Depth,
			Connections: l.Connections, FailedRequests: l.FailedRequests, Metrics: metricsOf(l),
		}
		if l.Rate != nil {
			rates.byNode[node] = 0
		}
		if l.State != nil {
			sizes.byNode[node] = 0
		}
		for i := range l.Shards {
			s := &l.Shards[i]
			rates.add(node, s.Type, uint64(s.Traffic.Fast))
			shard := spec.ShardLoadView{Type: s.Type, Shard: s.Shard, Node: node}
			setTraffic(&shard, s)
			v.Busiest = rank(v.Busiest, shard, busier)
		}
		row.Rate = new(wholeMessages(rates.byNode[node]))
		for _, s := range stateOf(l) {
			if size := s.Bytes; size > 0 {
				sizes.add(node, s.Type, size)
				shard := spec.ShardLoadView{Type: s.Type, Shard: s.Shard, Node: node, Bytes: size}
				v.Largest = rank(v.Largest, shard, larger)
			}
		}
		if l.State != nil {
			row.Bytes = new(sizes.byNode[node])
		}
		v.Nodes = append(v.Nodes, row)
	}

	rateShares, bytesShares := rates.shares(members, rateNoise), sizes.shares(members, bytesNoise)
	for i := range v.Nodes {
		n := &v.Nodes[i]
		n.RateShare, n.BytesShare = rateShares[n.Node], bytesShares[n.Node]
	}
	complete(&v, reports)
	return v
}

func metricsOf(l *protocol.NodeLoad) (views []spec.MetricView) {
	for _, m := range l.Metrics {
		view := spec.MetricView{Type: m.Type, Name: m.Name}
		if total, known := m.Total(); known {
			view.Value = &total
		}
		views = append(views, view)
	}
	slices.SortStableFunc(views, func(a, b spec.MetricView) int { return cmp.Compare(a.Type, b.Type) })
	return views
}

func setMetrics(row *spec.ShardLoadView, l *protocol.NodeLoad) {
	for _, m := range l.Metrics {
		if m.Type != row.Type {
			continue
		}
		k := slices.IndexFunc(m.Shards, func(s protocol.ShardValue) bool { return s.Shard == row.Shard })
		if k < 0 && !m.Complete {
			continue
		}
		if row.Metrics == nil {
			row.Metrics = map[string]uint32{}
		}
		row.Metrics[m.Name] = 0
		if k >= 0 {
			row.Metrics[m.Name] = m.Shards[k].Value
		}
	}
}

// complete adds to the ranked shards what a report lists separately: metrics, and bytes or traffic.
func complete(v *spec.LoadView, reports Reports) {
	for i := range v.Busiest {
		row := &v.Busiest[i]
		setMetrics(row, reports[row.Node])
		for _, s := range stateOf(reports[row.Node]) {
			if s.Shard == row.Shard && s.Type == row.Type {
				row.Bytes = s.Bytes
				break
			}
		}
	}
	for i := range v.Largest {
		row := &v.Largest[i]
		setMetrics(row, reports[row.Node])
		for _, s := range reports[row.Node].Shards {
			if s.Shard == row.Shard && s.Type == row.Type {
				setTraffic(row, &s)
				break
			}
		}
	}
}

// rank inserts a row into a sorted list of at most mostRanked.
func rank(
	list []spec.ShardLoadView, row spec.ShardLoadView, order func(a, b spec.ShardLoadView) int,
) []spec.ShardLoadView {
	if len(list) == mostRanked && order(row, list[mostRanked-1]) >= 0 {
		return list
	}
	at, _ := slices.BinarySearchFunc(list, row, order)
	return slices.Insert(list[:min(len(list), mostRanked-1)], at, row)
}

func busier(a, b spec.ShardLoadView) int {
	return cmp.Or(cmp.Compare(b.MeanRate, a.MeanRate), cmp.Compare(b.Entities, a.Entities), byShard(a, b))
}

func larger(a, b spec.ShardLoadView) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), byShard(a, b)) }

func byShard(a, b spec.ShardLoadView) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Shard, b.Shard))
}
