package cli

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// copying is a cluster in which shard 1 is copied from a to d, and has its standby on b. Each look at the migrations
// takes one step.
type copying struct {
	httpapitest.Node
	steps   uint64
	stalls  bool
	purpose string
	ends    sharding.NodeID // where the shard is in the end
	looks   atomic.Uint64
}

func (c *copying) Register(s *httpapi.Server) {
	c.Node.Register(s)
	httpapi.Handle(s, spec.Migrations, httpapi.NoRequest(c.Migrations))
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(c.Members))
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(c.Replication))
	httpapi.Handle(s, spec.Shards, func(ctx context.Context, r spec.TypeQuery) (spec.ShardsView, error) {
		return c.Shards(ctx, r.Type)
	})
	httpapi.Handle(s, spec.Explain, func(ctx context.Context, r spec.ShardRequest) (spec.ExplainView, error) {
		return c.Explain(ctx, r.Type, r.Shard)
	})
	httpapi.Handle(s, spec.MoveShard, c.Mover(c.Explain))
}

func (c *copying) Migrations(context.Context) (v spec.MigrationsView, _ error) {
	m := spec.MigrationView{
		Type: "counter", Shard: 1, From: "a", To: "d", Purpose: c.purpose, Phase: spec.PhaseCopying,
		Bytes: c.looks.Add(1) << 20, Total: c.steps << 20, Rate: 5 << 20, SecondsLeft: new(uint64(3)), Note: "slow\a",
	}
	if c.stalls {
		m.Bytes = 1
	}
	if m.Bytes < m.Total {
		v.Migrations = append(v.Migrations, m)
	}
	return v, nil
}

// Replication counts the standby on b until its replacement has been copied.
func (c *copying) Replication(context.Context) (v spec.ReplicationView, _ error) {
	if c.looks.Load() < c.steps {
		v.Nodes = []spec.NodeHealthView{{Node: "b", Standbys: 1}}
	}
	return v, nil
}

func (c *copying) Explain(context.Context, sharding.TypeName, sharding.ShardID) (spec.ExplainView, error) {
	v := spec.ExplainView{Type: "counter", Shard: 1, Node: "a", State: "moving", Standbys: []sharding.NodeID{"b"}}
	if c.looks.Load() >= c.steps {
		v.Node, v.State, v.Reason = c.ends, "homed", "writes outrun copying"
	}
	return v, nil
}

func (c *copying) Shards(context.Context, sharding.TypeName) (spec.ShardsView, error) {
	return spec.ShardsView{
		Shards:  []spec.ShardView{{Shard: 1, Node: "a", State: "moving", Standbys: []sharding.NodeID{"b"}}},
		Regions: []spec.RegionView{{Node: "a", Shards: 1}, {Node: "b"}},
	}, nil
}

func (c *copying) Members(context.Context) (v spec.MembersView, _ error) {
	for _, name := range []sharding.NodeID{"a", "b", "c"} {
		m := spec.MemberView{Name: name, State: spec.MemberDraining, Messages: new(uint64)}
		if name == "a" && c.looks.Load() < c.steps {
			m.Shards = 1
		}
		v.Members = append(v.Members, m)
	}
	return v, nil
}

func handlerOf(n httpapi.Node) http.Handler {
	return httpapi.New(config.Default().HTTP, n, "v1", slog.New(slog.DiscardHandler))
}

// against runs a command line at a node.
func against(n httpapi.Node, line ...string) (output string, code int) {
	server := httptest.NewServer(handlerOf(n))
	defer server.Close()
	var out bytes.Buffer
	code = run(append(line, "--address", server.URL), strings.NewReader(""), &out, &out)
	return out.String(), code
}

