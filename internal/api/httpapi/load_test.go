package httpapi_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// loaded is a member and its report, with one shard for each type that it hosts.
type loaded struct {
	capacity         uint64
	rates            map[sharding.TypeName]uint32
	bytes            uint64 // of each shard; 0: it has no store
	draining, silent bool
	restarted        bool
}

func loadOf(nodes ...loaded) spec.LoadView { return loadWith(nil, nodes...) }

func traffic(rate uint32) protocol.Traffic { return protocol.Traffic{Fast: 1000 * rate} }

func loadWith(goals httpapi.Goals, nodes ...loaded) spec.LoadView {
	reports := httpapi.Reports{}
	var members []protocol.MemberRecord
	for i, n := range nodes {
		m := protocol.MemberRecord{Draining: n.draining, Info: protocol.NodeInfo{Capacity: n.capacity}}
		m.Member.Node = sharding.NodeID(rune('a' + i))
		l := &protocol.NodeLoad{Rate: new(uint64)}
		if n.bytes > 0 {
			l.State = &protocol.StateLoad{Bytes: 1 << 40} // the whole store, with standbys
		}
		for t, rate := range n.rates {
			m.Hosts = append(m.Hosts, t)
			l.Shards = append(l.Shards, protocol.ShardLoad{Type: t, Shard: sharding.ShardID(i), Traffic: traffic(rate)})
			if l.State != nil {
				s := protocol.ShardStateLoad{Type: t, Shard: sharding.ShardID(i), Bytes: n.bytes}
				l.State.Shards = append(l.State.Shards, s)
			}
		}
		if members = append(members, m); n.restarted {
			members = append(members, m)
		}
		if !n.silent {
			reports[m.Member.Node] = l
		}
	}
	return httpapi.LoadOf(reports, members, goals)
}

func shareText(s *spec.FairShareView) string {
	switch {
	case s == nil:
		return "unknown"
	case s.Percent == nil:
		return fmt.Sprintf("due %d, hot %t", s.Fair, s.Hot)
	case s.Hot:
		return fmt.Sprintf("%d%% of %d hot", *s.Percent, s.Fair)
	}
	return fmt.Sprintf("%d%% of %d", *s.Percent, s.Fair)
}

func rate(n uint32) map[sharding.TypeName]uint32 { return map[sharding.TypeName]uint32{"t": n} }

func TestFairSharesFollowTheGoal(t *testing.T) {
	for want, goals := range map[string]httpapi.Goals{
		"160% of 5000 hot": nil,
		"107% of 7500":     {"t": {"a": 0.75, "b": 0.25}},
		"400% of 2000 hot": {"t": {"a": 0.2, "b": 0.8}},
		"999% of 0 hot":    {"t": {"a": 0, "b": 1}},
		"100% of 8000":     {"t": nil},
	} {
		v := loadWith(goals, loaded{rates: rate(8000)}, loaded{rates: rate(2000)})
		assert.Equal(t, want, shareText(v.Nodes[0].RateShare))
	}
}

func TestFairSharesOfTraffic(t *testing.T) {
	const none = "due 0, hot false"
	for name, c := range map[string]struct {
		nodes []loaded
		want  []string
	}{
		"skewed": {
			[]loaded{{rates: rate(600)}, {rates: rate(300)}, {rates: rate(0)}},
			[]string{"200% of 300 hot", "100% of 300", "0% of 300"},
		},
		"by capacity": {
			[]loaded{{rates: rate(600), capacity: 300}, {rates: rate(200)}}, []string{"100% of 600", "100% of 200"},
		},
		"each type among its hosts": {
			[]loaded{{rates: map[sharding.TypeName]uint32{"t": 100, "u": 900}}, {rates: rate(300)}, {}},
			[]string{"91% of 1100", "150% of 200 hot", none},
		},
		"a draining node is due nothing": {
			[]loaded{{rates: rate(100)}, {rates: rate(300), draining: true}}, []string{"25% of 400", none},
		},
		"a node without a report takes no part": {
			[]loaded{{rates: rate(100)}, {rates: rate(0), silent: true}}, []string{"100% of 100"},
		},
		"a restarted node counts once": {
			[]loaded{{rates: rate(100), restarted: true}, {rates: rate(100)}}, []string{"100% of 100", "100% of 100"},
		},
		"idle": {[]loaded{{rates: rate(0)}}, []string{none}},
		"at the threshold": {
			[]loaded{{rates: rate(1150)}, {rates: rate(1160)}, {rates: rate(690)}},
			[]string{"115% of 1000", "116% of 1000 hot", "69% of 1000"},
		},
		"within the noise": {[]loaded{{rates: rate(45)}, {rates: rate(27)}}, []string{"125% of 36", "75% of 36"}},
		"a trickle": {
			[]loaded{{rates: rate(9)}, {rates: rate(0)}, {rates: rate(0)}},
			[]string{"300% of 3", "0% of 3", "0% of 3"},
		},
	} {
		var got []string
		for _, n := range loadOf(c.nodes...).Nodes {
			got = append(got, shareText(n.RateShare))
		}
		assert.Equal(t, c.want, got, name)
	}
}

