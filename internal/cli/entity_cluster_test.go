package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/node"
	"github.com/droverhq/drover/sharding"
)

// job is the state of an entity that starts work on request, and logs what comes of it.
type job struct{ Log []string }

// jobs is a cluster whose Sends, alarms, effects and answers fail until fixed is set.
type jobs struct {
	t     *testing.T
	dir   string
	nodes map[string]*jobNode
	fixed atomic.Bool
	hangs chan struct{} // the command "hang" takes two values from it: when it begins, and before it returns
	// noteVersion is the state version of the kind "note" on nodes that start now. A lower one is a rollback.
	noteVersion int
}

type jobNode struct {
	node.Addresses
	stop func()
}

const jobShards = 4

func (j *jobs) kinds() []sharding.Kind {
	type none = durable.None
	type result = durable.Result[none]
	var (
		start   = durable.Command[job, string, none]{Name: "start"}
		fragile = durable.Command[job, string, none]{Name: "fragile"}
		hang    = durable.Command[job, none, none]{Name: "hang"}
		logged  = durable.Command[job, result, none]{Name: "logged"}
		picky   = durable.Command[job, result, none]{Name: "picky"}
		mail    = durable.Effect[bool, none]{Name: "mail"}
		write   = durable.Command[job, string, none]{Name: "write"}
	)
	note := func(s *job, text string, isFragile bool) (none, error) {
		if isFragile && !j.fixed.Load() {
			panic("not\nfixed")
		}
		s.Log = append(s.Log, text)
		return none{}, nil
	}
	noteParts := []durable.Part[job]{
		durable.On(write, func(s *job, _ *durable.Turn, m string) (none, error) { return note(s, m, false) }),
	}
	if j.noteVersion == 2 {
		noteParts = append(noteParts, durable.From[job](1, func(old job) job { return old }))
	}
	return []sharding.Kind{
		durable.New("job", durable.Options[job]{},
			durable.On(start, func(s *job, t *durable.Turn, what string) (none, error) {
				switch what {
				case "send":
					fragile.Send(t, durable.Type[job]("job").Ref("receiver"), "from "+t.ID(), logged)
				case "send nowhere":
					fragile.Send(t, durable.Type[job]("gone").Ref("receiver"), "", logged)
				case "send to bytes":
					fragile.Send(t, durable.Type[job]("gone").Ref("\xff%"), "", logged)
				case "alarm":
					fragile.At(t, t.Now(), "alarm")
				case "effect":
					mail.Start(t, true, logged)
				case "answer":
					mail.Start(t, false, picky)
				}
				return note(s, "started", false)
			}),
			durable.On(fragile, func(s *job, _ *durable.Turn, m string) (none, error) { return note(s, m, true) }),
			durable.On(picky, func(s *job, _ *durable.Turn, _ result) (none, error) { return note(s, "picky", true) }),
			durable.On(logged, func(s *job, _ *durable.Turn, r result) (none, error) {
				if r.Refused != nil {
					return note(s, r.Refused.Code, false)
				}
				return note(s, "ok", false)
			}),
			durable.On(hang, func(*job, *durable.Turn, none) (none, error) {
				<-j.hangs
				<-j.hangs
				return none{}, nil
			}),
			durable.Outside[job](mail, func(_ context.Context, _ string, isFragile bool) (none, error) {
				if isFragile && !j.fixed.Load() {
					return none{}, errors.New("the mail server is down")
				}
				return none{}, nil
			}),
		),
		durable.New("note", durable.Options[job]{Version: j.noteVersion}, noteParts...),
		sharding.NewKind("echo", func(sharding.Context) sharding.Entity[string, string] { return echo{} },
			sharding.Options[string, string]{}),
	}
}

type echo struct{}

func (echo) Receive(_ sharding.Context, m string) (string, error) { return m, nil }

