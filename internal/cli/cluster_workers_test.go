package cli

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

func TestWorkersScript(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node")
	}
	testscript.Run(t, testscript.Params{
		Files:               []string{"testdata/workers.txtar", "testdata/names.txtar"},
		RequireExplicitExec: true,
		Cmds:                map[string]func(*testscript.TestScript, bool, []string){"workers": startWorkers},
		Setup: func(env *testscript.Env) error {
			free, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			env.Setenv("XDG_CACHE_HOME", os.Getenv("XDG_CACHE_HOME"))
			env.Setenv("LISTEN", free.Addr().String())
			return free.Close()
		},
	})
}

// startWorkers runs the named workers of poller, and returns once each has a shard.
func startWorkers(ts *testscript.TestScript, _ bool, names []string) {
	started := make([]chan struct{}, len(names))
	for k, name := range names {
		started[k] = make(chan struct{}, 1)
		w, err := worker.New(worker.Config{
			Addresses: []string{ts.Getenv("LISTEN")}, Type: "poller", Name: name, Zone: "zone-" + name, LeaveTimeout: 1,
			Logger: slog.New(slog.DiscardHandler),
			Handle: func(ctx context.Context, s *worker.Shard) error {
				s.SetLoad("cost", 10)
				select {
				case started[k] <- struct{}{}:
				default:
				}
				<-ctx.Done()
				return nil
			},
		})
		ts.Check(err)
		ctx, cancel := context.WithCancel(context.Background())
		ts.Defer(cancel)
		go func() { _ = w.Run(ctx); close(started[k]) }() // the node ends first
	}
	for _, c := range started {
		<-c
	}
}

func TestManyWorkersStayShortAndText(t *testing.T) {
	shards := spec.ShardsView{Type: "poller", Workers: true}
	for k := range 4096 {
		shards.Regions = append(shards.Regions, spec.RegionView{Node: sharding.NodeID(fmt.Sprint("w", k)), Shards: k})
	}
	var out strings.Builder
	require.NoError(t, drawWorkers(&out, shards, nil))
	assert.Equal(t, mostWorkerLines+3, strings.Count(out.String(), "\n"))
	assert.Regexp(t, `(?s)\nw4095 .*\nw0 `, out.String())

	const hostile = "\x1b[2J\n"
	out.Reset()
	require.NoError(t, printWorkers(&out, spec.WorkersView{Types: []spec.WorkerTypeView{{Workers: []spec.WorkerView{{
		Name: hostile, Zone: hostile, Tags: map[string]string{hostile: hostile}, Unhealthy: hostile,
	}}}}}))
	assert.NotContains(t, out.String(), "\x1b")
	assert.Equal(t, 4, strings.Count(out.String(), "\n"))
}

func TestWhichWorkersHaveProblems(t *testing.T) {
	for _, w := range []spec.WorkerView{
		{Shards: 3}, {Forbidden: true}, {State: spec.WorkerDraining},
		{State: spec.WorkerDraining, Shards: 2, Stopping: 2},
	} {
		assert.True(t, isUntroubled(w), "%+v", w)
	}
	for _, w := range []spec.WorkerView{
		{State: spec.WorkerDraining, Shards: 1}, {Forbidden: true, Shards: 1}, {Overdue: true}, {Unhealthy: "no disk"},
	} {
		assert.False(t, isUntroubled(w), "%+v", w)
	}
}

func TestLostWorkersGetOneLine(t *testing.T) {
	since := time.Date(2027, 1, 8, 20, 0, 0, 0, time.Local)
	losses := &spec.WorkerLossesView{
		Count: 3, Since: since.UTC().Format(time.RFC3339), Missing: 1,
		Latest: []spec.LostWorkerView{{Name: "w2"}, {Name: "w1\n"}, {Name: "w2"}},
	}
	var out strings.Builder
	require.NoError(t, printWorkers(&out, spec.WorkersView{Types: []spec.WorkerTypeView{{Losses: losses}}}))
	assert.Regexp(t, `^.*\n3 workers lost since 2027-01-08 20:00:00, 1 not replaced; the latest: w2,w1[^,\n]*\n$`,
		out.String())
}

func TestExplanationOfAStartingShardSaysThatNobodyServesIt(t *testing.T) {
	var out strings.Builder
	v := spec.ExplainView{Type: "poller", Node: "w1", State: "homed", Status: spec.NameStarting, Delay: "it is slow"}
	require.NoError(t, printExplanation(&out, v, true))
	assert.Regexp(t, `on worker w1, starting \(nobody serves it yet\), epoch 0\n +delay +it is slow\n`, out.String())
}

func TestExplanationOfAWorkersShardUsesItsTerms(t *testing.T) {
	for cause := range causeTexts {
		var b strings.Builder
		v := spec.ExplainView{Type: "poller", Node: "w1", State: "homed", Cause: cause, Source: "fencing", Pass: 7}
		require.NoError(t, printExplanation(&b, v, true))
		assert.Contains(t, b.String(), "on worker w1, allocated")
		assert.NotRegexp(t, `node|homed|pass|fencing`, b.String())
	}
}
