package cli

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// TestClientExitCodes: 2 for what the command line got wrong, 1 for what the cluster did not do.
func TestClientExitCodes(t *testing.T) {
	t.Setenv("DROVER_ADDRESS", "")
	t.Setenv("DROVER_TOKEN", "")
	n := &httpapitest.Node{}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	broken := httptest.NewServer(httpapi.New(config.Default().HTTP, &httpapitest.Node{Err: sharding.ErrUnavailable},
		"v1", slog.New(slog.DiscardHandler)))
	defer broken.Close()
	for _, tc := range []struct {
		line string
		code int
	}{
		{"cluster members --address " + server.URL, 0},
		{"cluster members --address " + strings.TrimPrefix(server.URL, "http://"), 0},
		{"cluster members --address " + broken.URL, 1},
		{"cluster members --address 127.0.0.1:1", 1},
		{"cluster members --address x://y", 2},
		{"cluster members --address http://user@127.0.0.1:1", 2},
		{"cluster members --token é --address " + server.URL, 2},
		{"cluster forget --address " + server.URL, 2},
		{"cluster forget a --address " + server.URL, 1},
		{"cluster nope", 2},
		{"cluster drain b --wait 1s --undo", 2},
		{"entity ask counter " + strings.Repeat("x", 1024) + " {} --address " + server.URL, 0},
		{"entity ask counter " + strings.Repeat("x", 1025) + " {}", 2},
		{"entity ask counter a {", 2},
		{"entity ask counter a -", 2},
		{"entity ask counter a {} --timeout 1h", 2},
		{"entity ask nope a {} --address " + server.URL, 1},
		{"entity tell counter a {} --address " + broken.URL, 1},
		{"strategy swap counter", 2},
		{"strategy swap counter builtin:nope", 2},
		{"strategy swap counter sha256:1", 2},
		{"strategy swap counter builtin:hash --strategy-config 1", 2},
		{"strategy swap counter builtin:hash --address " + broken.URL, 1},
	} {
		var out, errs bytes.Buffer
		code := run(strings.Fields(tc.line), strings.NewReader(`"`+strings.Repeat("x", 5<<20)+`"`), &out, &errs)
		assert.Equal(t, tc.code, code, "drover %s\n%s", tc.line, errs.String())
		assert.Equal(t, code == 0, errs.Len() == 0, "drover %s: stderr %q", tc.line, errs.String())
		assert.NotContains(t, errs.String(), "goroutine")
	}
}

// Every way in which a node can say no ends in exit code 1 with what is the matter, its kind, and a next step. Only an
// entity's own words, and a routee's, stand alone.
func TestEveryProblemEndsInOne(t *testing.T) {
	kinds := []problem.Kind{problem.BadRequest, problem.BadEntityID, problem.BadMessage, problem.Unauthorized,
		problem.Forbidden, problem.ForeignOrigin,
		problem.NotFound, problem.UnknownType, problem.UnknownNode, problem.UnknownShard, problem.UnknownModule,
		problem.MethodNotAllowed, problem.Conflict,
		problem.TooLarge, problem.EntityError, problem.RefusedStrategy, problem.Unavailable, problem.Left,
		problem.UnknownOutcome, problem.NotYet, problem.Internal,
		problem.UnknownRouter, problem.RouteeError, problem.NoRoutees, problem.NoRoutee, problem.Busy}
	for _, k := range kinds {
		server := httptest.NewServer(httpapi.New(config.Default().HTTP,
			&httpapitest.Node{Err: &problem.Error{Kind: k, Detail: "what is the matter"}}, "v1",
			slog.New(slog.DiscardHandler)))
		for _, line := range []string{"cluster members", "cluster drain b", "cluster pause --json",
			"shard pin counter 1 a", "strategy list", "strategy swap counter builtin:hash", "entity ask counter a {}",
			"entity tell counter a {}", "router ask work {}", "router tell work {}"} {
			var out, errs bytes.Buffer
			code := run(append(strings.Fields(line), "--address", server.URL), strings.NewReader(""), &out, &errs)
			assert.Equal(t, 1, code, "%s: %s", k, line)
			assert.Empty(t, out.String(), "%s: %s", k, line)
			lines := strings.Split(strings.TrimSpace(errs.String()), "\n")
			assert.Regexp(t, `^drover: what is the matter \([A-Z].+\)$`, lines[0])
			if k == problem.EntityError || k == problem.RouteeError {
				assert.Len(t, lines, 1, "%s: %s", k, line)
			} else if assert.Len(t, lines, 2, "%s: %s", k, line) {
				assert.Regexp(t, `^hint: .+`, lines[1], "%s: %s", k, line)
			}
		}
		server.Close()
	}
}

