package host

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// A policy and its search each get only what they read: if both decoded the whole input, large clusters would run out
// of fuel. A record holds only the whole input, so a change here changes the fuel of every replay. These derivations
// are part of the ABI, and docs/strategies/abi.md states them.

// appendTermsInput appends the input of drover_terms.
func (s *Strategy) appendTermsInput(dst []byte, snap *pluginapi.Snapshot) []byte {
	if s.search == nil || s.priced { // its own search, or its price, may read anything
		return pluginapi.AppendInput(dst, pluginapi.OpRebalance, snap, nil)
	}
	labels := pluginapi.Snapshot{Nodes: make([]pluginapi.Node, len(snap.Nodes)), Candidates: snap.Candidates,
		Owners: snap.Owners, Config: snap.Config}
	for i := range labels.Nodes {
		n, from := &labels.Nodes[i], &snap.Nodes[i]
		n.Name, n.State, n.Zone, n.Weight = from.Name, from.State, from.Zone, from.Weight
		n.Roles, n.Tags = from.Roles, from.Tags
	}
	return pluginapi.AppendInput(dst, pluginapi.OpRebalance, &labels, nil)
}

// appendSearchInput appends the input of a search: the whole one, without what the terms replace or do not name.
func appendSearchInput(dst []byte, op pluginapi.Op, whole *pluginapi.Snapshot, shards []uint32,
	terms *pluginapi.Terms) []byte {
	snap := *whole
	snap.Nodes, snap.Load = make([]pluginapi.Node, len(whole.Nodes)), namedLoads(&whole.Load, terms)
	for i := range snap.Nodes {
		n, from := &snap.Nodes[i], &whole.Nodes[i]
		n.Name, n.State, n.Version, n.Weight = from.Name, from.State, from.Version, from.Weight
		n.Load.Shards, n.Load.Rate = from.Load.Shards, from.Load.Rate
	}
	if op == opGoal {
		op = pluginapi.OpRebalance
	} else if !terms.Priced {
		snap.Standby, snap.Standby2, snap.Joining = nil, nil, nil
	}
	return pluginapi.AppendInput(dst, op, &snap, shards)
}

func namedLoads(all *pluginapi.ShardLoads, terms *pluginapi.Terms) (loads pluginapi.ShardLoads) {
	named := func(of string) bool {
		return slices.ContainsFunc(terms.List, func(t pluginapi.Term) bool { return t.Of == of })
	}
	if named("#traffic") {
		loads.RateSlow = all.RateSlow
	}
	if named("#bytes") {
		loads.Bytes = all.Bytes
	}
	for _, m := range all.Metrics {
		if named(m.Name) {
			loads.Metrics = append(loads.Metrics, m)
		}
	}
	return loads
}
