package conformance_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// burst is the number of concurrent calls of the operation "burst". It is enough for batches.
const burst = 20

// addFunc adds 1 to a counter. It returns the reply, "unknown", "unavailable" or "rejected".
type addFunc func(id string, timeout time.Duration) string

// connectFunc makes a client with one address, or with several that are separated by spaces.
type connectFunc func(address string) addFunc

// driver runs an operation of the README.
type driver func(op, id string, timeout time.Duration) string

// eachClient runs a test for the client of each language.
func eachClient(t *testing.T, test func(t *testing.T, connect connectFunc)) {
	eachDriver(t, func(t *testing.T, connect func(address string) driver) {
		test(t, func(address string) addFunc {
			run := connect(address)
			return func(id string, timeout time.Duration) string { return run("add", id, timeout) }
		})
	})
}

func eachDriver(t *testing.T, test func(t *testing.T, connect func(address string) driver)) {
	if testing.Short() || *target != "" {
		t.Skip("-short or -service is set")
	}
	t.Run("go", func(t *testing.T) {
		t.Parallel()
		test(t, func(address string) driver { return goClient(t, address) })
	})
	for language, command := range map[string][]string{
		"typescript": {"node", "../typescript/conformance/client.js"},
		"python":     {"python3", "-B", "../python/conformance/client.py"},
	} {
		t.Run(language, func(t *testing.T) {
			if os.Getenv("ALL_LANGUAGES") == "" {
				t.Skip("ALL_LANGUAGES is not set")
			}
			t.Parallel()
			test(t, func(address string) driver {
				return processClient(t, append(command, strings.Fields(address)...))
			})
		})
	}
}

// names has the addresses that the operation "resolve" has given to each name.
var names sync.Map

func init() {
	system := endpoint.Lookup
	endpoint.Lookup = func(ctx context.Context, name string) (ips []net.IPAddr, _ error) {
		addresses, scripted := names.Load(name)
		switch {
		case !scripted:
			return system(ctx, name)
		case addresses == "hang":
			<-ctx.Done()
			return nil, ctx.Err()
		case addresses == "":
			return nil, errors.New("no name service")
		}
		for address := range strings.FieldsSeq(addresses.(string)) {
			ips = append(ips, net.IPAddr{IP: net.ParseIP(address)})
		}
		return ips, nil
	}
}

