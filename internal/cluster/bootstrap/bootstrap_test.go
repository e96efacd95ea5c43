package bootstrap

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// table is machines that see one another as sees says, with messages that overtake one another.
type table struct {
	machines map[sharding.NodeID]*Machine
	mail     []Send
	found    map[sharding.NodeID]Founding
	now      sharding.Instant
	ids      byte
}

func serverOf(name sharding.NodeID) sharding.Incarnation { return sharding.Incarnation{name[0]} }

func voterOf(name sharding.NodeID) Voter {
	return Voter{Server: serverOf(name), Name: name, Address: string(name)}
}

func up(expect int, names ...sharding.NodeID) (out []Seen) {
	for _, n := range names {
		out = append(out, Seen{Server: serverOf(n), Name: n, Up: true, Expect: expect})
	}
	return out
}

// sit makes a table; sees names whom each one has as up.
func sit(expect int, mutations Mutations, sees map[sharding.NodeID][]sharding.NodeID) *table {
	tb := &table{machines: map[sharding.NodeID]*Machine{}, found: map[sharding.NodeID]Founding{}}
	for name, others := range sees {
		cfg := Config{Self: voterOf(name), Expect: expect, NewID: tb.id, Mutations: mutations}
		tb.machines[name] = New(cfg, State{}, sharding.Incarnation{})
		tb.step(name, Saw{up(expect, others...)})
	}
	return tb
}

func (tb *table) id() sharding.Incarnation {
	tb.ids++
	return sharding.Incarnation{200, tb.ids}
}

func (tb *table) step(name sharding.NodeID, ev Event) {
	for _, c := range tb.machines[name].Step(tb.now, ev) {
		switch c := c.(type) {
		case Send:
			tb.mail = append(tb.mail, c)
		case Found:
			tb.found[name] = c.Founding
		}
	}
}

func (tb *table) tick(passed time.Duration) {
	tb.now = tb.now.Add(passed)
	names := make([]sharding.NodeID, 0, len(tb.machines))
	for n := range tb.machines {
		names = append(names, n)
	}
	slices.Sort(names)
	for _, n := range names {
		tb.step(n, Ticked{})
	}
}

// deliver delivers all there is and what comes of it, the next one drawn from rng.
func (tb *table) deliver(rng *rand.Rand) {
	for len(tb.mail) > 0 {
		i := rng.IntN(len(tb.mail))
		next := tb.mail[i]
		tb.mail = slices.Delete(tb.mail, i, i+1)
		for name, m := range tb.machines {
			if m.cfg.Self.Server == next.To {
				tb.step(name, Received{next.Message})
			}
		}
	}
}

func (tb *table) clusters() int {
	ids := map[sharding.Incarnation]bool{}
	for _, f := range tb.found {
		ids[f.Cluster] = true
	}
	return len(ids)
}

// Majorities of what each one sees need not meet: {a, b} is one of {a, b, c}, {c, d} one of {b, c, d}. All that
// anybody sees are asked, so there is one founding, though these are as many as twice Expect.
func TestMajoritiesOfDifferentViews(t *testing.T) {
	sees := map[sharding.NodeID][]sharding.NodeID{"a": {"b", "c"}, "b": {"a", "c"}, "c": {"b", "d"}, "d": {"b", "c"}}
	for _, mutated := range []bool{false, true} {
		most := 0
		for seed := range uint64(300) {
			rng := rand.New(rand.NewPCG(seed, 1))
			tb := sit(2, Mutations{Count: mutated}, sees)
			tb.tick(0)
			for range 100 {
				tb.tick(time.Duration(rng.IntN(2000)) * time.Millisecond) // all may begin at once
				tb.deliver(rng)
			}
			most = max(most, tb.clusters())
			if !mutated {
				require.Len(t, tb.found, 4, "seed %d", seed)
			}
		}
		if mutated {
			assert.Equal(t, 2, most, "the test does not see what it is for")
		} else {
			assert.Equal(t, 1, most)
		}
	}
}

