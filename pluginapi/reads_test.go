package pluginapi

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// everyPart returns a snapshot that has each optional part.
func everyPart() *Snapshot {
	n := Node{
		Name: "a", Addr: "x", Incarnation: "i", Roles: []string{"r"}, Zone: "z", Tags: []Tag{{"k", "v"}}, Weight: 1,
		Coord: Coord{Vec: []float64{1}}, Metrics: []NodeMetric{{"cost", 1}}, State: StateUp, Version: "1",
	}
	for i, f := range n.Load.fields() {
		*f.figure = Known(uint64(i))
	}
	c := []uint32{0}
	return &Snapshot{
		Nodes: []Node{n}, Owners: c, Standby: c, Standby2: c, Joining: []Pin{{}}, Memory: 1 << 20,
		Load: ShardLoads{
			Age: c, Rate: c, Read: c, Work: c, Write: c, Entities: c, RateFast: c, RateSlow: c, Bytes: []uint64{1},
			Metrics: []ShardMetric{{Name: "cost", Values: c}, {Name: "costs", Values: c}},
		},
	}
}

// Each name adds something of its own, for a module and a native strategy alike, and all of them add everything.
func TestEachPartCanBeDeclaredAlone(t *testing.T) {
	s := everyPart()
	whole, names := AppendInput(nil, OpRebalance, s, nil), PartsOf().Omitted(s)
	seen := []string{string(PartsOf().AppendInput(nil, OpRebalance, s, nil))}
	for _, name := range names {
		p := PartsOf(name)
		input := p.AppendInput(nil, OpRebalance, s, nil)
		require.NotContains(t, seen, string(input), name)
		seen = append(seen, string(input))
		require.Equal(t, AppendInput(nil, OpRebalance, new(p.Narrow(s)), nil), input, name)
		in, err := DecodeInput(input)
		require.NoError(t, err, name)
		require.Equal(t, input, AppendInput(nil, OpRebalance, &in.Snapshot, nil), name)
	}
	require.Equal(t, whole, PartsOf(names...).AppendInput(nil, OpRebalance, s, nil))
	require.Equal(t, everyPart(), s)
}

func TestANameIncludesWhatIsBelowIt(t *testing.T) {
	s := everyPart()
	got := PartsOf("standby", "load.rate", "load.metrics.cost", "nodes.load", "nodes.tags.k", "later").Narrow(s)
	require.Equal(t, ShardLoads{Rate: s.Load.Rate, Metrics: s.Load.Metrics[:1]}, got.Load)
	n := s.Nodes[0]
	n.Addr, n.Incarnation, n.Roles, n.Zone, n.Coord = "", "", nil, "", Coord{}
	require.Equal(t, []Node{n}, got.Nodes)
	require.NotNil(t, got.Standby)
	require.Nil(t, got.Standby2)
}

func TestDeclarationsAreBounded(t *testing.T) {
	decoded := func(d Declaration) Declaration { return DecodeDeclaration(d.append(nil)) }
	most := Declaration{Reads: slices.Repeat([]string{"x"}, maxReads), MostShards: MaxAllocation}
	require.Equal(t, most, decoded(Declaration{most.Reads, MaxAllocation + 1}))
	require.Zero(t, decoded(Declaration{Reads: append(most.Reads, "x")}))
	require.Equal(t, []string{}, decoded(Declaration{Reads: []string{}}).Reads)
	require.Nil(t, PartsOf(decoded(Declaration{}).Reads...))
	require.Zero(t, DecodeDeclaration(AppendConfigured(nil)))
}

func FuzzDecodeDeclaration(f *testing.F) {
	f.Add(Declaration{MostShards: 5}.append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		d := DecodeDeclaration(data)
		require.LessOrEqual(t, d.MostShards, MaxAllocation)
		_, err := DecodeInput(PartsOf(d.Reads...).AppendInput(nil, OpRebalance, everyPart(), nil))
		require.NoError(t, err)
	})
}
