package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/entity/routing"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// routed is the configuration of a node with an echo as routee, and a router of each strategy.
func (f *fleet) routed(name string) *Config {
	c := f.config(name)
	echo := config.DefaultRoutee()
	echo.Path = "/echo"
	c.Routees = []config.Routee{echo}
	for _, s := range []config.RouterStrategy{config.RouteRoundRobin, config.RouteRandom, config.RouteConsistentHashing,
		config.RouteSmallestMailbox, config.RouteBroadcast} {
		r := config.DefaultRouter()
		r.Name, r.Path, r.Strategy = s.String(), "/echo", s
		if s == config.RouteConsistentHashing {
			r.Key = "user"
		}
		c.Routers = append(c.Routers, r)
	}
	return c
}

// handled counts what the routee of each node has handled.
func (f *fleet) handled() map[string]int {
	out := map[string]int{}
	for _, m := range f.all() {
		for _, b := range m.Routees().Mailboxes() {
			if b.Path == "/echo" {
				out[m.cfg.Name] = int(b.Handled)
			}
		}
	}
	return out
}

// route asks through a router of node.toml, n times, and gives how many each node has handled of it.
func (f *fleet) route(m *member, name string, n int, message string) map[string]int {
	f.t.Helper()
	before := f.handled()
	for range n {
		reply, err := m.admin.AskRouter(f.t.Context(), name, append([]byte{byte(sharding.FormatJSON)},
			message...))
		require.NoError(f.t, err, name)
		if name != "broadcast" {
			require.JSONEq(f.t, message, string(reply[1:]))
		}
	}
	out := map[string]int{}
	for node, after := range f.handled() {
		if d := after - before[node]; d > 0 {
			out[node] = d
		}
	}
	return out
}

// awaitRoutees waits until the routers of all nodes take exactly these nodes.
func (f *fleet) awaitRoutees(want ...sharding.NodeID) {
	f.t.Helper()
	for _, m := range f.all() {
		m.awaitRoutees(f.t, want...)
	}
}

func (m *member) awaitRoutees(t *testing.T, want ...sharding.NodeID) {
	t.Helper()
	require.Eventually(t, func() bool { return slices.Equal(want, m.routing.Named[0].Routees()) }, patience, poll,
		"%s takes others than %v", m.cfg.Name, want)
}

// Nodes that join, drain and leave are taken or not without any restart, and each strategy picks as it says.
func TestRouters(t *testing.T) { bubble.Test(t, testRouters) }