func goClient(t *testing.T, address string) driver {
	var token atomic.Value
	token.Store("")
	readToken := func() (string, error) {
		if token.Load() == "fail" {
			return "", errors.New("no token")
		}
		return token.Load().(string), nil
	}
	c, err := client.New(client.Config{Addresses: strings.Fields(address), TokenFunc: readToken})
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	w, err := worker.New(worker.Config{
		Addresses: strings.Fields(address), TokenFunc: readToken, Type: "poller", Name: "w1",
		LeaveTimeout: time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	work := sync.OnceFunc(func() { go w.Run(t.Context()) })
	return func(op, id string, timeout time.Duration) string {
		switch name, addresses, _ := strings.Cut(id, " "); op {
		case "resolve":
			names.Store(name, addresses)
			return "null"
		case "token":
			token.Store(id)
			return "null"
		case "work":
			work()
			return "null"
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		switch result, err := runInGo(ctx, c, op, id); {
		case err == nil:
			text, err := json.Marshal(result)
			require.NoError(t, err)
			return string(text)
		case errors.Is(err, client.ErrLogReplaced):
			return "replaced"
		case errors.Is(err, sharding.ErrOverloaded):
			return "overloaded"
		case errors.Is(err, sharding.ErrUnavailable):
			return "unavailable"
		case errors.Is(err, sharding.ErrGone), errors.Is(err, context.DeadlineExceeded):
			return "unknown"
		}
		return "rejected"
	}
}

func runInGo(ctx context.Context, c *client.Client, op, id string) (any, error) {
	var reply json.RawMessage
	switch add := map[string]int{"add": 1}; op {
	case "add":
		err := c.Call(ctx, "counter", id, add, &reply)
		return reply, err
	case "burst", "mixed", "other":
		replies, errs := make([]json.RawMessage, burst), make([]error, burst)
		var calls sync.WaitGroup
		for i := range burst {
			calls.Go(func() {
				switch {
				case op == "other":
					errs[i] = c.Call(ctx, "other", "a", add, &replies[i])
				case op == "mixed" && i%2 == 1:
					errs[i] = c.Call(context.WithoutCancel(ctx), "counter", "other", add, &replies[i])
				default:
					errs[i] = c.Call(ctx, "counter", id, add, &replies[i])
				}
			})
		}
		calls.Wait()
		return replies, errors.Join(errs...)
	case "route":
		err := c.AskRouter(ctx, id, map[string]int{"page": 1}, &reply)
		return reply, err
	case "route-tell":
		return nil, c.TellRouter(ctx, id, map[string]int{"page": 1})
	case "shard-put":
		return nil, c.PutShards(ctx, "camera", client.NamedShard{Name: id, Data: []byte(`{"n":1}`), Require: "gpu"})
	case "shard-fields":
		return nil, c.PutShards(ctx, "camera", client.NamedShard{Name: "keep"},
			client.NamedShard{Name: "clear", ClearData: true, ClearRequire: true, ClearLoad: true},
			client.NamedShard{Name: "pause", Paused: true},
			client.NamedShard{Name: "load", Load: map[string]float64{"cpu": 0.25, "heap_mb": 0}})
	case "shard-copy":
		return nil, copyShardsInGo(ctx, c, id)
	case "shard-large":
		data := []byte(`"` + strings.Repeat("x", 32<<20) + `"`)
		return nil, c.PutShards(ctx, "camera", client.NamedShard{Name: id, Data: data})
	case "shard-delete":
		return nil, c.DeleteShards(ctx, "camera", id)
	case "shard-pause":
		return nil, c.PauseShards(ctx, "camera", id)
	case "shard-resume":
		return nil, c.ResumeShards(ctx, "camera", id)
	case "shard-list":
		var rows [][]any
		for s, err := range c.ListShards(ctx, "camera", id) {
			if err != nil {
				return nil, err
			}
			rows = append(rows, []any{s.Name, s.Data, s.State, s.Owner})
		}
		return rows, nil
	case "find":
		return findInGo(ctx, c, client.Query{Equal: []any{id, nil}, From: 0, Prefix: id})
	case "edits":
		var times []int64
		note := func(at time.Time) { times = append(times, at.UnixMilli()) }
		for _, err := range c.FollowWithEdits(ctx, "counter", id, "", note) {
			return times, err
		}
	case "page":
		return c.ReadLog(ctx, "counter", id, client.LogQuery{Before: client.LogEnd, Limit: 2})
	case "resume":
		return resumeInGo(ctx, c, id)
	case "wait":
		return c.CallAndWait(ctx, "counter", id, add, &reply,
			func(e client.Entry) bool { return string(e.Value) == string(reply) })
	}
	var seen []int
	for e, err := range c.Follow(ctx, "counter", id, client.LogEnd) {
		if trimmed, ok := errors.AsType[*client.TrimmedError](err); ok {
			seen = append(seen, -int(trimmed.First))
		} else if seen = append(seen, int(e.Position)); err != nil || string(e.Value) == `"end"` {
			return seen, err
		}
	}
	return seen, nil
}

func findInGo(ctx context.Context, c *client.Client, q client.Query) (found []any, _ error) {
	q.OnOutdated = func() { found = append(found, "outdated") }
	for m, err := range c.Find(ctx, "counter", "value", q) {
		if err != nil {
			return nil, err
		}
		found = append(found, m)
	}
	n, err := c.Count(ctx, "counter", "value", q)
	return append(found, n), err
}

func resumeInGo(ctx context.Context, c *client.Client, id string) (cursor string, _ error) {
	for range 2 {
		page, err := c.ReadLog(ctx, "counter", id, client.LogQuery{Cursor: cursor})
		if err != nil {
			return "", err
		}
		cursor = page.Cursor
	}
	for e, err := range c.FollowFrom(ctx, "counter", id, cursor) {
		return e.Cursor, err
	}
	return "", nil
}

func processClient(t *testing.T, command []string) driver {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	lines := bufio.NewScanner(out)
	return func(op, id string, timeout time.Duration) string {
		line := map[string]any{"op": op, "id": id, "timeout": timeout.Milliseconds()}
		require.NoError(t, json.NewEncoder(in).Encode(line))
		require.True(t, lines.Scan(), "the client has ended")
		return lines.Text()
	}
}
