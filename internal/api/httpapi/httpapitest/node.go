// Package httpapitest is a node for tests of what speaks HTTP: a counter type over a map, and a small cluster that
// never changes by itself. It uses the types and errors of a real node, but starts none of its components.
package httpapitest

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Node is an httpapi.Node. Set its fields before it is used.
type Node struct {
	// Err, where set, ends every method that can fail.
	Err error
	// OnAsk, where set, answers asks. Otherwise {"add":n} and {"get":true}
	// count, an id at a time, for the type counter.
	OnAsk func(ctx context.Context, m httpapi.Message) ([]byte, error)
	// OnRefusal, where set, gets the type of each request that the server refuses.
	OnRefusal func(sharding.TypeName)
	// OnRouting, where set, gives the owners of the shards of every type.
	OnRouting func() httpapi.Routing
	// Known are the types; default counter alone.
	Known []sharding.TypeName
	// SwapView, where set, answers swaps.
	SwapView *spec.SwapView
	// OnStrategies, where set, gives the strategies.
	OnStrategies func() spec.StrategiesView
	// Archive is what a backup consists of.
	Archive []byte
	// NoLeader and NotReady take them away.
	NoLeader, NotReady bool

	mu     sync.Mutex
	counts map[string]int64
	calls  []string
	told   []httpapi.Message
	swaps  []httpapi.SwapRequest
	shadow *spec.ShadowView
}

var _ httpapi.Node = (*Node)(nil)

// Calls lists the operator's calls so far, one text each, such as "drain b true".
func (n *Node) Calls() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.calls)
}

// Told lists the messages that were told or asked.
func (n *Node) Told() []httpapi.Message {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.told)
}

// Swaps lists the swaps asked for.
func (n *Node) Swaps() []httpapi.SwapRequest {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.swaps)
}

func (n *Node) note(format string, args ...any) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls = append(n.calls, fmt.Sprintf(format, args...))
	return n.Err
}

// Ask implements httpapi.Entities.
func (n *Node) Ask(ctx context.Context, m httpapi.Message) ([]byte, error) {
	if err := n.Tell(m); err != nil {
		return nil, err
	}
	if n.OnAsk != nil {
		return n.OnAsk(ctx, m)
	}
	var body struct {
		Add *int64
		Get *bool
	}
	d := json.NewDecoder(strings.NewReader(string(m.Payload[1:])))
	d.DisallowUnknownFields()
	if err := d.Decode(&body); err != nil {
		return nil, fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.counts == nil {
		n.counts = map[string]int64{}
	}
	if body.Add != nil {
		if v := n.counts[m.Entity]; *body.Add > 0 && v > math.MaxInt64-*body.Add {
			return nil, &sharding.EntityError{Text: fmt.Sprintf("%d + %d overflows int64", v, *body.Add)}
		}
		n.counts[m.Entity] += *body.Add
	}
	return fmt.Appendf([]byte{byte(sharding.FormatJSON)}, `{"value":%d}`, n.counts[m.Entity]), nil
}

// Tell implements httpapi.Entities.
func (n *Node) Tell(m httpapi.Message) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.told = append(n.told, m)
	if n.Err != nil {
		return n.Err
	}
	if !slices.Contains(n.types(), m.Type) {
		return fmt.Errorf("%w: %s", sharding.ErrNoType, m.Type)
	}
	return nil
}

// Routers serves spec.Routers: work has three nodes, one of which is down.
func (n *Node) Routers() spec.RoutersView {
	depth, age := int64(4), int64(120)
	return spec.RoutersView{Routers: []spec.RouterView{
		{Name: "work", Path: "/user/worker", Strategy: "smallest-mailbox", Role: "compute",
			Routees: []spec.RouteeView{
				{Node: "a", Taken: true, Sent: 17, Depth: &depth, Age: &age},
				{Node: "b", Taken: true, Sent: 12},
				{Node: "c", Sent: 3},
			}},
		{Name: "all", Path: "/user/cache", Strategy: "broadcast", Routees: []spec.RouteeView{}},
	}}
}

