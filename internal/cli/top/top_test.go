package top

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func thirtyNodes() (s Sample) {
	for i := range uint64(30) {
		load := spec.NodeLoadView{Node: sharding.NodeID(fmt.Sprintf("n%02d", i)), CPU: new(i * 50)}
		s.Nodes = append(s.Nodes, Node{NodeLoadView: load, State: spec.MemberUp, Zone: "z\x1b[2J\n"})
		s.Busiest = append(s.Busiest, spec.ShardLoadView{Type: "cart"})
	}
	s.Hottest = []spec.EntityLoadView{
		{EntityName: spec.EntityName{ID: "e\x1b[2J\n", EscapedID: "e%1B"}, Rate: 0.5},
	}
	s.events = []*events.Event{{Text: "a\x1b[2J\nb"}}
	return s
}

func TestPicturesFitEveryTerminalAndSteerNone(t *testing.T) {
	for size := 1; size < 130; size++ {
		v := View{width: size, height: size}
		lines := v.Draw(overloaded(thirtyNodes()))
		require.Len(t, lines, size)
		for _, line := range lines {
			require.LessOrEqual(t, utf8.RuneCountInString(line), size)
			require.False(t, strings.ContainsAny(line, "\x1b\n"), "%q", line)
		}
	}
}

func TestMetricsStayText(t *testing.T) {
	s := thirtyNodes()
	s.Nodes[0].Metrics = []spec.MetricView{{Type: "t", Name: "m\x1b"}}
	s.Nodes[1].Metrics = []spec.MetricView{{Type: "t", Name: "m\x1b", Value: new(uint64(7))}}
	s.Busiest = []spec.ShardLoadView{{Type: "t", Metrics: map[string]uint32{"b\n": 2, "a": 1}}}
	picture := strings.Join(new(View).Draw(s), "\n")
	assert.Regexp(t, `\nt +m.+ n01=7 n00=\?\n`, picture)
	assert.Regexp(t, `METRICS\n.* a=1 b.+=2\n`, picture)
	assert.NotContains(t, picture, "\x1b")
	assert.Len(t, (&View{width: 5, height: 5}).Draw(s), 5)
}

func TestKeysSortAndScroll(t *testing.T) {
	for typed, first := range map[string]string{
		"":                             "n00",
		"P":                            "n29",
		"Pi":                           "n00",
		"p" + keyDown + keyDown:        "n27",
		keyUp:                          "n00",
		"\x1bOP":                       "n00", // F1 is no P
		strings.Repeat(keyPageDown, 9): "n20",
	} {
		v, keys := View{width: 80, height: 24}, make(chan string)
		go readKeys(t.Context(), strings.NewReader(typed), keys)
		for key := range keys {
			require.True(t, v.press(key))
		}
		assert.Equal(t, first, v.Draw(thirtyNodes())[3][:3], "%q", typed)
	}
	assert.False(t, new(View).press("q"))
}

func TestHotNodesStandOutInEightyColumns(t *testing.T) {
	s := thirtyNodes()
	for i, share := range map[int]uint64{0: 130, 1: 80, 29: 240} {
		n := &s.Nodes[i]
		n.Rate, n.RateShare = new(100*share), &spec.FairShareView{Percent: &share, Hot: share > 115}
		n.Bytes, n.BytesShare = new(share<<20), &spec.FairShareView{Percent: new(share / 4)}
		n.Memory = new(uint64(1000))
	}
	s.Largest = []spec.ShardLoadView{{Type: "blob", Shard: 7, Node: "n29", Bytes: 3 << 30}}

	v := View{width: 80, height: 24}
	lines := v.Draw(s)
	assert.Contains(t, lines[1], "hot: node n29 has 240% of its fair share of traffic (2 nodes are hot)")
	assert.Regexp(t, `^n00 .* 13000 +130! +130.0 MiB +32 .* 100% *$`, lines[4])
	assert.Regexp(t, `^n01 .* 8000 +80 +80.0 MiB`, lines[5])
	assert.NotContains(t, strings.Join(lines, "\n"), "blob")
	assert.Regexp(t, `RATE +ENTITY\n.* 0.5 +e%1B\n`, strings.Join(new(View).Draw(s), "\n"))

	v.press("b")
	lines = v.Draw(s)
	assert.Equal(t, "n29", lines[4][:3])
	assert.Regexp(t, `blob +7 +n29 .* 3.0 GiB`, strings.Join(lines, "\n"))
}

func TestUnhealthyNodesAreShownWithTheirCause(t *testing.T) {
	s := thirtyNodes()
	for i, state := range []spec.MemberState{"up", "joining", "draining", "failed", "up"} {
		s.Nodes[i].State = state
		s.Nodes[i].Conditions = []spec.MemberCondition{{Cause: "slow_disk", Message: "it is slow"}}
	}
	text := strings.Join((&View{}).Draw(s), "\n")
	for _, want := range []string{
		`node n00 is unhealthy \(slow_disk\): it is slow`, "2 more conditions",
		"n00 +unhealthy", "n01 +unhealthy", "n02 +draining,unhealthy", "n03 +failed", "n05 +up",
	} {
		assert.Regexp(t, want, text)
	}
}

func TestBacklogsAreShownBeforeTheBusiestShards(t *testing.T) {
	s := thirtyNodes()
	s.Nodes = s.Nodes[:3]
	text := strings.Join((&View{width: 80, height: 24}).Draw(s), "\n")
	for _, want := range []string{
		`order +n01 +833 +1.5s +12 +16/16`, `backlog 820 +e%1B`, `turn 250ms +e%1B`, `size 1.0 MiB +e%1B`, `\[n02\]`,
	} {
		assert.NotRegexp(t, want, text)
		assert.Regexp(t, want, strings.Join((&View{width: 80, height: 24}).Draw(overloaded(s)), "\n"))
	}
	assert.NotContains(t, strings.Join(new(View).Draw(overloaded(s)), "\n"), "idle")
}

func overloaded(s Sample) Sample {
	e := spec.PlacedEntity{EntityName: spec.NameOf("order", "e\x1b[2J\n"), Node: "n01"}
	e.EscapedID = "e%1B"
	s.Types = []spec.TypeLoadView{{Type: "idle"}, {
		Type: "order", Node: "n01", Backlog: 833, WaitSeconds: 1.5, RefusalRate: 12,
		Service: &spec.LimitView{Limit: 16, InUse: 16},
	}}
	s.Silent = []sharding.NodeID{"n02"}
	s.BackloggedEntities = []spec.BackloggedEntityView{{PlacedEntity: e, Backlog: 820}}
	s.SlowEntities = []spec.SlowEntityView{{PlacedEntity: e, TurnSeconds: 0.25}}
	s.LargeEntities = []spec.LargeEntityView{{PlacedEntity: e, Bytes: 1 << 20}}
	return s
}