func testRouters(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.routed("a"))
	f.start(f.routed("b"))
	c := f.start(f.routed("c"))
	f.settled()
	f.awaitRoutees("a", "b", "c")

	assert.Equal(t, map[string]int{"a": 10, "b": 10, "c": 10}, f.route(a, "round-robin", 30, `{"n":1}`))
	assert.Len(t, f.route(a, "random", 100, `[1]`), 3)
	assert.Equal(t, map[string]int{"a": 2, "b": 2, "c": 2}, f.route(a, "broadcast", 2, `{}`))
	_, err := a.Routees().Register("/odd", func(context.Context, []byte) ([]byte, error) {
		return []byte("\x01{"), nil
	}, router.RouteeOptions{})
	require.NoError(t, err)
	_, err = c.Routees().Register("/odd", builtin.Echo, router.RouteeOptions{})
	require.NoError(t, err)
	odd, err := router.Open(a.Routees(), "/odd", router.Broadcast)
	require.NoError(t, err)
	named := a.routing.Named
	a.routing.Named = []routing.Router{{Config: config.Router{Name: "odd"}, Router: odd}}
	reply, err := a.admin.AskRouter(t.Context(), "odd", []byte("\x01{}"))
	a.routing.Named = named
	require.NoError(t, err, "what one node answers spoils nothing of the others'")
	assert.Contains(t, string(reply),
		`{"answers":[{"node":"c","answer":{}}],`+
			`"failed":[{"node":"a","type":"urn:drover:problem:routee-error","detail":"the reply is not in JSON`)
	homes := map[string]map[string]int{}
	for i := range 30 {
		key := fmt.Sprintf(`{"user":"u%d"}`, i)
		homes[key] = f.route(a, "consistent-hashing", 2, key)
		assert.Len(t, homes[key], 1, "one key is one node's")
		assert.Equal(t, homes[key], f.route(c, "consistent-hashing", 2, key), "from any node")
	}
	_, err = a.admin.AskRouter(t.Context(), "consistent-hashing", []byte("\x01{}"))
	assert.Equal(t, problem.BadMessage, kindOf(err))
	_, err = a.admin.AskRouter(t.Context(), "nope", []byte("\x01{}"))
	assert.Equal(t, problem.UnknownRouter, kindOf(err))

	// A node to which the connection is broken is passed over by the one that sees it, though gossip finds nothing
	// wrong, until it answers again.
	a.faults.Partition(transport.Where{Class: transport.Data, Direction: transport.Out, Peer: "b"})
	a.awaitRoutees(t, "a", "c")
	assert.Equal(t, map[string]int{"a": 5, "c": 5}, f.route(a, "round-robin", 10, `{}`))
	c.awaitRoutees(t, "a", "b", "c")
	a.faults.Heal()
	f.awaitRoutees("a", "b", "c")

	// An operator's drain takes a node out, everywhere, and its end takes it in again.
	require.NoError(t, a.admin.Drain(t.Context(), "c", true))
	f.awaitRoutees("a", "b")
	assert.Equal(t, map[string]int{"a": 5, "b": 5}, f.route(c, "round-robin", 10, `{}`),
		"the node that drains sends too")
	for key, home := range homes {
		if home["c"] == 0 {
			assert.Equal(t, home, f.route(a, "consistent-hashing", 2, key), "only the keys of c move")
		}
	}
	require.NoError(t, a.admin.Drain(t.Context(), "c", false))
	f.awaitRoutees("a", "b", "c")

	f.start(f.routed("d"))
	f.awaitRoutees("a", "b", "c", "d")
	assert.Equal(t, map[string]int{"a": 2, "b": 2, "c": 2, "d": 2}, f.route(a, "round-robin", 8, `{}`))
	require.NoError(t, f.stop(c))
	f.awaitRoutees("a", "b", "d")
	assert.Len(t, f.route(a, "round-robin", 9, `{}`), 3)

	const idle = `drover_router_depth{node="b",router="smallest-mailbox"} 0` // the last report may be of a busy moment
	var text string
	require.Eventually(t, func() bool {
		text = scrape(t, a.addr.HTTP)
		return strings.Contains(text, idle)
	}, patience, poll)
	for _, line := range []string{`drover_router_sent_total{node="b",router="broadcast"} 2`,
		`drover_router_report_age_seconds{node="b",`,
		`drover_routee_handled_total{path="/echo"} `, `drover_routee_failed_total{path="/echo"} 0`,
		`drover_routee_mailbox_depth{path="/echo"} 0`} {
		assert.Contains(t, text, line)
	}
}

type job struct{ N int }

// A node says goodbye before its routees are done: who waits for its drain is told of what they have left, by any
// node. "Not told" would be taken for "none".
func TestMessagesOfANodeThatHasLeft(t *testing.T) {
	bubble.Test(t, testMessagesOfANodeThatHasLeft)
}

func testMessagesOfANodeThatHasLeft(t *testing.T) {
	f := newFleet(t)
	cfg := f.config("b")
	cfg.ShutdownTimeout = 3 * patience // until both others were told
	a, b, c := f.start(f.config("a")), f.start(cfg), f.start(f.config("c"))
	f.settled()
	held := make(chan struct{})
	_, err := b.Routees().Register("/job", func(context.Context, []byte) ([]byte, error) {
		<-held
		return nil, nil
	}, router.RouteeOptions{})
	require.NoError(t, err)
	r, err := router.Open(a.Routees(), "/job", router.Broadcast)
	require.NoError(t, err)
	require.NoError(t, r.WaitForRoutees(t.Context(), 1))
	require.NoError(t, r.Tell([]byte("x")))
	stopped := make(chan error)
	go func() { stopped <- f.stop(b) }()
	for _, m := range []*member{a, c} { // c has no connection to b of its own
		assert.Eventually(t, func() bool {
			v, err := m.admin.Members(t.Context())
			left := v.Members[1]
			return assert.NoError(t, err) && left.State == spec.MemberLeft && left.Messages != nil &&
				*left.Messages == 1
		}, patience, poll, m.cfg.Name)
	}
	close(held)
	require.NoError(t, <-stopped)
}