func TestCommandsAboutMoves(t *testing.T) {
	for _, tc := range []struct {
		line, ends, want string
		code             int
	}{
		{"shard move counter 1 d --wait", "d", "^counter 1 is on d\n$", 0},
		{"shard move counter 1 d --wait", "a", "has not moved to d, and is on a: writes outrun copying\nhint: ", 1},
		{"shard explain counter 1", "", "standby +b\n", 0},
		{"cluster shards --list", "", `STANDBY\n1 +a .* b\n`, 0},
		{"cluster shards", "", `STANDBYS\na .* 0\nb .* 1\n`, 0},
	} {
		out, code := against(&copying{steps: 1, ends: sharding.NodeID(tc.ends)}, strings.Fields(tc.line)...)
		assert.Regexp(t, tc.want, out, tc.line)
		assert.Equal(t, tc.code, code, tc.line)
	}
	n := &copying{steps: 1}
	out, _ := against(n, "shard", "abort", "counter", "1")
	assert.Equal(t, "counter 1 stays on a\n", out)
	assert.Equal(t, []string{"move counter 1 a"}, n.Calls())
}

// unwired answers without a network, so that a test may own the clock.
type unwired struct{ http.Handler }

func (u unwired) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	u.ServeHTTP(w, r)
	return w.Result(), nil
}

// withClock runs a test with a clock of its own, and a client of a node.
func withClock(t *testing.T, n httpapi.Node, test func(*testing.T, *client.Client)) {
	defer func(was http.RoundTripper) { http.DefaultTransport = was }(http.DefaultTransport)
	http.DefaultTransport = unwired{handlerOf(n)}
	c, err := client.New("127.0.0.1:0", "")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) { test(t, c) })
}

func TestMoveShowsItsProgress(t *testing.T) {
	withClock(t, &copying{steps: 4, purpose: spec.PurposeMove}, func(t *testing.T, c *client.Client) {
		var shown bytes.Buffer
		_, err := waitMoved(t.Context(), c, command.NewProgress(&shown), shardRef{typ: "counter", number: 1})
		require.NoError(t, err)
		assert.Contains(t, shown.String(),
			"████░░░░░░░░░░░░ copying, "+
				"1.0 MiB of 4.0 MiB, 5.0 MiB/s, 3s left, slow\ufffd")
	})
}

// The copy takes ten times as long as the limit.
func TestDrainWaitsWhileBytesAdvance(t *testing.T) {
	for _, tc := range []struct{ node, purpose, holds string }{
		{"a", spec.PurposeMove, "1 shard"},
		{"b", spec.PurposeStandby, "1 standby"},
	} {
		withClock(t, &copying{steps: 50, purpose: tc.purpose}, func(t *testing.T, c *client.Client) {
			var shown bytes.Buffer
			require.NoError(t, waitDrained(t.Context(), c, command.NewProgress(&shown), tc.node, "", time.Second))
			assert.Contains(t, shown.String(), "49.0 MiB of 50.0 MiB")
		})
		withClock(t, &copying{steps: 50, purpose: tc.purpose, stalls: true}, func(t *testing.T, c *client.Client) {
			require.ErrorContains(t, waitDrained(t.Context(), c, &command.Progress{}, tc.node, "", time.Second),
				tc.holds)
			assert.NoError(t, waitDrained(t.Context(), c, &command.Progress{}, "c", "", time.Second),
				"c has no part in it")
		})
	}
}

func TestMigrationsAreWatched(t *testing.T) {
	withClock(t, &copying{steps: 3}, func(t *testing.T, c *client.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var out bytes.Buffer
		cmd := newMigrationsCommand()
		cmd.SetOut(&out)
		require.NoError(t, watchMigrations(ctx, cmd, c, true))
		assert.Regexp(t, `^(.*"copying".*\n){2}{"migrations":\[\],"silent":\[\]}\n$`, out.String())
	})
}

// A script may wipe the disk after a leave, so the end of a node that still copies is no success.
func TestLeaveThatIsCutShort(t *testing.T) {
	n := &copying{steps: 9, purpose: spec.PurposeMove}
	server := httptest.NewServer(handlerOf(n))
	c, err := client.New(server.URL, "")
	require.NoError(t, err)
	var shown bytes.Buffer
	ended := make(chan error)
	go func() { ended <- waitLeft(t.Context(), c, command.NewProgress(&shown)) }()
	require.Eventually(t, func() bool { return n.looks.Load() > 1 }, time.Minute, time.Millisecond)
	server.Close()
	require.ErrorContains(t, <-ended, "1 shard left to hand over: keep its data_dir")
	assert.Contains(t, shown.String(), "1 shard to hand over, 1.0 MiB of 9.0 MiB")
}