func TestFairSharesOfBytes(t *testing.T) {
	v := loadOf(loaded{rates: rate(1), bytes: 8 << 20}, loaded{rates: rate(9), bytes: 60 << 10}, loaded{rates: rate(5)})
	assert.Equal(t, "199% of 4225024 hot", shareText(v.Nodes[0].BytesShare))
	assert.Equal(t, "1% of 4225024", shareText(v.Nodes[1].BytesShare), "a small shard counts too")
	assert.Equal(t, "unknown", shareText(v.Nodes[2].BytesShare))
	assert.Equal(t, new(uint64(8<<20)), v.Nodes[0].Bytes)
	assert.Nil(t, v.Nodes[2].Bytes)

	large := spec.ShardLoadView{Type: "t", Node: "a", Rate: 1, MeanRate: 1, Bytes: 8 << 20}
	assert.Equal(t, []spec.ShardLoadView{large, v.Busiest[0]}, v.Largest)
	assert.Equal(t, large, v.Busiest[2])

	v = loadOf(loaded{rates: rate(0), bytes: 1 << 20}, loaded{rates: rate(0), bytes: 1})
	assert.Equal(t, "200% of 524289", shareText(v.Nodes[0].BytesShare), "too little to be hot")
}

// spread deals shards to nodes. Shard i has value(i) messages a second, and as many times 64 KiB.
func spread(nodes, shards int, value func(int) uint32) (httpapi.Reports, []protocol.MemberRecord) {
	reports := httpapi.Reports{}
	var members []protocol.MemberRecord
	for n := range nodes {
		l := &protocol.NodeLoad{Rate: new(uint64), State: &protocol.StateLoad{}}
		for i := n; i < shards; i += nodes {
			id, v := sharding.ShardID(i), value(i)
			l.Shards = append(l.Shards, protocol.ShardLoad{Type: "t", Shard: id, Traffic: traffic(v)})
			l.State.Shards = append(l.State.Shards,
				protocol.ShardStateLoad{Type: "t", Shard: id, Bytes: uint64(v) << 16})
		}
		who := sharding.Member{Node: sharding.NodeID(fmt.Sprint("n", n))}
		reports[who.Node] = l
		members = append(members, protocol.MemberRecord{Member: who, Hosts: []sharding.TypeName{"t"}})
	}
	return reports, members
}

func TestLoadKeepsTheBusiestAndLargestShards(t *testing.T) {
	reports, members := spread(3, 101, func(i int) uint32 { return uint32(i * 37 % 101) })
	v := httpapi.LoadOf(reports, members, nil)
	require.Len(t, v.Busiest, 50)
	for i, s := range v.Busiest {
		assert.EqualValues(t, 100-i, s.Rate)
	}
	assert.Equal(t, v.Busiest, v.Largest)
}

