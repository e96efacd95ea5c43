//go:build unix

package wrapper

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/supervisor"
	"github.com/droverhq/drover/worker"
)

// These tests run real programs against a scripted node. Those in e2e use real nodes.

func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, "supervise") {
		os.Exit(m.Run())
	}
	if supervisor.Serve() != nil {
		os.Exit(1)
	}
}

const oddName, oddData = `-a  "b" $(c)/7`, `{"n":12345678901234567890.10,"s":"\t"}`

// node lists shard 3 of a named type, and takes it back from a worker that leaves.
type node struct {
	t   *testing.T
	dir string // $DIR of all programs

	mu    sync.Mutex
	reply workerapi.Reply
	call  workerapi.Call // the last
}

func start(t *testing.T, c Config, script string) *node {
	return startAbortable(t, context.Background(), slog.DiscardHandler, c, script)
}

func startAbortable(t *testing.T, abort context.Context, log slog.Handler, c Config, script string) *node {
	n := &node{t: t, dir: t.TempDir()}
	t.Setenv("DIR", n.dir)
	server := httptest.NewServer(n)
	self, err := os.Executable()
	require.NoError(t, err)
	c.Program, c.Supervisor = []string{"/bin/sh", "-c", script}, []string{self, "supervise"}
	c.Worker = worker.Config{
		Addresses: []string{server.URL}, Type: "camera", Name: "w1", Logger: slog.New(log),
	}
	left := make(chan error)
	go func() { left <- Run(t.Context(), abort, c) }()
	t.Cleanup(func() {
		err := <-left
		assert.Equal(t, abort.Err() != nil, err != nil, "only an abort is an error: %v", err)
		server.Close()
	})
	return n
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.call = workerapi.Call{}
	assert.NoError(n.t, json.NewDecoder(r.Body).Decode(&n.call))
	reply := n.reply
	if n.call.State != "" {
		reply.Run, reply.Stop = nil, slices.Concat(n.call.Running, n.call.Busy)
	}
	reply.State, reply.Shards, reply.LeaseMS, reply.Named = workerapi.Up, 100_000, 600_000, true
	assert.NoError(n.t, json.NewEncoder(w).Encode(reply))
}

// list makes the replies have the shard in run, or in prepare.
func (n *node) list(run bool, epoch uint64, data string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	grants := []workerapi.Grant{{3, epoch}}
	n.reply = workerapi.Reply{Names: []workerapi.Description{{Grant: grants[0], Name: oddName, Data: []byte(data)}}}
	if run {
		n.reply.Run = grants
	} else {
		n.reply.Prepare = grants
	}
}

func (n *node) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(n.dir, file))
	return string(text)
}

func (n *node) until(holds func(last workerapi.Call) bool) {
	n.t.Helper()
	require.Eventually(n.t, func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return holds(n.call)
	}, time.Minute, 10*time.Millisecond)
}

func (n *node) untilFile(file, want string) {
	n.t.Helper()
	n.until(func(workerapi.Call) bool { return n.read(file) == want })
}

// Programs print their environment in crash reports, and pass it to their children.
func TestProgramsDoNotInheritTheToken(t *testing.T) {
	t.Setenv("DROVER_TOKEN", "secret")
	t.Setenv("DROVER_TOKEN_FILE", "secret.token")
	t.Setenv("DROVER_TOKENS", "kept")
	const show = `echo "${DROVER_TOKEN-none} ${DROVER_TOKEN_FILE-none} $DROVER_TOKENS" >>"$DIR/log"`
	n := start(t, Config{Prepare: show}, show+"; exec sleep 600")
	n.list(true, 12, oddData)
	n.until(func(workerapi.Call) bool { return strings.Count(n.read("log"), "\n") == 2 })
	assert.Equal(t, "none none kept\nnone none kept\n", n.read("log"), "the preparation, and the program")
}