// For programs that embed a node: the node whose mailbox is full of work gets no more; a path that is missing on a
// node is a dead letter there, and the asker's error.
func TestRouteesOfPrograms(t *testing.T) { bubble.Test(t, testRouteesOfPrograms) }

func testRouteesOfPrograms(t *testing.T) {
	f := newFleet(t)
	a, b := f.start(f.routed("a")), f.start(f.routed("b"))
	f.settled()
	f.awaitRoutees("a", "b")
	held := make(chan struct{})
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	handler := func(m *member) router.RouteeFunc {
		return router.Handler(func(ctx context.Context, j job) (string, error) {
			switch {
			case j.N < 0:
				return "", errors.New("below 0")
			case j.N == 0:
				<-held
			}
			return m.cfg.Name, nil
		})
	}
	_, err := a.Routees().Register("/job", handler(a), router.RouteeOptions{})
	require.NoError(t, err)
	deregister, err := b.Routees().Register("/job", handler(b), router.RouteeOptions{})
	require.NoError(t, err)

	work, err := router.New[job, string](a.Routees(), "/job", router.SmallestMailbox)
	require.NoError(t, err)
	require.NoError(t, work.WaitForRoutees(t.Context(), 2))
	direct, err := router.New[job, string](b.Routees(), "/job", router.ConsistentHashing,
		router.ExtractKey(func(job) string { return "one" }))
	require.NoError(t, err)
	at, err := direct.Ask(t.Context(), job{N: 1})
	require.NoError(t, err)
	const waiting = 100 // more than is sent below between two reports, which counts as waiting too
	for range waiting {
		require.NoError(t, direct.Tell(job{}))
	}
	busy, free := "a", "b"
	if at == "b" {
		busy, free = free, busy
	}
	require.Eventually(t, func() bool {
		for _, s := range work.Stats() {
			if want := map[string]int64{busy: waiting, free: 0}[string(s.Node)]; s.Depth != want {
				return false
			}
		}
		return true
	}, patience, poll)
	for range 20 {
		who, err := work.Ask(t.Context(), job{N: 1})
		require.NoError(t, err)
		require.Equal(t, free, who)
	}

	// Who drains tells how many messages it has left.
	operator := map[string]*member{"a": b, "b": a}[busy].admin
	left := func(want ...*uint64) func() bool {
		return func() bool {
			v, err := operator.Members(t.Context())
			return assert.NoError(t, err) &&
				assert.ObjectsAreEqual(want, []*uint64{v.Members[0].Messages, v.Members[1].Messages})
		}
	}
	require.NoError(t, operator.Drain(t.Context(), sharding.NodeID(busy), true))
	for _, n := range []uint64{waiting, 0} {
		want := []*uint64{&n, nil}
		if busy == "b" {
			slices.Reverse(want)
		}
		require.Eventually(t, left(want...), patience, poll)
		release()
	}
	require.NoError(t, operator.Drain(t.Context(), sharding.NodeID(busy), false))
	f.awaitRoutees("a", "b")

	// Routers in Go are shown as those of the file are, and counted if they have a name.
	named, err := router.Open(a.Routees(), "/job", router.Random, router.Name("jobs"))
	require.NoError(t, err)
	require.NoError(t, named.Tell([]byte("\x01{}")))
	var names []string
	for _, r := range a.admin.Routers().Routers {
		names = append(names, r.Name)
	}
	assert.Equal(t, []string{"", "jobs"}, names[len(names)-2:])
	families, err := a.metrics.Gatherer().Gather()
	require.NoError(t, err)
	sent := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "drover_router_sent_total" {
				sent[m.GetLabel()[1].GetValue()] += m.GetCounter().GetValue()
			}
		}
	}
	assert.Equal(t, 1.0, sent["jobs"])
	assert.NotContains(t, sent, "")
	_, err = router.Open(a.Routees(), "/job", router.Random, router.Name("jobs"))
	assert.ErrorContains(t, err, `the name "jobs" is taken`)

	deregister()
	turns, err := router.New[job, string](a.Routees(), "/job", router.RoundRobin)
	require.NoError(t, err)
	_, first := turns.Ask(t.Context(), job{N: 1})
	_, second := turns.Ask(t.Context(), job{N: 1})
	var missing *router.NoRouteeError
	require.ErrorAs(t, errors.Join(first, second), &missing)
	assert.Equal(t, &router.NoRouteeError{Node: "b", Path: "/job"}, missing)
	letters := b.data.Counters().DeadLetters.Load()
	require.NoError(t, turns.Tell(job{N: 1}))
	require.NoError(t, turns.Tell(job{N: 1}))
	require.Eventually(t, func() bool { return b.data.Counters().DeadLetters.Load() == letters+1 }, patience, poll)
	letter := b.admin.DeadLetters().Letters[0]
	assert.Equal(t, []any{"/job", sharding.NodeID("a"), true}, []any{letter.Path, letter.From, letter.Shard == nil})
	assert.Contains(t, letter.Reason, "node b has no routee under this path")
	assert.NotEmpty(t, b.log.lines("a message reached no routee"))

	// A broadcast says who did not answer.
	all := config.DefaultRouter()
	all.Name = "all"
	opened, err := router.Open(a.Routees(), "/job", router.Broadcast)
	require.NoError(t, err)
	a.routing.Named = append(a.routing.Named, routing.Router{Config: all, Router: opened})
	reply, err := a.admin.AskRouter(t.Context(), "all", []byte("\x01{\"N\":1}"))
	require.NoError(t, err)
	var v spec.AnswersView
	require.NoError(t, json.Unmarshal(reply[1:], &v))
	assert.Equal(t, []spec.AnswerView{{Node: "a", Answer: "a"}}, v.Answers)
	require.Len(t, v.Failed, 1)
	assert.Equal(t, problem.NoRoutee.Type(), v.Failed[0].Type)
	assert.Equal(t, sharding.NodeID("b"), v.Failed[0].Node)
}