func TestLoneServer(t *testing.T) {
	tb := sit(1, Mutations{}, map[sharding.NodeID][]sharding.NodeID{"a": nil})
	tb.tick(100 * time.Millisecond)
	require.Equal(t, []Voter{voterOf("a")}, tb.found["a"].Voters, "at once")
	require.False(t, tb.found["a"].Cluster.IsZero())
}

// One that waits for nobody meets others that expect two and have begun already: whatever comes first, there is one
// cluster.
func TestLoneServerMeetsOthers(t *testing.T) {
	began := 0
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		tb := sit(2, Mutations{}, map[sharding.NodeID][]sharding.NodeID{"b": {"c"}, "c": {"b"}})
		tb.tick(0)
		for range rng.IntN(8) {
			if len(tb.mail) > 0 {
				next := tb.mail[0]
				tb.mail = tb.mail[1:]
				tb.step(sharding.NodeID(next.To[:1]), Received{next.Message})
			}
		}
		if len(tb.mail) > 0 && len(tb.found) == 0 {
			began++
		}
		tb.machines["a"] = New(Config{Self: voterOf("a"), Expect: 1, NewID: tb.id}, State{}, sharding.Incarnation{})
		cluster := tb.found["b"].Cluster
		b := Seen{Server: serverOf("b"), Name: "b", Up: true, Cluster: cluster, Expect: 2}
		tb.step("a", Saw{[]Seen{b}})
		tb.step("b", Saw{append(up(2, "c"), up(1, "a")...)})
		for range 100 {
			tb.tick(time.Duration(rng.IntN(600)) * time.Millisecond)
			tb.deliver(rng)
		}
		require.Equal(t, 1, tb.clusters(), "seed %d", seed)
		require.Len(t, tb.found, 3, "seed %d", seed)
	}
	require.Greater(t, began, 200)
}

// The first voters are an odd number, at most five, of those that have promised.
func TestFirstVoters(t *testing.T) {
	all := []sharding.NodeID{"a", "b", "c", "d", "e", "f", "g"}
	for n, want := range map[int]int{1: 1, 2: 1, 3: 3, 4: 3, 5: 5, 6: 5, 7: 5} {
		sees := map[sharding.NodeID][]sharding.NodeID{}
		for _, name := range all[:n] {
			sees[name] = slices.DeleteFunc(slices.Clone(all[:n]), func(o sharding.NodeID) bool { return o == name })
		}
		tb := sit(n, Mutations{}, sees)
		for range 10 {
			tb.tick(100 * time.Millisecond)
			tb.deliver(rand.New(rand.NewPCG(1, 1)))
		}
		require.Len(t, tb.found, n)
		assert.Len(t, tb.found["a"].Voters, want, "of %d", n)
	}
}

// Who asked others to accept dies at once: those that have heard of it finish what it began, without it.
func TestFounderDies(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	tb := sit(3, Mutations{}, map[sharding.NodeID][]sharding.NodeID{
		"a": {"b", "c"},
		"b": {"a", "c"},
		"c": {"a", "b"},
	})
	tb.tick(100 * time.Millisecond)
	for !slices.ContainsFunc(tb.mail, func(s Send) bool { return s.Message.Kind == Accept }) {
		next := tb.mail[0]
		tb.mail = tb.mail[1:]
		tb.step(sharding.NodeID(next.To[:1]), Received{next.Message})
	}
	delete(tb.machines, "a")
	// c hears of it from b alone.
	tb.mail = slices.DeleteFunc(tb.mail, func(s Send) bool { return s.To == serverOf("c") })
	require.Len(t, tb.mail, 1)
	for range 20 {
		tb.tick(100 * time.Millisecond)
		tb.deliver(rng)
	}
	require.Len(t, tb.found, 2)
	assert.Equal(t, tb.found["b"], tb.found["c"])
	assert.True(t, tb.found["b"].Has(serverOf("a")))
}

