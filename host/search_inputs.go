package host

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// A policy and its search each get only what they read: if both decoded the whole input, large clusters would run out
// of fuel. A record holds neither of their inputs, so a change here changes the fuel of every replay. These derivations
// are part of the ABI, and docs/strategies/abi.md states them.

var labels = []string{"nodes.zone", "nodes.roles", "nodes.tags"}

// appendTermsInput appends the input of drover_terms.
func (s *Strategy) appendTermsInput(dst []byte, snap *pluginapi.Snapshot) []byte {
	if s.search == nil || s.priced { // its own search, or its price, may read anything
		return pluginapi.AppendInput(dst, pluginapi.OpRebalance, snap, nil)
	}
	bare := pluginapi.Snapshot{Nodes: snap.Nodes, Candidates: snap.Candidates, Owners: snap.Owners, Config: snap.Config}
	bare = pluginapi.PartsOf(labels...).Narrow(&bare)
	for i := range bare.Nodes {
		bare.Nodes[i].Version = ""
	}
	return pluginapi.AppendInput(dst, pluginapi.OpRebalance, &bare, nil)
}

// appendSearchInput appends the input of a search: the whole one, without what the terms replace or do not name.
func appendSearchInput(dst []byte, op pluginapi.Op, snap *pluginapi.Snapshot, shards []uint32,
	terms *pluginapi.Terms) []byte {
	names := terms.Reads()
	if op == opGoal {
		op, names = pluginapi.OpRebalance, append(names, "standby", "standby2", "joining")
	}
	return pluginapi.PartsOf(names...).AppendInput(dst, op, snap, shards)
}

// readsOfPolicy returns the parts from which both inputs of a decision are derived.
func readsOfPolicy(warmUp *pluginapi.Terms) *pluginapi.Parts {
	if warmUp.Priced {
		return nil
	}
	return pluginapi.PartsOf(slices.Concat(labels, warmUp.Reads())...)
}

// checkNamedLoads refuses terms whose search would miss a part, because those of the warm-up did not need it.
func (s *Strategy) checkNamedLoads(terms *pluginapi.Terms) error {
	names := terms.Reads()
	if i := slices.IndexFunc(names, s.reads.Lacks); i >= 0 {
		return badOutput("its terms need %q, but did not in the warm-up: their loads, and whether they are priced, "+
			"may depend only on the configuration", clean(names[i], maxText))
	}
	return nil
}
