package conformance_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const overloadProblem = `{"type":"urn:drover:problem:unavailable","status":503,"detail":"no","overloaded":true}`

// attempt is a request, or a line of a batch.
type attempt struct {
	at      time.Time
	id      string
	timeout time.Duration
	direct  bool
}

// refusingNode owns the only shard. It answers each attempt with its problem, or with 1 if it has none.
type refusingNode struct {
	mu       sync.Mutex
	problem  string
	duration time.Duration // of the problem, from the first of attempts; 0: unlimited
	attempts []attempt
	maps     atomic.Int32
}

// withRefusingNode returns a client that has the map of such a node, which then begins to refuse.
func withRefusingNode(t *testing.T, connect func(string) driver, problem string) (driver, *refusingNode) {
	n := &refusingNode{}
	s := httptest.NewServer(n)
	t.Cleanup(s.Close)
	run := connect(s.URL)
	until(t, "the client uses the map", func(int) bool { return run("add", "a", patient) == "1" && n.take()[0].direct })
	n.refuse(problem)
	n.maps.Store(0)
	return run, n
}

func (n *refusingNode) refuse(problem string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.problem = problem
}

// recoverAfter ends the problem d after the first attempt. A timer would race the attempts on a busy machine.
func (n *refusingNode) recoverAfter(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.duration = d
}

// take returns the attempts since it was last called.
func (n *refusingNode) take() []attempt {
	n.mu.Lock()
	defer n.mu.Unlock()
	taken := n.attempts
	n.attempts = nil
	return taken
}

func (n *refusingNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if !strings.HasPrefix(r.URL.Path, "/entities/") {
		n.maps.Add(1)
		fmt.Fprintf(w, `{"cluster":"one","durable":true,"shards":1,"nodes":[{"http":%q}],"owners":[0],"epochs":[1]}`,
			r.Host)
		return
	}
	body, _ := io.ReadAll(r.Body)
	timeout, _ := time.ParseDuration(r.URL.Query().Get("timeout"))
	_, id, single := strings.Cut(strings.TrimPrefix(r.URL.Path, "/entities/"), "/")
	ids := []string{id}
	if !single {
		ids = nil
		for line := range strings.Lines(string(body)) {
			ids = append(ids, strings.Split(line, `"`)[3])
		}
	}
	n.mu.Lock()
	if n.duration > 0 && len(n.attempts) > 0 && time.Since(n.attempts[0].at) >= n.duration {
		n.problem = ""
	}
	problem := n.problem
	for _, id := range ids {
		n.attempts = append(n.attempts, attempt{time.Now(), id, timeout, r.Header.Get("Drover-Route") == "direct"})
	}
	n.mu.Unlock()
	switch {
	case !single:
		w.Header().Set("Content-Type", "application/x-ndjson")
		result := `"status":200,"reply":1`
		if problem != "" {
			result = `"status":503,"problem":` + problem
		}
		for i := range ids {
			fmt.Fprintf(w, `{"index":%d,%s}`+"\n", i, result)
		}
	case problem != "":
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, problem)
	case r.URL.Query().Has("follow"):
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, entryEvent(1, `"end"`))
	default:
		fmt.Fprint(w, 1)
	}
}

func TestOverloadDoublesTheTimeoutAtTheSameOwner(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, overloadProblem)
		n.recoverAfter(900 * time.Millisecond)
		require.Equal(t, "1", run("add", "a", time.Minute))
		attempts := n.take()
		require.Len(t, attempts, 2)
		assert.GreaterOrEqual(t, attempts[1].at.Sub(attempts[0].at), 990*time.Millisecond)
		assert.InEpsilon(t, 2*attempts[0].timeout, attempts[1].timeout, 0.1)
		assert.True(t, attempts[1].direct)
		assert.Zero(t, n.maps.Load())
	})
}

func TestOverloadRetriesShareABudget(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		const timeout = 4 * time.Second
		run, n := withRefusingNode(t, connect, overloadProblem)
		began := time.Now()
		assert.Equal(t, "overloaded", run("burst", "a", timeout))
		assert.Greater(t, time.Since(began), timeout*9/10, "the calls wait for budget")
		attempts := n.take()
		assert.InDelta(t, burst+12, len(attempts), 2, "the reserve, and one retry a second")
		for _, a := range attempts {
			assert.True(t, a.direct)
			assert.LessOrEqual(t, a.timeout, timeout)
		}
		assert.Zero(t, n.maps.Load())
	})
}

func TestOverloadOfOneTypeLeavesTheBudgetOfAnother(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, overloadProblem)
		require.Equal(t, "overloaded", run("burst", "a", 3*time.Second))
		n.take()
		assert.Equal(t, "overloaded", run("other", "a", 3*time.Second))
		assert.Greater(t, len(n.take()), burst+8, "the reserve is full")
	})
}

func TestOverloadEndsForAllWaitingCalls(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, overloadProblem)
		time.AfterFunc(2*time.Second, func() { n.refuse("") })
		assert.Equal(t, burstOf("1"), run("burst", "a", 8*time.Second))
	})
}

func TestOverloadOfAPage(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, overloadProblem)
		assert.Equal(t, "overloaded", run("page", "a", time.Second))
		assert.Len(t, n.take(), 1)
	})
}

func TestOverloadSlowsAFollowersReconnects(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, overloadProblem)
		n.recoverAfter(2900 * time.Millisecond)
		assert.Equal(t, "[1]", run("follow", "a", patient))
		attempts := n.take()
		require.Len(t, attempts, 3)
		assert.Greater(t, attempts[2].at.Sub(attempts[1].at), 1990*time.Millisecond)
	})
}

func TestOverloadRulesLimitRetriesWhileAServiceIsDown(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, problemOf("unavailable", http.StatusServiceUnavailable))
		assert.Equal(t, "unavailable", run("burst", "a", 8*time.Second))
		assert.LessOrEqual(t, len(n.take()), 5*burst)
	})
}

func TestOverloadRulesKeepTimeoutsApartInBatches(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, n := withRefusingNode(t, connect, "")
		require.Equal(t, burstOf("1"), run("mixed", "a", 2*time.Second))
		assert.False(t, slices.ContainsFunc(n.take(), func(a attempt) bool {
			return (a.id == "a") != (a.timeout <= 2*time.Second)
		}))
	})
}