// start starts a node and waits until it is ready. Node a is the only coordinator.
func (j *jobs) start(name string) {
	c := config.Default()
	c.Name, c.DataDir = name, filepath.Join(j.dir, name)
	c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.HTTP.AdminToken, c.HTTP.ReadToken = "admin-0123456789", "read-0123456789ab"
	c.Sharding.MoveCooldown, c.Sharding.Settle = 100*time.Millisecond, 100*time.Millisecond
	if name != "a" {
		c.Roles, c.Gossip.Join = []string{"compute"}, []string{j.nodes["a"].Gossip}
	}
	c.Types = nil
	for _, kind := range []string{"job", "note", "echo"} {
		ty := config.DefaultType()
		ty.Name, ty.Entity, ty.Shards, ty.Budget = kind, kind, jobShards, time.Minute
		// This strategy compiles quickly. It puts every shard on the first node, and moves none.
		ty.Strategy = filepath.Join("..", "..", "host", "testdata", "attack", "well-behaved.wasm")
		if kind != "echo" {
			ty.Persistence, ty.Standby = config.PersistEmbedded, 0 // a shard is to wait for its node
		}
		c.Types = append(c.Types, ty)
	}
	started := make(chan node.Addresses, 1)
	n, err := node.New(c, node.Options{
		Logger: slog.New(slog.DiscardHandler), FastGossip: true, Started: func(a node.Addresses) { started <- a },
	}, j.kinds()...)
	require.NoError(j.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	select {
	case a := <-started:
		j.nodes[name] = &jobNode{a, func() { cancel(); <-ended; delete(j.nodes, name) }}
	case err := <-ended:
		cancel()
		j.t.Fatal(err)
	}
	ready, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	require.NoError(j.t, n.WaitReady(ready))
}

func (j *jobs) stopAll() {
	for _, name := range []string{"b", "a"} {
		if n := j.nodes[name]; n != nil {
			n.stop()
		}
	}
}

// try runs a command line against node a, and returns its exit code and all its output.
func (j *jobs) try(args ...string) (int, string) {
	var out bytes.Buffer
	args = append(args, "--address", j.nodes["a"].HTTP, "--token", "admin-0123456789")
	return run(args, strings.NewReader(""), &out, &out), out.String()
}

func (j *jobs) must(code int, args ...string) string {
	j.t.Helper()
	got, out := j.try(args...)
	require.Equal(j.t, code, got, "%q: %s", args, out)
	j.t.Logf("%q\n%s", args, out)
	return out
}

func (j *jobs) eventually(check func(c *assert.CollectT)) {
	j.t.Helper()
	require.EventuallyWithT(j.t, check, time.Minute, 100*time.Millisecond)
}

// awaitStuck pages through the list until it is complete and has just the wanted kind of work for each escaped id. It
// returns the work numbers.
func (j *jobs) awaitStuck(want map[string]string) (numbers map[string]string) {
	j.t.Helper()
	j.eventually(func(c *assert.CollectT) {
		got := map[string]string{}
		numbers = map[string]string{}
		for after, more := "", true; more; more = after != "" {
			code, out := j.try("entity", "stuck", "--json", "--limit", "2", "--after", after)
			require.Zero(c, code, out)
			var v spec.StuckView
			require.NoError(c, json.Unmarshal([]byte(out), &v))
			for _, e := range v.Entities {
				got[e.EscapedID] += e.Work[0].Kind
				numbers[e.EscapedID] = fmt.Sprint(e.Work[0].Number)
				total := spec.StuckTotalView{Type: "job", Work: len(want), Entities: len(want)}
				require.Equal(c, []spec.StuckTotalView{total}, v.Totals)
			}
			after = v.Next
		}
		require.Equal(c, want, got)
		require.Equal(c, len(want), j.gauge(c))
	})
	return numbers
}

// gauge sums drover_stuck_work over all nodes.
func (j *jobs) gauge(c *assert.CollectT) (sum int) {
	for _, n := range j.nodes {
		req, err := http.NewRequest(http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
		require.NoError(c, err)
		req.Header.Set("Authorization", "Bearer read-0123456789ab")
		resp, err := http.DefaultClient.Do(req)
		require.NoError(c, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(c, errors.Join(err, resp.Body.Close()))
		m := regexp.MustCompile(`(?m)^drover_stuck_work\{type="job"\} (\d+)$`).FindSubmatch(text)
		require.NotNil(c, m)
		v, _ := strconv.Atoi(string(m[1]))
		sum += v
	}
	return sum
}

// awaitLog waits until a job has no open work, and has logged just this.
func (j *jobs) awaitLog(escapedID string, want ...string) {
	j.t.Helper()
	j.eventually(func(c *assert.CollectT) {
		code, out := j.try("entity", "inspect", "job", escapedID, "--escaped", "--json")
		require.Zero(c, code, out)
		var v struct {
			State job
			Open  int
		}
		require.NoError(c, json.Unmarshal([]byte(out), &v))
		require.Zero(c, v.Open)
		require.Equal(c, want, v.State.Log)
	})
}

// retryUntil repeats retry until all stuck work has been attempted so often.
func (j *jobs) retryUntil(tries int, retry func()) {
	j.t.Helper()
	j.eventually(func(c *assert.CollectT) {
		retry()
		_, out := j.try("entity", "stuck", "--json")
		var v spec.StuckView
		require.NoError(c, json.Unmarshal([]byte(out), &v))
		require.NotEmpty(c, v.Entities)
		for _, e := range v.Entities {
			require.GreaterOrEqual(c, e.Work[0].Tries, tries, e.ID)
		}
	})
}

// An operator finds each kind of stuck work, also after a shard move and a restart, and skips or retries it.
func TestOperatorRepairsStuckWork(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes")
	}
	j := &jobs{t: t, dir: t.TempDir(), nodes: map[string]*jobNode{}, hangs: make(chan struct{}), noteVersion: 2}
	t.Cleanup(j.stopAll)
	j.start("a")
	j.start("b")
	assert.Equal(t, "no work is stuck\n", j.must(0, "entity", "stuck"))

	const oddID, oddEscaped = "a/b c\n\x00\xff", "a%2Fb%20c%0A%00%FF"
	stuck := map[string]string{oddEscaped: "alarm", "lost": "send"}
	j.must(0, "entity", "ask", "job", oddID, `{"start":"alarm"}`)
	j.must(0, "entity", "ask", "job", "lost", `{"start":"send nowhere"}`)
	for _, kind := range []string{"send", "alarm", "effect", "answer"} {
		for _, id := range []string{"skip-" + kind, "retry-" + kind} {
			j.must(0, "entity", "ask", "job", id, `{"start":"`+kind+`"}`)
			stuck[id] = kind
		}
	}
	j.must(0, "entity", "ask", "note", "n", `{"write":"precious"}`)
	numbers := j.awaitStuck(stuck)
	out := j.must(0, "entity", "stuck", "job")
	assert.Regexp(t, `(?m)^job +skip-send +\d+ +send +fragile +job/receiver .* panic: not fixed$`, out)
	assert.Contains(t, out, "drover entity inspect --escaped job "+oddEscaped+"\n")
	assert.Regexp(t, `last error +the mail server is down`, j.must(0, "entity", "inspect", "job", "skip-effect"))

	assert.Contains(t, j.must(1, "entity", "inspect", "echo", "e"), `type "echo" are not durable (`)
	assert.Contains(t, j.must(1, "entity", "inspect", "nope", "e"), `no node hosts a type "nope"`)
	assert.Contains(t, j.must(1, "entity", "skip", "job", "lost", "99"), "no work with the number 99")

	// An entity whose handler hangs is named, and the others are still listed.
	j.must(0, "entity", "tell", "job", "lost", `{"hang":null}`)
	j.hangs <- struct{}{}
	code, out := j.try("entity", "stuck")
	j.hangs <- struct{}{}
	assert.Equal(t, 1, code)
	assert.Contains(t, out, "the stuck work of job lost is not included")
	assert.Contains(t, out, "retry-alarm")

	// The work follows its shard.
	moved := map[sharding.ShardID]bool{sharding.ShardOf(oddID, jobShards): true}
	moved[sharding.ShardOf("skip-send", jobShards)] = true
	for shard := range moved {
		j.must(0, "shard", "move", "job", fmt.Sprint(shard), "b", "--wait")
	}
	assert.Equal(t, numbers, j.awaitStuck(stuck))

	// While the node that has it is down, the list says that it is incomplete.
	j.nodes["b"].stop()
	j.eventually(func(c *assert.CollectT) {
		code, out := j.try("entity", "stuck")
		require.Equal(c, 1, code)
		require.Contains(c, out, "node b is not included: shards of type job wait for its state")
	})

	// It survives a restart, which is also a rollback of the kind "note".
	j.stopAll()
	j.noteVersion = 1
	j.start("a")
	j.start("b")
	assert.Equal(t, numbers, j.awaitStuck(stuck))

	for id, log := range map[string][]string{
		"skip-send": {"started", "skipped"}, "skip-effect": {"started", "skipped"},
		"skip-alarm": {"started"}, "skip-answer": {"started"}, oddEscaped: {"started"},
	} {
		j.must(0, "entity", "skip", "job", id, numbers[id], "--escaped")
		j.awaitLog(id, log...)
		delete(stuck, id)
	}
	assert.Contains(t, j.must(1, "entity", "skip", "job", "lost", numbers["lost"]), "still skipping")
	assert.Contains(t, j.must(0, "entity", "skip", "job", "lost", numbers["lost"], "--force"), "done")
	j.awaitLog("lost", "started", "skipped")
	delete(stuck, "lost")
	j.awaitStuck(stuck)

	// The backoff alone would take minutes to reach these numbers of attempts.
	j.retryUntil(15, func() {
		j.try("entity", "retry", "job", "retry-alarm", numbers["retry-alarm"])
		j.try("entity", "retry", "job", "retry-send", numbers["retry-send"])
		j.try("entity", "retry", "job", "retry-effect")
		j.try("entity", "retry", "job", "retry-answer")
	})
	j.retryUntil(25, func() { j.try("entity", "retry", "--all") })
	j.fixed.Store(true)
	j.must(0, "entity", "retry", "--all", "job")
	j.awaitStuck(map[string]string{})
	j.awaitLog("retry-send", "started", "ok")
	j.awaitLog("retry-effect", "started", "ok")
	j.awaitLog("retry-alarm", "started", "alarm")
	j.awaitLog("retry-answer", "started", "picky")
	j.awaitLog("receiver", "from retry-send")

	// An entity that cannot be read can be inspected and deleted, and then works again.
	assert.Contains(t, j.must(1, "entity", "ask", "note", "n", `{"write":"x"}`), "cannot be read")
	assert.Regexp(t, `(?s)unreadable .*precious.*drover entity delete note n`,
		j.must(0, "entity", "inspect", "note", "n"))
	j.must(2, "entity", "delete", "note", "n")
	assert.Equal(t, "deleted note n\n", j.must(0, "entity", "delete", "note", "n", "--accept-data-loss"))
	assert.Contains(t, j.must(0, "entity", "delete", "note", "n", "--accept-data-loss"), "nothing to delete")
	j.must(0, "entity", "ask", "note", "n", `{"write":"fresh"}`)
	assert.NotContains(t, j.must(0, "entity", "inspect", "note", "n"), "precious")
}
