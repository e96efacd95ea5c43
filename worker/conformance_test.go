package worker_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// conformanceCase is described in sdk/conformance/workers/README.md.
type conformanceCase struct {
	Name    string `json:"name"`
	Options struct {
		Keep           bool `json:"keep"`
		Prepare        bool `json:"prepare"`
		LingerMS       int  `json:"linger_ms"`
		LeaveTimeoutMS int  `json:"leave_timeout_ms"`
	} `json:"options"`
	Steps []step `json:"steps"`
}

type step struct {
	Answer     []answer `json:"answer"`
	Node       string   `json:"node"`
	WaitStatus int      `json:"wait_status"`

	Call     pattern `json:"call"`
	Exit     string  `json:"exit"`
	WithinMS int     `json:"within_ms"`

	SleepMS  int     `json:"sleep_ms"`
	Never    pattern `json:"never"`
	MinCalls int     `json:"min_calls"`
	MaxCalls int     `json:"max_calls"`
	MaxWaits int64   `json:"max_waits"`

	Held    []workerapi.Grant `json:"held"`
	Working []workerapi.Grant `json:"working"`
	Shards  [][]any           `json:"shards"`
	Starts  int               `json:"starts"`
	Take    string            `json:"take"`

	Do    string           `json:"do"`
	Shard sharding.ShardID `json:"shard"`
	Value float64          `json:"value"`
	Key   string           `json:"key"`
	Fails bool             `json:"fails"`
}

// pattern has some fields of a call.
type pattern map[string]any

func (p pattern) matches(call workerapi.Call) bool {
	fields := map[string]any{"unhealthy": "", "state": "", "digest": "", "unmeasured": map[string]any{}}
	for _, list := range []string{"running", "busy", "failed", "preparing", "prepared"} {
		fields[list] = []any{}
	}
	text, _ := json.Marshal(call)
	json.Unmarshal(text, &fields)
	for key, want := range p {
		if !reflect.DeepEqual(want, fields[key]) {
			return false
		}
	}
	return true
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func TestConformance(t *testing.T) {
	file, err := os.Open("../sdk/conformance/workers/cases.json")
	require.NoError(t, err)
	defer file.Close()
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	var cases []conformanceCase
	require.NoError(t, decoder.Decode(&cases))
	require.NotEmpty(t, cases)
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) { synctest.Test(t, c.run) })
	}
}

// runner plays the user's program in a case.
type runner struct {
	t       *testing.T
	cluster *cluster
	process *process
	cursor  int // the calls before it have been matched or passed
	release func()
	sick    atomic.Bool

	mu       sync.Mutex
	handlers []*handler
}

type handler struct {
	shard   *worker.Shard
	ctx     context.Context
	result  chan error
	blocked sync.WaitGroup
	unblock func()
	take    atomic.Value // "waiting", "granted" or "refused"
}

func (c conformanceCase) run(t *testing.T) {
	r := &runner{t: t, cluster: newCluster(t)}
	r.cluster.onCall = func(call workerapi.Call) {
		assert.True(t, call.Names)
		assert.Equal(t, c.Options.Prepare, call.Prepares)
		if c.Options.LingerMS == 0 && call.Digest == "" {
			r.checkAcknowledgements(call)
		}
	}
	for k, s := range c.Steps {
		if r.process == nil && s.Answer == nil && s.WaitStatus == 0 {
			r.process = r.cluster.start(worker.Config{
				Handle: r.handle, Health: r.health, Keep: c.Options.Keep, Prepare: c.Options.Prepare,
				Linger: milliseconds(c.Options.LingerMS), LeaveTimeout: milliseconds(c.Options.LeaveTimeoutMS),
			})
			t.Cleanup(r.unblockAll)
		}
		t.Logf("step %d", k+1)
		r.play(s)
		synctest.Wait()
	}
}

func (r *runner) handle(ctx context.Context, s *worker.Shard) error {
	h := &handler{shard: s, ctx: ctx, result: make(chan error, 1), unblock: func() {}}
	r.mu.Lock()
	r.handlers = append(r.handlers, h)
	r.mu.Unlock()
	select {
	case err := <-h.result:
		return err
	case <-ctx.Done():
		h.blocked.Wait()
		return ctx.Err()
	}
}

func (r *runner) health(context.Context) error {
	if r.sick.Load() {
		return errors.New("sick")
	}
	return nil
}

// grants returns those of the handlers so far that meet a condition.
func (r *runner) grants(meets func(*handler) bool) []workerapi.Grant {
	r.mu.Lock()
	defer r.mu.Unlock()
	var grants []workerapi.Grant
	for _, h := range r.handlers {
		if meets(h) {
			grants = append(grants, workerapi.Grant{uint64(h.shard.ID()), uint64(h.shard.Epoch())})
		}
	}
	return grants
}

func isHeld(h *handler) bool    { return h.shard.Held() }
func isWorking(h *handler) bool { return h.ctx.Err() == nil }

func (r *runner) checkAcknowledgements(call workerapi.Call) {
	assert.Subset(r.t, slices.Concat(call.Running, call.Busy), r.grants(isHeld), "a held shard is acknowledged")
}

func (r *runner) latest(id sharding.ShardID) *handler {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range slices.Backward(r.handlers) {
		if h.shard.ID() == id {
			return h
		}
	}
	r.t.Fatalf("shard %d has never started", id)
	return nil
}