// Nobody founds a cluster beside one that is known, whether those who belong to it are up or away; who is up is
// asked.
func TestClusterThatIsThere(t *testing.T) {
	old := sharding.Incarnation{99}
	m := New(Config{Self: voterOf("a"), Expect: 2, NewID: sharding.NewIncarnation}, State{}, sharding.Incarnation{})
	member := Seen{Server: serverOf("x"), Name: "x", Cluster: old}
	m.Step(1, Saw{append(up(2, "b"), member)})
	require.Empty(t, m.Step(2, Ticked{}))
	require.Equal(t, Obstacle{Elsewhere, []sharding.NodeID{"x"}}, m.Obstacle())
	member.Up = true
	m.Step(3, Saw{append(up(2, "b"), member)})
	asked := m.Step(4, Ticked{})
	require.Len(t, asked, 1)
	require.Equal(t, Ask, asked[0].(Send).Message.Kind)

	x := New(Config{Self: voterOf("x")}, State{}, old)
	answer := x.Step(1, Received{asked[0].(Send).Message})
	require.Len(t, answer, 1)
	require.Equal(t, []Command{Join{old}}, m.Step(5, Received{answer[0].(Send).Message}))
	require.Empty(t, m.Step(6, Ticked{}))
}

func TestObstacles(t *testing.T) {
	away := up(3, "d", "e", "f")
	for i := range away {
		away[i].Up = false
	}
	for name, tc := range map[string]struct {
		others []Seen
		want   Obstacle
	}{
		"alone":            {nil, Obstacle{Kind: Few}},
		"too few":          {up(3, "b"), Obstacle{Few, []sharding.NodeID{"b"}}},
		"another number":   {append(up(3, "c"), up(5, "b")...), Obstacle{Differs, []sharding.NodeID{"b"}}},
		"a lone one":       {append(up(3, "c", "d"), up(1, "b")...), Obstacle{Alone, []sharding.NodeID{"b"}}},
		"an older release": {append(up(3, "c", "d"), up(0, "b")...), Obstacle{Older, []sharding.NodeID{"b"}}},
		"many away":        {append(up(3, "b", "c"), away...), Obstacle{Away, []sharding.NodeID{"d", "e", "f"}}},
		"fewer away":       {append(up(3, "b", "c"), away[1:]...), Obstacle{}},
	} {
		cfg := Config{Self: voterOf("a"), Expect: 3, NewID: sharding.NewIncarnation}
		m := New(cfg, State{}, sharding.Incarnation{})
		m.Step(1, Saw{tc.others})
		assert.Equal(t, tc.want, m.Obstacle(), name)
		m.Step(2, Ticked{})
		if tc.want.Kind == None {
			tc.want = Obstacle{Silent, []sharding.NodeID{"b", "c"}}
		}
		assert.Equal(t, tc.want, m.Obstacle(), name)
	}
}

// What another server has promised binds none with an empty disk, and whoever counts otherwise is not answered.
func TestWhoseState(t *testing.T) {
	high := Ballot{9, serverOf("b")}
	saved := State{Server: serverOf("z"), Promised: high, Accepted: high}
	m := New(Config{Self: voterOf("a"), Expect: 3}, saved, sharding.Incarnation{})
	require.Equal(t, State{Server: serverOf("a")}, m.State())
	require.Empty(t, m.Step(1, Received{Message{Kind: Prepare, From: voterOf("b"), Expect: 2, Ballot: high}}))
	require.Len(t, m.Step(1, Received{Message{Kind: Prepare, From: voterOf("b"), Expect: 3, Ballot: high}}), 2)
}

func TestMessageEncoding(t *testing.T) {
	in := Message{
		Kind:     Promise,
		From:     voterOf("a"),
		Expect:   3,
		Ballot:   Ballot{7, serverOf("b")},
		Last:     Ballot{2, serverOf("c")},
		Founding: Founding{Cluster: serverOf("x"), Voters: []Voter{voterOf("a")}},
		Known:    up(3, "b", "c"),
		Cluster:  serverOf("y"),
	}
	b, err := cbor.Marshal(in)
	require.NoError(t, err)
	var out Message
	require.NoError(t, cbor.Unmarshal(b, &out))
	require.Equal(t, in, out)
	b, err = cbor.Marshal(Message{Kind: Ask, From: voterOf("a")})
	require.NoError(t, err)
	require.Less(t, len(b), 40, "what is not set takes no room")
}