// AskRouter answers with the message; all, which broadcasts, has an answer of
// a, unless the message is null, and none of c.
func (n *Node) AskRouter(_ context.Context, name string, payload []byte) ([]byte, error) {
	if err := n.TellRouter(name, payload); err != nil || name != "all" {
		return payload, err
	}
	v := spec.AnswersView{
		Answers: []spec.AnswerView{},
		Failed:  []spec.FailedAnswerView{httpapi.FailedAnswer("c", context.DeadlineExceeded)},
	}
	if string(payload[1:]) != "null" {
		v.Answers = append(v.Answers, spec.AnswerView{Node: "a", Answer: json.RawMessage(payload[1:])})
	}
	b, err := json.Marshal(v)
	return append(payload[:1:1], b...), err
}

// TellRouter implements httpapi.Routers.
func (n *Node) TellRouter(name string, payload []byte) error {
	if name != "work" && name != "all" {
		return &problem.Error{
			Kind:   problem.UnknownRouter,
			Detail: fmt.Sprintf("this node has no router %q", name),
			Known:  []string{"work", "all"},
		}
	}
	return n.note("route %s %s", name, payload[1:])
}

func incarnation(b byte) sharding.Incarnation {
	var i sharding.Incarnation
	for k := range i {
		i[k] = b
	}
	return i
}

func (n *Node) types() []sharding.TypeName {
	if n.Known == nil {
		return []sharding.TypeName{"counter"}
	}
	return n.Known
}

// Types implements httpapi.Node.
func (n *Node) Types() []sharding.TypeName { return n.types() }

// Members serves spec.Members: a leads, b drains, c failed.
func (n *Node) Members(context.Context) (spec.MembersView, error) {
	upgrade := pendingUpgrade()
	roles, messages := []string{"coordinator", "compute"}, uint64(3)
	return spec.MembersView{Members: []spec.MemberView{
		{
			Name:        "a",
			Address:     "127.0.0.1:7947",
			HTTP:        "127.0.0.1:8080",
			Incarnation: incarnation(0xaa),
			State:       spec.MemberUp,
			Roles:       roles,
			Zone:        "z1",
			Version:     "v1.2.3",
			Leader:      true,
			Voter:       true,
			Shards:      2,
		},
		{
			Name:        "b",
			Address:     "127.0.0.1:8947",
			Incarnation: incarnation(0xbb),
			State:       spec.MemberDraining,
			Roles:       roles,
			Version:     "v1.2.3",
			Voter:       true,
			Shards:      1,
			Messages:    &messages,
		},
		{Name: "c", Address: "127.0.0.1:9947", Incarnation: incarnation(0xcc), State: spec.MemberFailed},
	}, Paused: n.paused(), Active: 1, Next: upgrade.Next, WaitsFor: upgrade.WaitsFor}, n.Err
}

// Leader serves spec.Leader.
func (n *Node) Leader(context.Context) (spec.LeaderView, error) {
	if n.NoLeader {
		return spec.LeaderView{}, &problem.Error{
			Kind:   problem.Unavailable,
			Detail: "there is no leader now",
			Hint:   "1 of 3 voters are up",
		}
	}
	return spec.LeaderView{Name: "a", Address: "127.0.0.1:7947", Term: 3}, nil
}

// Shards serves spec.Shards: two shards on a, and one on b, which does not answer.
func (n *Node) Shards(_ context.Context, t sharding.TypeName) (spec.ShardsView, error) {
	two, one, three := 2, 1, 3
	return spec.ShardsView{
		Type: t, Revision: sharding.Revision{Term: 3, Index: 120}, NumShards: 4,
		Shards: []spec.ShardView{
			{
				Shard:       0,
				Node:        "a",
				Incarnation: incarnation(0xaa),
				Epoch:       1,
				State:       "homed",
				Entities:    &two,
				Resident:    true,
				Local:       true,
			},
			{
				Shard:       1,
				Node:        "a",
				Incarnation: incarnation(0xaa),
				Epoch:       7,
				State:       "moving",
				Entities:    &one,
				Resident:    true,
				Local:       true,
			},
			{Shard: 3, Node: "b", Incarnation: incarnation(0xbb), Epoch: 2, State: "homed", Stale: true},
		},
		Regions: []spec.RegionView{
			{Node: "a", Incarnation: incarnation(0xaa), Shards: 2, Entities: &three},
			{Node: "b", Incarnation: incarnation(0xbb), Shards: 1, Stale: true},
		},
	}, n.Err
}