// Routees on this node and on others skip the asks of a client that has disconnected, and nothing else.
func TestRouteesSkipWithdrawnAsks(t *testing.T) {
	for name, perNode := range map[string]uint64{"round-robin": 2, "broadcast": 4} {
		bubble.Run(t, name, func(t *testing.T) {
			f, gate := newFleet(t), make(chan struct{})
			open := bubble.Once(func() { close(gate) })
			defer open()
			for _, node := range []string{"a", "b"} {
				c := f.routed(node)
				c.Routees = nil
				_, err := f.start(c).Routees().Register("/echo", func(_ context.Context, p []byte) ([]byte, error) {
					<-gate
					return p, nil
				}, router.RouteeOptions{})
				require.NoError(t, err)
			}
			f.settled()
			f.awaitRoutees("a", "b")
			api := f.all()[0].api(t)
			awaitDepth := func(depth uint64) {
				for _, m := range f.all() {
					require.Eventually(t, func() bool { return m.Routees().Mailboxes()[0].Depth == depth },
						patience, poll)
				}
			}

			require.NoError(t, api.TellRouter(t.Context(), "broadcast", []byte(`"occupies the workers"`)))
			awaitDepth(1)
			leaving, leave := context.WithCancel(t.Context())
			defer leave()
			var callers sync.WaitGroup
			for range 4 {
				callers.Go(func() {
					_, err := api.AskRouter(leaving, name, []byte(`"leaves"`), time.Minute)
					assert.Error(t, err)
				})
			}
			awaitDepth(1 + perNode)
			callers.Go(func() {
				_, err := api.AskRouter(t.Context(), "broadcast", []byte(`"stays"`), time.Minute)
				assert.NoError(t, err)
			})
			awaitDepth(2 + perNode)

			leave()
			bubble.Sleep(time.Second)
			open()
			callers.Wait()
			awaitDepth(0)
			assert.Equal(t, map[string]int{"a": 2, "b": 2}, f.handled())
			for _, m := range f.all() {
				assert.Equal(t, perNode, m.data.Withdrawn(), m.cfg.Name)
			}
		})
	}
}
