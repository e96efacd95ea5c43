package worker_test

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

var hosts = []string{"n1.invalid:80", "n2.invalid:80", "n3.invalid:80"}

// answer is how a node answers a call. sdk/conformance/workers/README.md describes the fields.
type answer struct {
	Reply   map[string]any `json:"reply"`
	Status  int            `json:"status"`
	Body    string         `json:"body"`
	Hang    bool           `json:"hang"`
	DelayMS int            `json:"delay_ms"`
	Cluster string         `json:"cluster"`
}

func (a answer) revision() uint64 {
	revision, _ := a.Reply["revision"].(float64)
	return uint64(revision)
}

// cluster is three scripted nodes, as an HTTP transport in virtual time. It checks what holds for every request.
type cluster struct {
	t      *testing.T
	onCall func(workerapi.Call) // may be nil

	mu         sync.Mutex
	answers    []answer // for the next calls; the last one is repeated
	overrides  map[string]answer
	waitStatus int
	waits      atomic.Int64
	changed    chan struct{} // closed when the answers change or a call arrives
	calls      []workerapi.Call
	host       string // of the last call
	spent      time.Time
}

func newCluster(t *testing.T) *cluster {
	return &cluster{t: t, answers: []answer{{Hang: true}}, overrides: map[string]answer{}, changed: make(chan struct{})}
}

func (c *cluster) update(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *cluster) answer(answers ...answer) {
	c.update(func() { c.answers, c.overrides = answers, map[string]answer{} })
}

// grant answers all calls with a lease.
func (c *cluster) grant(revision float64, run, stop []workerapi.Grant) {
	c.answer(answer{Reply: map[string]any{"revision": revision, "run": run, "stop": stop}})
}

func (c *cluster) callsFrom(k int) ([]workerapi.Call, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.calls[k:]), c.changed
}

func (c *cluster) lastCall() workerapi.Call {
	calls, _ := c.callsFrom(0)
	require.NotEmpty(c.t, calls)
	return calls[len(calls)-1]
}

// next returns the answer that a node would give now. It requires c.mu.
func (c *cluster) next(host string) (a answer, isOverride bool) {
	if a, isOverride = c.overrides[host]; isOverride {
		return a, true
	}
	return c.answers[0], false
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	assert.Equal(c.t, "Bearer secret", r.Header.Get("Authorization"))
	if r.Method == http.MethodGet {
		return c.wait(r)
	}
	assert.Equal(c.t, "/workers/poller", r.URL.Path)
	assert.LessOrEqual(c.t, r.ContentLength, int64(workerapi.MaxCall))
	var call workerapi.Call
	assert.NoError(c.t, json.NewDecoder(r.Body).Decode(&call))
	assert.NoError(c.t, call.Validate())
	if c.onCall != nil {
		c.onCall(call)
	}
	var a answer
	c.update(func() {
		c.record(call, r)
		var isOverride bool
		a, isOverride = c.next(r.URL.Host)
		if !isOverride && len(c.answers) > 1 {
			c.answers = c.answers[1:]
		}
	})
	if a.Hang {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	bubble.Sleep(time.Duration(a.DelayMS) * time.Millisecond) // it arrives even if the call was abandoned
	if a.Reply != nil {
		reply := map[string]any{"state": "up", "shards": 16, "lease_ms": 10_000}
		maps.Copy(reply, a.Reply)
		text, _ := json.Marshal(reply)
		a.Body = string(text)
	}
	return respond(cmp.Or(a.Status, http.StatusOK), cmp.Or(a.Cluster, "ours"), a.Body), nil
}

// record requires c.mu.
func (c *cluster) record(call workerapi.Call, r *http.Request) {
	if len(c.calls) > 0 {
		assert.Equal(c.t, c.calls[0].ID, call.ID)
		if c.calls[len(c.calls)-1].State == workerapi.Gone {
			assert.Equal(c.t, workerapi.Gone, call.State, "gone is final")
		}
	}
	if call.Seen > 0 {
		assert.Equal(c.t, "ours", r.Header.Get("Drover-Cluster"))
	}
	if c.spent.Before(time.Now()) {
		c.spent = time.Now()
	}
	c.spent = c.spent.Add(100 * time.Millisecond)
	assert.LessOrEqual(c.t, time.Until(c.spent), 2*time.Second, "over 10 calls a second, after a burst of 20")
	c.calls, c.host = append(c.calls, call), r.URL.Host
}

func (c *cluster) wait(r *http.Request) (*http.Response, error) {
	assert.NotContains(c.t, r.URL.String(), c.lastCall().ID, "proxies log URLs")
	assert.Equal(c.t, "/workers/poller", r.URL.Path)
	assert.Equal(c.t, c.lastCall().ID, r.Header.Get("Drover-Worker"))
	after, err := strconv.ParseUint(r.URL.Query().Get("after"), 10, 64)
	assert.NoError(c.t, err)
	timeout, err := time.ParseDuration(r.URL.Query().Get("timeout"))
	assert.NoError(c.t, err)
	c.waits.Add(1)
	expired := time.After(timeout)
	for {
		c.mu.Lock()
		a, _ := c.next(r.URL.Host)
		status, changed := c.waitStatus, c.changed
		c.mu.Unlock()
		if status != 0 || a.revision() > after {
			return respond(cmp.Or(status, http.StatusNoContent), "", ""), nil
		}
		if a.Hang {
			expired = nil
		}
		select {
		case <-changed:
		case <-expired:
			return respond(http.StatusNoContent, "", ""), nil
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
}

func respond(status int, cluster, body string) *http.Response {
	return &http.Response{
		StatusCode: status, Header: http.Header{"Drover-Cluster": {cluster}},
		Body: io.NopCloser(strings.NewReader(body)),
	}
}

// process is a running worker.
type process struct {
	*worker.Worker
	leave     context.CancelFunc
	exited    chan struct{}
	err       error        // once it has exited
	suspended atomic.Int64 // by how much the clock of leases is ahead of timers
}

// start runs a worker until the test ends.
func (c *cluster) start(config worker.Config) *process {
	config.Addresses, config.Token, config.HTTPClient = hosts, "secret", &http.Client{Transport: c}
	config.Type, config.Name = "poller", "w1"
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	w, err := worker.New(config)
	require.NoError(c.t, err)
	ctx, leave := context.WithCancel(context.Background())
	p := &process{Worker: w, leave: leave, exited: make(chan struct{})}
	w.SetClock(func() sharding.Instant { return sharding.Instant(time.Now().UnixNano() + p.suspended.Load()) })
	go func() {
		p.err = w.Run(ctx)
		close(p.exited)
	}()
	c.t.Cleanup(func() {
		leave()
		<-p.exited
		bubble.Sleep(time.Minute) // for delayed answers
	})
	return p
}
