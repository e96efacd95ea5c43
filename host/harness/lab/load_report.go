package lab

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// report fills in the load as the coordinator does from the nodes' reports: a shard's figures are unknown until its
// first owner has reported, and from then on outlast moves and crashes. A node's figures are sums, and its bytes
// include standbys.
func (m *meter) report() {
	type load = pluginapi.NodeLoad
	type figure = pluginapi.Figure
	const unknown = pluginapi.UnknownLoad
	s, l := &m.c.s, &m.reported
	if m.served != nil {
		m.served.reportOthers()
		defer m.served.reportSaturation()
	}
	s.Load = pluginapi.ShardLoads{
		Entities: column(m, l.Entities, unknown, func(n *load) *figure { return &n.Entities }),
		Rate:     column(m, l.Rate, unknown, func(n *load) *figure { return &n.Rate }),
		Bytes:    column(m, l.Bytes, pluginapi.UnknownBytes, func(n *load) *figure { return &n.Bytes }),
		Read:     column(m, l.Read, unknown, func(n *load) *figure { return &n.Read }),
		Write:    column(m, l.Write, unknown, func(n *load) *figure { return &n.Write }),
		RateFast: column(m, l.RateFast, unknown, func(n *load) *figure { return &n.RateFast }),
		RateSlow: column(m, l.RateSlow, unknown, func(n *load) *figure { return &n.RateSlow }),
		Work:     column(m, l.Work, unknown, func(n *load) *figure { return &n.Work }),
		Age:      m.ages(),
	}
	for _, standbys := range m.standbys() {
		for shard, standby := range standbys {
			if standby != pluginapi.NoOwner && len(l.Bytes) > 0 {
				s.Nodes[standby].Load.Bytes.Value += l.Bytes[shard]
			}
		}
	}
	for i, count := range s.Placement().Counts {
		n := &s.Nodes[i].Load
		if !n.Shards.Known { // tally keeps it up to date from now on
			n.Shards = pluginapi.Known(uint64(count))
		}
		// The load of other types is what the cluster was given, unless they are simulated.
		if len(l.RateSlow) > 0 {
			n.OtherRate.Known, n.RateSlow.Value = true, n.RateSlow.Value+n.OtherRate.Value
		}
		if len(l.RateFast) > 0 {
			n.RateFast.Value += n.OtherRate.Value
		}
		if len(l.Rate) > 0 {
			n.Rate.Value += n.OtherRate.Value / 1000
		}
		if len(l.Bytes) > 0 {
			n.OtherBytes.Known, n.Bytes.Value = true, n.Bytes.Value+n.OtherBytes.Value
		}
	}
}

// column returns one column as the strategy sees it, and sets the nodes' sums of it.
func column[T uint32 | uint64](m *meter, reported []T, unknown T,
	sum func(*pluginapi.NodeLoad) *pluginapi.Figure) []T {
	if len(reported) == 0 {
		return nil
	}
	s := &m.c.s
	for i := range s.Nodes {
		*sum(&s.Nodes[i].Load) = pluginapi.Known(0)
	}
	out := slices.Clone(reported)
	for shard, owner := range s.Owners {
		if !m.known[shard] {
			out[shard] = unknown
		} else if owner != pluginapi.NoOwner {
			sum(&s.Nodes[owner].Load).Value += uint64(out[shard])
		}
	}
	return out
}

func (m *meter) ages() []uint32 {
	ages := slices.Repeat([]uint32{pluginapi.UnknownLoad}, len(m.since))
	for shard, owner := range m.c.s.Owners {
		if owner != pluginapi.NoOwner {
			ages[shard] = uint32(m.second(m.round) - m.since[shard])
		}
	}
	return ages
}

// settle lets the pause after a move pass, in which the new owners report.
func (m *meter) settle() {
	for shard, owner := range m.c.s.Owners {
		m.known[shard] = m.known[shard] || owner != pluginapi.NoOwner
	}
	m.report()
}