// TestCommandsReachTheNode: each command asks the node for exactly what its line says.
func TestCommandsReachTheNode(t *testing.T) {
	n := &httpapitest.Node{}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	drover := func(line ...string) {
		var out, errs bytes.Buffer
		code := run(append(line, "--address", server.URL), strings.NewReader(""), &out, &errs)
		assert.Equal(t, 0, code, "drover %s\n%s", line, errs.String())
	}
	for line, call := range map[string]string{
		"cluster drain": "drain  true", "cluster drain b": "drain b true", "cluster drain b --undo": "drain b false",
		"cluster drain --undo": "drain  false",
		"cluster drain b a":    "drain [a b] persist=false", "cluster drain b --persist": "drain [b] persist=true",
		"cluster drain zone=z1": "drain a true",
		"cluster leave":         "leave", "cluster forget c": "forget c", "cluster pause": "pause true",
		"cluster resume":             "pause false",
		"cluster upgrade --activate": "activate", "cluster set lease_ttl 10s": "set lease_ttl 10s",
		"shard move counter 3 b": "move counter 3 b", "shard pin counter 3 b": "pin counter 3 b",
		"shard unpin counter 3": "pin counter 3 ",
	} {
		before := len(n.Calls())
		drover(strings.Fields(line)...)
		assert.Equal(t, []string{call}, n.Calls()[before:], "drover %s", line)
	}

	drover("entity", "ask", "counter", "a/b", `{"add":2}`, "--idempotency-key", "k1")
	drover("entity", "tell", "counter", "a/b", `{"add":3}`, "--idempotency-key", "k1")
	drover("entity", "tell", "counter", "c", `{"add":4}`)
	told := n.Told()
	require.Len(t, told, 3)
	assert.Equal(t, "\x01"+`{"add":2}`, string(told[0].Payload))
	assert.Equal(t, "\x01"+`{"add":3}`, string(told[1].Payload))
	assert.Equal(t, "a/b", told[1].Entity)
	assert.False(t, told[0].Command.Client.IsZero())
	assert.Equal(t, told[0].Command, told[1].Command, "one key is one command")
	assert.Zero(t, told[2].Command)

	drover("strategy", "swap", "counter", "builtin:hash", "--strategy-config", `{"a":1}`, "--fuel", "20000", "--budget",
		"50ms", "--memory", "1MiB", "--max-failures", "2", "--moves-per-pass", "9")
	drover("strategy", "swap", "counter", "builtin:hash")
	drover("strategy", "shadow", "counter", "sha256:"+strings.Repeat("ab", 32))
	drover("strategy", "swap", "counter", "--budget", "50ms")
	own := filepath.Join(t.TempDir(), "own.wasm")
	require.NoError(t, os.WriteFile(own, []byte("\x00asm"), 0o600))
	drover("strategy", "swap", "counter", own)
	swaps := n.Swaps()
	require.Len(t, swaps, 5)
	assert.Equal(t, httpapi.SwapRequest{Type: "counter", Module: []byte("\x00asm"), Source: "own.wasm"}, swaps[4])
	hash, _, _ := strategies.Builtin("hash")
	assert.Equal(t, hash, swaps[0].Module)
	assert.JSONEq(t, `{"a":1}`, string(swaps[0].Config))
	l := swaps[0].Limits
	require.NotNil(t, l)
	assert.Equal(t, []any{uint64(20000), int64(50), uint64(1 << 20), uint32(2), uint32(9)},
		[]any{*l.Fuel, *l.BudgetMillis, *l.Memory, *l.MaxFailures, *l.MovesPerPass})
	assert.Equal(t, httpapi.SwapRequest{Type: "counter", Module: hash, Source: "builtin:hash"}, swaps[1])
	assert.True(t, swaps[2].Shadow)
	assert.Equal(t, byte(0xab), swaps[2].Digest[31])
	assert.Nil(t, swaps[2].Module)
	ms := int64(50)
	assert.Equal(t, httpapi.SwapRequest{Type: "counter", Limits: &httpapi.Limits{BudgetMillis: &ms}}, swaps[3])
}