func (r *runner) unblockAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.handlers {
		h.unblock()
	}
}

func (r *runner) play(s step) {
	c, within := r.cluster, milliseconds(cmp.Or(s.WithinMS, 500))
	switch {
	case s.Answer != nil && s.Node != "":
		offset := map[string]int{"current": 0, "next": 1}[s.Node]
		c.update(func() { c.overrides[hosts[(slices.Index(hosts, c.host)+offset)%len(hosts)]] = s.Answer[0] })
	case s.Answer != nil:
		c.answer(s.Answer...)
	case s.WaitStatus != 0:
		c.update(func() { c.waitStatus = s.WaitStatus })
	case s.Call != nil:
		r.awaitCall(s.Call, within)
	case s.Exit != "":
		r.awaitExit(s.Exit, within)
	case s.SleepMS != 0:
		r.sleep(s)
	case s.Held != nil:
		require.ElementsMatch(r.t, s.Held, r.grants(isHeld), "held")
		if s.Working != nil {
			require.ElementsMatch(r.t, s.Working, r.grants(isWorking), "working")
		}
	case s.Shards != nil:
		r.checkShards(s)
	case s.Take != "":
		require.Equal(r.t, s.Take, r.latest(s.Shard).take.Load())
	default:
		r.do(s)
	}
}

func (r *runner) checkShards(s step) {
	var shards [][]any
	for _, g := range r.grants(isWorking) {
		shard := r.latest(sharding.ShardID(g.Shard())).shard
		var data any
		require.NoError(r.t, json.Unmarshal(shard.Data(), &data))
		shards = append(shards, []any{float64(shard.ID()), shard.Name(), data})
	}
	require.ElementsMatch(r.t, s.Shards, shards)
	require.Len(r.t, r.grants(func(*handler) bool { return true }), s.Starts)
}

func (r *runner) awaitCall(want pattern, within time.Duration) {
	timeout := time.After(within)
	for {
		calls, changed := r.cluster.callsFrom(r.cursor)
		if k := slices.IndexFunc(calls, want.matches); k >= 0 {
			r.cursor += k + 1
			return
		}
		select {
		case <-changed:
		case <-timeout:
			r.t.Fatalf("no call matches %v: %+v", want, calls)
		}
	}
}

func (r *runner) awaitExit(want string, within time.Duration) {
	select {
	case <-r.process.exited:
	case <-time.After(within):
		r.t.Fatal("the worker has not exited")
	}
	got := "error"
	if r.process.err == nil {
		got = "left"
	} else if errors.Is(r.process.err, worker.ErrReplaced) {
		got = "replaced"
	}
	require.Equal(r.t, want, got, "%v", r.process.err)
}

func (r *runner) sleep(s step) {
	waits := r.cluster.waits.Load()
	before, _ := r.cluster.callsFrom(0)
	bubble.Sleep(milliseconds(s.SleepMS))
	calls, _ := r.cluster.callsFrom(len(before))
	r.cursor = len(before) + len(calls)
	require.LessOrEqual(r.t, r.cluster.waits.Load()-waits, cmp.Or(s.MaxWaits, math.MaxInt64))
	require.GreaterOrEqual(r.t, len(calls), s.MinCalls)
	require.LessOrEqual(r.t, len(calls), cmp.Or(s.MaxCalls, len(calls)))
	require.False(r.t, s.Never != nil && slices.ContainsFunc(calls, s.Never.matches), "%+v", calls)
	select {
	case <-r.process.exited:
		r.t.Fatalf("the worker has exited: %v", r.process.err)
	default:
	}
}

func (r *runner) do(s step) {
	switch s.Do {
	case "block":
		h := r.latest(s.Shard)
		h.blocked.Add(1)
		h.unblock = sync.OnceFunc(h.blocked.Done)
	case "unblock":
		r.latest(s.Shard).unblock()
	case "fail":
		r.latest(s.Shard).result <- errors.New("broken")
	case "return":
		r.latest(s.Shard).result <- nil
	case "load":
		r.latest(s.Shard).shard.SetLoad("cost", s.Value)
	case "take":
		h := r.latest(s.Shard)
		h.take.Store("waiting")
		go func() {
			err := h.shard.Take(h.ctx)
			h.take.Store(map[error]string{nil: "granted", worker.ErrNotHeld: "refused"}[err])
		}()
	case "ready", "wait":
		r.latest(s.Shard).shard.Ready()
	case "sicken", "recover":
		r.sick.Store(s.Do == "sicken")
	case "acquire":
		shard, release, err := r.process.Acquire(s.Key)
		require.Equal(r.t, s.Fails, errors.Is(err, worker.ErrNotHeld))
		if err == nil {
			r.release = release
			require.True(r.t, shard.Contains(s.Key))
		}
	case "look up":
		id, known := r.process.ShardOf(s.Key)
		require.Equal(r.t, !s.Fails, known)
		require.True(r.t, s.Fails || id == s.Shard)
		require.Equal(r.t, !s.Fails, r.latest(s.Shard).shard.Contains(s.Key))
	case "release":
		r.release()
	case "leave":
		r.process.leave()
	default:
		r.t.Fatalf("unknown step %+v", s)
	}
}