func TestAProgramStartsAfterItsPreparationAndItsGrant(t *testing.T) {
	const show = `printf '%s\n' "$DROVER_NAME|$DROVER_DATA|$DROVER_SHARDS|${DROVER_EPOCH-none}" >>"$DIR/log"`
	const line = oddName + "|" + oddData + "|100000|"
	n := start(t, Config{Prepare: show}, show+"; exec sleep 600")
	n.list(false, 12, oddData)
	n.until(func(c workerapi.Call) bool { return len(c.Prepared) == 1 })
	require.Equal(t, line+"none\n", n.read("log"))
	n.list(true, 13, oddData)
	n.untilFile("log", line+"none\n"+line+"13\n")
	n.until(func(c workerapi.Call) bool { return len(c.Running) == 1 })
}

func TestAPreparationEndsWithItsChildrenOrFails(t *testing.T) {
	n := start(t, Config{Prepare: `[ "$DROVER_DATA" = 1 ] || exit 3; sleep 600 & echo $! >"$DIR/pid"; wait`},
		`echo >"$DIR/started"`)
	n.list(false, 12, "1")
	n.until(func(workerapi.Call) bool { return strings.HasSuffix(n.read("pid"), "\n") })
	child, err := strconv.Atoi(strings.TrimSpace(n.read("pid")))
	require.NoError(t, err)
	n.list(true, 13, "2")
	n.until(func(c workerapi.Call) bool { return c.Error == "the prepare command has failed: exit status 3" })
	require.ErrorIs(t, syscall.Kill(child, 0), syscall.ESRCH)
	require.Empty(t, n.read("started"))
}

func TestAHookAndItsChecksGetNamesAndData(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 5 s for the load command")
	}
	n := start(t, Config{
		Hook: true, Health: `cat >"$DIR/h"; mv "$DIR/h" "$DIR/health"`, Load: `cut -f1 | sed 's/$/ cost 2/'`,
	}, `cat >"$DIR/set"`)
	n.list(true, 12, oddData)
	n.untilFile("set", oddName+"\t12\t"+oddData+"\n")
	n.list(true, 13, "null")
	n.untilFile("set", oddName+"\t13\tnull\n")
	n.untilFile("health", oddName+"\t13\tnull\n")
	n.until(func(c workerapi.Call) bool { return slices.Equal(c.Load["cost"], []float64{2}) })
}

func TestAShardIsUnmeasuredUntilTheLoadCommandPrintsIt(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 15 s for the load command")
	}
	n := start(t, Config{Hook: true, Load: `echo x >>"$DIR/runs"; echo other cost 1
		[ "$(wc -l <"$DIR/runs")" -ne 2 ] || cut -f1 | sed 's/$/ cost 2/'`}, `cat >/dev/null`)
	n.list(true, 12, "null")
	var first []float64
	n.until(func(c workerapi.Call) bool {
		first = c.Load["cost"]
		return first != nil
	})
	assert.Equal(t, []float64{2}, first)
	n.until(func(c workerapi.Call) bool {
		return slices.Equal(c.Load["cost"], []float64{0}) && len(c.Unmeasured["cost"]) == 0
	})
}

func TestAnAbortBlamesNoLease(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	t.Cleanup(func() { // after the worker has ended
		text, _ := os.ReadFile(log.Name())
		assert.NotContains(t, string(text), "until the lease is renewed")
		log.Close()
	})
	abort, cancel := context.WithCancel(context.Background())
	n := startAbortable(t, abort, slog.NewTextHandler(log, nil), Config{}, `echo $$ >"$DIR/pid"; exec sleep 600`)
	n.list(true, 1, "1")
	n.until(func(c workerapi.Call) bool { return len(c.Running) == 1 && strings.HasSuffix(n.read("pid"), "\n") })
	pid, err := strconv.Atoi(strings.TrimSpace(n.read("pid")))
	require.NoError(t, err)
	cancel()
	n.until(func(workerapi.Call) bool { return syscall.Kill(pid, 0) != nil })
}