// TestAskTimeout: the node is told how long to wait, and that is how long it does.
func TestAskTimeout(t *testing.T) {
	var left time.Duration
	n := &httpapitest.Node{OnAsk: func(ctx context.Context, _ httpapi.Message) ([]byte, error) {
		deadline, _ := ctx.Deadline()
		left = time.Until(deadline)
		return nil, context.DeadlineExceeded
	}}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	var out, errs bytes.Buffer
	assert.Equal(t, 1, run([]string{"entity", "ask", "counter", "a", "{}", "--timeout", "4m", "--address", server.URL},
		strings.NewReader(""), &out, &errs))
	assert.Contains(t, errs.String(), `drover: "a" did not reply within 4m0s; the message may have been handled`)
	assert.InDelta(t, 4*time.Minute, left, float64(time.Minute))
}

// rude is a cluster in which everything that others choose is meant to steer a terminal, or to look like lines of the
// command's own.
type rude struct{ *httpapitest.Node }

const escape = "\x1b[2Jx\u009b2J\r\nok\t\x7f"

func (n rude) Register(s *httpapi.Server) {
	n.Node.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(n.Members))
	httpapi.Handle(s, spec.Leader, httpapi.NoRequest(n.Leader))
	httpapi.Handle(s, spec.Strategies, httpapi.NoRequest(n.Strategies))
	httpapi.Handle(s, spec.Routers, httpapi.Local(n.Routers))
	httpapi.Handle(s, spec.Ready, httpapi.Local(n.Ready))
	httpapi.Handle(s, spec.DeadLetters, httpapi.Local(n.DeadLetters))
	httpapi.Handle(s, spec.Shards, func(ctx context.Context, r spec.TypeQuery) (spec.ShardsView, error) {
		return n.Shards(ctx, r.Type)
	})
	httpapi.Handle(s, spec.Explain, func(ctx context.Context, r spec.ShardRequest) (spec.ExplainView, error) {
		return n.Explain(ctx, r.Type, r.Shard)
	})
	httpapi.Handle(s, spec.MoveShard, n.Mover(n.Explain))
}

func (rude) Members(context.Context) (spec.MembersView, error) {
	return spec.MembersView{Members: []spec.MemberView{{Name: escape, Address: escape, State: escape,
		Roles: []string{escape}, Zone: escape, Version: escape}}, Warnings: []string{escape}}, nil
}

func (rude) Leader(context.Context) (spec.LeaderView, error) {
	return spec.LeaderView{Name: escape, Address: escape}, nil
}

func (rude) Shards(_ context.Context, t sharding.TypeName) (spec.ShardsView, error) {
	return spec.ShardsView{Type: escape, NumShards: 1, Shards: []spec.ShardView{{Node: escape, State: escape}},
		Regions: []spec.RegionView{{Node: escape}}, Warnings: []string{escape}}, nil
}

func (rude) Explain(context.Context, sharding.TypeName, sharding.ShardID) (spec.ExplainView, error) {
	return spec.ExplainView{Type: escape, Node: escape, State: escape, Pinned: escape, Cause: escape, Reason: escape,
		Digest: escape, Verdict: escape, Record: escape}, nil
}

var rudeStrategy = spec.StrategyView{Type: escape, Name: escape, Source: escape, Digest: escape, State: escape,
	LastFailure: &spec.FailureView{Source: escape, Verdict: escape, Text: escape},
	Drift:       []spec.DriftView{{Node: escape, Source: escape, Digest: escape, Differs: []string{escape}}}}