// Explain serves spec.Explain. Shard 2 waits for its state.
func (n *Node) Explain(_ context.Context, t sharding.TypeName, s sharding.ShardID) (spec.ExplainView, error) {
	if s >= 4 {
		return spec.ExplainView{}, &problem.Error{
			Kind:   problem.UnknownShard,
			Detail: fmt.Sprintf("%s has shards 0 to 3", t),
		}
	}
	if s == 2 {
		return spec.ExplainView{Type: t, Shard: s, Node: "c", Epoch: 4, State: "waiting", Cause: "lapsed"}, n.Err
	}
	return spec.ExplainView{
		Type:    t,
		Shard:   s,
		Node:    "a",
		Epoch:   7,
		State:   "homed",
		Cause:   "rebalance",
		Reason:  "fewest shards",
		Verdict: "ok",
	}, n.Err
}

// Strategies serves spec.Strategies.
func (n *Node) Strategies(context.Context) (spec.StrategiesView, error) {
	if n.OnStrategies != nil {
		return n.OnStrategies(), n.Err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	v := strategy("counter", [32]byte{1}, "builtin:leastshard")
	v.Shadow = n.shadow
	return spec.StrategiesView{Strategies: []spec.StrategyView{v}}, n.Err
}

// Shadow is what a shadow looks like that has differed.
func Shadow(digest [32]byte, source string) *spec.ShadowView {
	fuel, p99, micros, since := uint64(40_500), uint64(41_000), uint64(210), "2026-12-01T10:02:03Z"
	return &spec.ShadowView{
		Name:     "mine",
		Digest:   "sha256:" + hex.EncodeToString(digest[:]),
		Source:   source,
		State:    spec.ShadowRunning,
		Set:      "2026-12-01T10:02:00Z",
		Since:    &since,
		Calls:    12,
		Skipped:  1,
		Compared: 11,
		Differed: 2,
		Agreed:   3,
		Moves:    spec.BothCounts{Active: 4, Shadow: 1},
		Fuel:     spec.FuelView{Last: &fuel, P99: &p99, Limit: 500_000_000},
		Time:     spec.TimeView{Last: &micros, P99: &micros},
		Last: &spec.DifferenceView{
			Op:     "rebalance",
			At:     "2026-12-01T10:03:00Z",
			Counts: spec.BothCounts{Active: 2, Shadow: 1},
			Active: []spec.MoveView{{Shard: 3, From: "a", To: "b", Reason: "fewest shards"},
				{Shard: 7, From: "a", To: "c"}},
			Shadow: []spec.MoveView{{Shard: 7, From: "a", To: "b"}},
		},
	}
}

// Promote serves spec.Promote.
func (n *Node) Promote(_ context.Context, t sharding.TypeName, want *digest.Digest) (spec.StrategyView, error) {
	if err := n.note("promote %s %s", t, digestText(want)); err != nil {
		return spec.StrategyView{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shadow == nil {
		return spec.StrategyView{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: string(t) + " has no shadow to promote",
		}
	}
	v := strategy(t, [32]byte{2}, n.shadow.Source)
	v.Name, v.Digest, v.Previous = n.shadow.Name, n.shadow.Digest, &spec.PreviousView{
		Digest: strategy(t, [32]byte{1}, "").Digest,
		Source: "builtin:leastshard",
	}
	n.shadow = nil
	return v, nil
}

// Rollback goes back to builtin:leastshard.
func (n *Node) Rollback(_ context.Context, t sharding.TypeName, from *digest.Digest) (spec.StrategyView, error) {
	return strategy(t, [32]byte{1}, "builtin:leastshard"), n.note("rollback %s %s", t, digestText(from))
}

// EndShadow ends the shadow that Swap has set.
func (n *Node) EndShadow(_ context.Context, t sharding.TypeName) (spec.StrategyView, error) {
	err := n.note("end-shadow %s", t)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.shadow = nil
	return strategy(t, [32]byte{1}, "builtin:leastshard"), err
}

func digestText(d *digest.Digest) string {
	if d == nil {
		return "-"
	}
	return hex.EncodeToString(d[:4])
}

func strategy(t sharding.TypeName, digest [32]byte, source string) spec.StrategyView {
	fuel, p99, micros := uint64(81_234), uint64(90_000), uint64(412)
	return spec.StrategyView{
		Type:     t,
		Name:     "leastshard",
		Digest:   "sha256:" + hex.EncodeToString(digest[:]),
		Source:   source,
		Config:   json.RawMessage(`{"threshold":1}`),
		State:    spec.StrategyActive,
		Calls:    17,
		Failures: 1,
		Worked:   true,
		Fuel:     spec.FuelView{Last: &fuel, P99: &p99, Limit: 500_000_000},
		Time:     spec.TimeView{Last: &micros, P99: &micros},
		Drift: []spec.DriftView{{
			Node:    "c",
			Source:  "old.wasm",
			Digest:  "sha256:" + hex.EncodeToString(make([]byte, 32)),
			Differs: []string{"module", "config"},
		}},
	}
}

// Swap implements httpapi.Node.
func (n *Node) Swap(_ context.Context, r httpapi.SwapRequest) (spec.SwapView, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.swaps = append(n.swaps, r)
	if n.Err != nil {
		return spec.SwapView{}, n.Err
	}
	if r.Module != nil && !strings.HasPrefix(string(r.Module), "\x00asm") {
		return spec.SwapView{}, &problem.Error{Kind: problem.RefusedStrategy,
			Detail: "the module is refused by 1 rule",
			Findings: []problem.Finding{{
				Rule:     "wasm-invalid",
				Severity: "error",
				Message:  "this is no wasm",
				Fix:      "build for wasm",
			}}}
	}
	if n.SwapView != nil {
		return *n.SwapView, nil
	}
	var digest [32]byte
	if r.Digest != nil {
		digest = *r.Digest
	}
	if r.Shadow {
		n.shadow = Shadow(digest, r.Source)
		v := strategy(r.Type, [32]byte{1}, "builtin:leastshard")
		v.Shadow = n.shadow
		return spec.SwapView{StrategyView: v}, nil
	}
	return spec.SwapView{StrategyView: strategy(r.Type, digest, r.Source)}, nil
}

// paused says whether the last of pause and resume was a pause.
func (n *Node) paused() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range slices.Backward(n.calls) {
		if strings.HasPrefix(c, "pause ") {
			return c == "pause true"
		}
	}
	return false
}

// Ready serves spec.Ready.
func (n *Node) Ready() spec.ReadyView {
	c := []spec.Condition{{Name: "joined", OK: true}, {Name: "regions", OK: !n.NotReady}}
	if n.NotReady {
		c[1].Why = "the region of counter is not registered yet"
	}
	return spec.ReadyView{Ready: !n.NotReady, Conditions: c}
}

// DeadLetters serves spec.DeadLetters.
func (n *Node) DeadLetters() spec.DeadLettersView {
	shard := sharding.ShardID(3)
	return spec.DeadLettersView{Total: 9, Letters: []spec.DeadLetterView{
		{Time: "2026-01-02T03:04:06Z", Path: "/user/worker", From: "a", Reason: "the mailbox is full", Bytes: 20},
		{
			Time:   "2026-01-02T03:04:05Z",
			Type:   "counter",
			Shard:  &shard,
			Entity: "user-42",
			From:   "b",
			Reason: "buffer_full",
			Bytes:  12,
		},
	}}
}

// Metrics implements httpapi.Node.
func (n *Node) Metrics() prometheus.Gatherer {
	r := prometheus.NewRegistry()
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "drover_shards", Help: "Shards on this node."})
	g.Set(2)
	r.MustRegister(g)
	return r
}