func TestLevels(t *testing.T) {
	for want, values := range map[string][]uint32{
		"0000":             {0, 0, 0, 0},
		"1111":             {20, 22, 19, 21},
		"5432110000000000": {128, 64, 32, 16, 14, 1, 15: 0},
	} {
		reports, _ := spread(2, len(values), func(i int) uint32 { return values[i] })
		reports["other"] = &protocol.NodeLoad{Shards: []protocol.ShardLoad{
			{Type: "u", Shard: 1, Traffic: traffic(999)}, {Type: "t", Shard: 999, Traffic: traffic(999)},
			{Type: "t", Shard: 0},
		}}
		for _, by := range []spec.Resource{spec.ByRate, spec.ByBytes} {
			v := httpapi.LevelsOf(reports, spec.LoadQuery{Type: "t", Levels: by}, uint32(len(values)))
			assert.Equal(t, want, v.Shards, by)
		}
	}

	reports, _ := spread(1, 1, func(int) uint32 { return 300 })
	q := spec.LoadQuery{Type: "t", Levels: spec.ByRate}
	assert.Equal(t, []uint64{1, 32, 64, 128, 256}, httpapi.LevelsOf(reports, q, 1000).Bounds, "one hot shard")
	assert.Empty(t, httpapi.LevelsOf(reports, q, 0).Shards, "a type that has not registered")
	assert.Nil(t, httpapi.LevelsOf(reports, spec.LoadQuery{}, 1))
}

func TestLoadQueries(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	assert.Contains(t, send(s, "GET", "/cluster/load", "").Body.String(), `"levels":null`)
	assert.Contains(t, send(s, "GET", "/cluster/load?levels=rate", "").Body.String(),
		`"levels":{"type":"counter","by":"rate","bounds":[1,16,32,64,128],"shards":"0300"}`)
	for query, kind := range map[string]problem.Kind{
		"levels=cpu": problem.BadRequest, "type=counter": problem.BadRequest, "levels=rate&type=x": problem.UnknownType,
	} {
		assert.Equal(t, kind, kindOf(problemIn(t, send(s, "GET", "/cluster/load?"+query, ""))), query)
	}
}

// Light traffic over many shards adds up, and a burst in the last second does not show in full.
func TestViewsUseAverages(t *testing.T) {
	reports, members := spread(2, 400, func(int) uint32 { return 0 })
	for node, fast := range map[sharding.NodeID]uint32{"n0": 600, "n1": 400} {
		for i := range reports[node].Shards {
			reports[node].Shards[i].Traffic.Fast = fast
		}
	}
	reports["n1"].Shards[0].Rate = 500
	reports["n0"].Shards[1].Traffic.Fast = 700

	v := httpapi.LoadOf(reports, members, nil)
	assert.Equal(t, new(uint64(120)), v.Nodes[0].Rate)
	assert.Equal(t, "120% of 100 hot", shareText(v.Nodes[0].RateShare))
	assert.Equal(t, spec.ShardLoadView{Type: "t", Shard: 2, Node: "n0", Rate: 1, MeanRate: 0.7}, v.Busiest[0])
	assert.Equal(t, "1010", httpapi.LevelsOf(reports, spec.LoadQuery{Type: "t", Levels: spec.ByRate}, 4).Shards)
}

func TestHottestEntities(t *testing.T) {
	reports := httpapi.Reports{}
	for i := range uint32(60) {
		reports[sharding.NodeID(fmt.Sprint("n", i))] = &protocol.NodeLoad{Hottest: []protocol.EntityLoad{
			{ID: []byte("e"), Rate: 500 * i},
		}}
	}
	all := httpapi.HottestOf(reports, "").Entities
	require.Len(t, all, 50)
	name := spec.EntityName{ID: "e", EscapedID: "e"}
	assert.Equal(t, spec.EntityLoadView{EntityName: name, Node: "n59", Rate: 29.5}, all[0])
	assert.Equal(t, []spec.EntityLoadView{{EntityName: name, Node: "n1", Rate: 0.5}},
		httpapi.HottestOf(reports, "n1").Entities)

	s := open(t, &httpapitest.Node{})
	assert.Contains(t, send(s, "GET", "/cluster/load/entities", "").Body.String(), `"escapedId":"%3Cb%3E%1B%5B2J%FF"`)
	assert.JSONEq(t, `{"entities":[]}`, send(s, "GET", "/cluster/load/entities?node=b", "").Body.String())
}

func BenchmarkLoad(b *testing.B) {
	const shards = 100_000
	reports, members := spread(100, shards, func(i int) uint32 { return uint32(1 + i*7919%1000) })
	b.ReportAllocs()
	for b.Loop() {
		httpapi.LoadOf(reports, members, nil)
		httpapi.LevelsOf(reports, spec.LoadQuery{Type: "t", Levels: spec.ByRate}, shards)
	}
}
