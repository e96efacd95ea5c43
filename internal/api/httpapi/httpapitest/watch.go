package httpapitest

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Events implements httpapi.Node. It has one event, and then ends each stream.
func (n *Node) Events(_ context.Context, after events.ID) (events.Page, error) {
	if after != (events.ID{}) {
		return events.Page{}, &problem.Error{Kind: problem.Unavailable, Detail: "no coordinator can be reached"}
	}
	return events.Page{Events: []*events.Event{{
		ID:     events.ID{Cluster: 1, Index: 9},
		Time:   time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		Kind:   events.ShardsMoving,
		Text:   "Shard 1 of counter is moving from a to b.",
		Why:    "The strategy \x1b[2J\n\nmine.wasm has chosen.",
		Node:   "a",
		Type:   "counter",
		Count:  1,
		Flows:  []events.Flow{{From: "a", To: "b", Count: 1}},
		Shards: []events.Step{{Shard: 1, From: "a", To: "b", Reason: "b has room"}},
		Decision: &events.Decision{
			Cause: protocol.CauseRebalance, Source: "rebalance",
			Strategy: "mine.wasm", Digest: "sha256:1", Reason: "uneven",
			Verdict: "ok", Record: "sha256:2", Leader: "a", Before: []events.Share{{Node: "a", Shards: 2}},
		},
	}}}, n.Err
}

// Overview serves spec.Overview.
func (n *Node) Overview() spec.OverviewView {
	return spec.OverviewView{Cluster: "drover", Node: "a", Types: []spec.TypeView{{Name: "counter"}}}
}

// Load serves spec.Load.
func (n *Node) Load(_ context.Context, q spec.LoadQuery) (spec.LoadView, error) {
	reports := httpapi.Reports{"a": {
		CPU:    new(uint64(250)),
		Rate:   new(uint64(40)),
		Shards: []protocol.ShardLoad{{Type: "counter", Shard: 1, Entities: 3, Traffic: protocol.Traffic{Fast: 40_000}}},
		State:  &protocol.StateLoad{Shards: []protocol.ShardStateLoad{{Type: "counter", Shard: 1, Bytes: 3 << 20}}},
	}}
	members := []protocol.MemberRecord{{Member: sharding.Member{Node: "a"}, Hosts: []sharding.TypeName{"counter"}}}
	v := httpapi.LoadOf(reports, members, nil)
	v.Levels = httpapi.LevelsOf(reports, q, 4)
	return v, n.Err
}

// Hottest serves spec.Hottest.
func (n *Node) Hottest(_ context.Context, r spec.NodeRequest) (spec.HottestView, error) {
	hottest := []protocol.EntityLoad{{Type: "counter", Shard: 1, ID: []byte("<b>\x1b[2J\xff"), Rate: 31_500}}
	return httpapi.HottestOf(httpapi.Reports{"a": {Hottest: hottest}}, r.Node), n.Err
}

// Map implements httpapi.Node.
func (n *Node) Map(sharding.TypeName) httpapi.ShardMap {
	a, b, c := sharding.Member{Node: "a"}, sharding.Member{Node: "b"}, sharding.Member{Node: "c"}
	return httpapi.ShardMap{Hosts: []sharding.NodeID{"a", "b"}, Pages: [][]protocol.ShardRecord{
		{{Shard: 0, State: protocol.Homed, Owner: b}, {Shard: 1, State: protocol.Moving, Owner: a, Target: b}},
		{{Shard: 2, State: protocol.Waiting, Source: c}, {Shard: 3}},
	}}
}
