package constraint

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// twoNodes has the nodes a and b, and three shards without owners.
func twoNodes() *pluginapi.Snapshot {
	return &pluginapi.Snapshot{
		Nodes: []pluginapi.Node{{Name: "a"}, {Name: "b"}}, Candidates: []int{0, 1},
		Owners: []uint32{pluginapi.NoOwner, pluginapi.NoOwner, pluginapi.NoOwner},
	}
}

func rule(shards byte, nodes ...uint64) pluginapi.Term {
	return pluginapi.Term{Kind: pluginapi.TermRequire, Shards: []byte{shards}, Nodes: nodes}
}

func hardLimit(of string, nodes ...uint64) pluginapi.Term {
	return pluginapi.Term{Kind: pluginapi.TermLimit, Of: of, Hard: true, Nodes: nodes}
}

func TestCheckDecision(t *testing.T) {
	terms := TermsOf([]pluginapi.Term{rule(0b100, 1, 0), hardLimit("#shards", 1, 3)})
	for name, c := range map[string]struct {
		targets []int
		pins    []pluginapi.Pin
		shard   uint32
		kind    Kind
	}{
		"within the terms":      {targets: []int{1, 1, 0}},
		"declined":              {targets: []int{pluginapi.NoTarget, 1, 0}},
		"together over a limit": {targets: []int{0, 1, 0}, shard: 2, kind: HardLimit},
		"a rule comes first":    {targets: []int{0, 0, 1}, shard: 2, kind: PolicyRule},
		"a pin":                 {targets: []int{0, 1, 1}, pins: []pluginapi.Pin{{Shard: 2, Node: 1}}},
	} {
		in := twoNodes()
		in.Pinned = c.pins
		got := terms.CheckDecision(in, MovesOf(pluginapi.Plan{}, []uint32{0, 1, 2}, pluginapi.Homes{Nodes: c.targets}))
		if c.kind == None {
			assert.Nil(t, got, name)
		} else if assert.NotNil(t, got, name) {
			assert.Equal(t, c.shard, got.Shard, name)
			assert.Equal(t, c.kind, got.Kind, name)
		}
	}
}

func TestAMovingShardHasRoomOnItsTarget(t *testing.T) {
	in := twoNodes()
	in.Owners[0], in.Busy = 1, []pluginapi.Busy{{Shard: 0, Target: 0}}
	terms := TermsOf([]pluginapi.Term{hardLimit("#shards", 1, 1)}).Of(in)
	assert.Equal(t, None, terms.Check(0, 0).Kind)
	assert.Equal(t, HardLimit, terms.Check(1, 0).Kind)
}

func TestFreed(t *testing.T) {
	present := TermsOf([]pluginapi.Term{rule(0b011, 1, 0), hardLimit("heap", 10, 20)})
	soft, partial := hardLimit("heap", 10, 20), hardLimit("heap", 10, 20)
	soft.Hard, partial.Shards = false, []byte{0b011}
	for name, c := range map[string]struct {
		rule, limit pluginapi.Term
		want        Freed
	}{
		"the same":         {rule(0b011, 1, 0), hardLimit("heap", 10, 20), Freed{}},
		"stricter":         {rule(0b111, 0, 0), hardLimit("heap", 9, 20), Freed{}},
		"another node":     {rule(0b011, 1, 1), hardLimit("heap", 10, 20), Freed{Shards: []uint32{0, 1}, Node: "b"}},
		"fewer shards":     {rule(0b001, 1, 0), hardLimit("heap", 10, 20), Freed{Shards: []uint32{1}, Node: "b"}},
		"a higher limit":   {rule(0b011, 1, 0), hardLimit("heap", 10, 21), Freed{Limit: "Limit 1"}},
		"another metric":   {rule(0b011, 1, 0), hardLimit("disk", 10, 20), Freed{Limit: "Limit 1"}},
		"an ordinary one":  {rule(0b011, 1, 0), soft, Freed{Limit: "Limit 1"}},
		"for fewer shards": {rule(0b011, 1, 0), partial, Freed{Limit: "Limit 1"}},
	} {
		assert.Equal(t, c.want, present.Freed(TermsOf([]pluginapi.Term{c.rule, c.limit}), twoNodes()), name)
	}
	unstated := &Terms{Status: protocol.RequirePresent}
	assert.True(t, unstated.Freed(present, twoNodes()).Any())
}

func TestRefusalsNameEachReasonOnce(t *testing.T) {
	var refused Refusals
	for k, kind := range []Kind{TypeRule, MaxShards, TypeRule, MaxShards, MaxShards} {
		refused.add(Verdict{Kind: kind, Rule: "eu", Node: sharding.NodeID(rune('a' + k)), noun: "worker"})
	}
	assert.Equal(t, `worker b is at worker.max_shards (likewise 2 more); `+
		`worker a does not match the type's require = "eu" (likewise 1 more)`, refused.String())
}

func TestEachKindHasACheckAndATextInTheOrderOfItsEffect(t *testing.T) {
	for kind := None + 1; kind < NumKinds; kind++ {
		assert.NotNil(t, constraints[kind].check, kind)
		assert.NotEmpty(t, kinds[kind].remedy, kind)
		assert.NotContains(t, Verdict{Kind: kind, Rule: "r"}.String(), "%!", kind)
		assert.GreaterOrEqual(t, kinds[kind].effect, max(kinds[kind-1].effect, Forbidden), kind)
	}
}