func (rude) Strategies(context.Context) (spec.StrategiesView, error) {
	return spec.StrategiesView{Strategies: []spec.StrategyView{rudeStrategy}}, nil
}

func (rude) Swap(context.Context, httpapi.SwapRequest) (spec.SwapView, error) {
	return spec.SwapView{StrategyView: rudeStrategy,
		Warnings: []problem.Finding{{Rule: escape, Message: escape, Fix: escape}}}, nil
}

func (rude) Routers() spec.RoutersView {
	return spec.RoutersView{Routers: []spec.RouterView{{Name: escape, Path: escape, Strategy: escape,
		Routees: []spec.RouteeView{{Node: escape}}}}}
}

func (rude) Ready() spec.ReadyView {
	return spec.ReadyView{Ready: true, Warnings: []string{escape}}
}

func (rude) DeadLetters() spec.DeadLettersView {
	return spec.DeadLettersView{Letters: []spec.DeadLetterView{{Time: escape, Path: escape, From: escape,
		Reason: escape}, {Time: escape, Entity: escape}}}
}

// TestTerminals: names, zones and reasons come from other nodes and from strategies, and do not steer a terminal.
func TestTerminals(t *testing.T) {
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, rude{&httpapitest.Node{}}, "v1",
		slog.New(slog.DiscardHandler)))
	defer server.Close()
	for line, lines := range map[string]int{
		"ready": 2, "cluster members": 3, "cluster leader": 1, "cluster shards": 5, "cluster dead-letters": 4,
		"router list":           2,
		"cluster shards --list": 3, "shard explain counter 0": 7,
		"strategy list": 4, "strategy swap counter builtin:hash": 3, "strategy swap counter builtin:hash --wait 1ms": 4,
	} {
		var out, errs bytes.Buffer
		run(append(strings.Fields(line), "--address", server.URL), strings.NewReader(""), &out, &errs)
		text := out.String() + errs.String()
		assert.Contains(t, text, "[2Jx", line)
		assert.Equal(t, lines, strings.Count(text, "\n"), "%s: %q", line, text)
		assert.NotContains(t, strings.Map(func(r rune) rune {
			if unicode.IsControl(r) && r != '\n' {
				return '!'
			}
			return r
		}, text), "!", line)
	}
}

// TestDrainWaits: what --wait says when its time is up, also where the node does not tell.
func TestDrainWaits(t *testing.T) {
	hang := make(chan struct{})
	answers := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	for want, silent := range map[string]int64{
		"drover: b did not report what it still holds within 300ms; the drain continues\n" +
			"hint: wait longer, or see what is left: drover cluster members --json\n": 1,
		"drover: b still holds 1 shard after 300ms; the drain continues\n" +
			"hint: wait longer, or see what is left: drover cluster members --json\n": 2,
	} {
		var asked atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && asked.Add(1) >= silent {
				select {
				case <-hang:
				case <-r.Context().Done():
				}
				return
			}
			answers.ServeHTTP(w, r)
		}))
		var out, errs bytes.Buffer
		code := run([]string{"cluster", "drain", "b", "--wait", "300ms", "--address", server.URL},
			strings.NewReader(""), &out, &errs)
		server.Close()
		assert.Equal(t, 1, code)
		assert.Equal(t, want, errs.String())
	}
	close(hang)
}

// busy is a cluster in which b drains: it has no shard left, and tells each time the next number of messages; below 0
// it does not tell.
type busy struct {
	*httpapitest.Node
	state spec.MemberState
	left  []int
}

func (b *busy) Register(s *httpapi.Server) {
	b.Node.Register(s)
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(b.Members))
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(noStandbys))
}

func (b *busy) Members(context.Context) (spec.MembersView, error) {
	m := spec.MemberView{Name: "b", State: b.state}
	if n := uint64(b.left[0]); b.left[0] >= 0 {
		m.Messages = &n
	}
	b.left = b.left[min(1, len(b.left)-1):]
	return spec.MembersView{Members: []spec.MemberView{m}}, nil
}

// A node that has given all its shards away may still have messages of routers, which end with it: --wait waits for
// them too.
func TestDrainWaitsForRoutees(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	for _, tc := range []struct {
		want  string
		state spec.MemberState
		left  []int
	}{
		{"b has no shards and no messages\n", spec.MemberDraining, []int{-1, 3, 0, 9}},
		{"drover: b still holds 3 messages after ", spec.MemberDraining, []int{3}},
		{"drover: b did not report what it still holds ", spec.MemberDraining, []int{3, -1}},
		// One that says goodbye before its routees are done is waited for, too, until it answers no more.
		{"drover: b still holds 3 messages after ", spec.MemberLeft, []int{3}},
		{"b has no shards and no messages\n", spec.MemberLeft, []int{3, -1}},
	} {
		server := httptest.NewServer(httpapi.New(config.Default().HTTP, &busy{&httpapitest.Node{}, tc.state, tc.left},
			"v1", slog.New(slog.DiscardHandler)))
		var out bytes.Buffer
		run([]string{"cluster", "drain", "b", "--wait", "2s", "--address", server.URL}, strings.NewReader(""), &out,
			&out)
		server.Close()
		assert.Contains(t, out.String(), tc.want)
	}
}

func TestExplanationOfAShardWithoutAHome(t *testing.T) {
	var b bytes.Buffer
	require.NoError(t, printExplanation(&b, spec.ExplainView{Type: "counter", Shard: 3, State: "unassigned",
		Pinned: "b"}, false))
	assert.Equal(t, "counter 3: without an owner (unassigned), epoch 0\n  pinned to  b\n", b.String())
}

func TestExplanationNamesTheSource(t *testing.T) {
	var b strings.Builder
	v := spec.ExplainView{Node: "a", Cause: protocol.CauseStore, Source: "return"}
	require.NoError(t, printExplanation(&b, v, false))
	assert.Regexp(t, `(?m)^  source +return$`, b.String())
}

func TestExplanationSaysNothingTwice(t *testing.T) {
	for want, v := range map[string]spec.ExplainView{
		"cause rebalance reason fewest shards": {
			Cause: protocol.CauseRebalance, Source: "rebalance", Reason: "fewest shards",
		},
		"cause store: its state is there source restart": {
			Cause: protocol.CauseStore, Source: "restart", Reason: "its state is there",
		},
		"cause operator: an operator moved or pinned it": {Cause: protocol.CauseOperator, Source: "operator"},
	} {
		var b strings.Builder
		require.NoError(t, printExplanation(&b, v, false))
		_, rows, _ := strings.Cut(b.String(), "\n")
		assert.Equal(t, want+" decided by Drover itself", strings.Join(strings.Fields(rows), " "))
	}
}

// A cause whose name is no more than a name is told in words.
func TestExplainedCause(t *testing.T) {
	for cause, want := range map[protocol.Cause]string{protocol.CauseContact: "contact: it received a message and " +
		"had no owner", protocol.CauseRebalance: "rebalance"} {
		var b strings.Builder
		require.NoError(t, printExplanation(&b, spec.ExplainView{Type: "counter", Node: "a", State: "homed",
			Cause: cause}, false))
		require.Regexp(t, `(?m)^  cause +`+want+`$`, b.String())
	}
}

// Every word is one that can be typed here: a hint with paths and queries is HTTP's.
func TestHintsOfTheCommandLine(t *testing.T) {
	server := httptest.NewServer(httpapi.New(config.Default().HTTP,
		&httpapitest.Node{Known: []sharding.TypeName{"account", "counter"}}, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	for want, line := range map[string][]string{
		"hint: name one: drover cluster shards account\n": {"cluster", "shards"},
		"hint: run 'drover cluster forget --help'\n":      {"cluster", "forget", ""},
	} {
		var out, errs bytes.Buffer
		assert.Equal(t, 1, run(append(line, "--address", server.URL), strings.NewReader(""), &out, &errs), line)
		assert.Contains(t, errs.String(), want)
		assert.NotContains(t, errs.String(), "?")
	}
}
