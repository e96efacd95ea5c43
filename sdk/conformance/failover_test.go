package conformance_test

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// noticeWithin leaves a busy machine room beyond the 1.4 s in which a client notices a silent node. It is less than
// the timeout of any attempt.
const noticeWithin = 3 * time.Second

var bounds = flag.Bool("bounds", false, "check how soon clients notice a failed node; needs a quiet machine")

// noticed logs how long a failover took. Only -bounds checks that, because a busy machine can pause any process.
func noticed(t *testing.T, began time.Time, within time.Duration) {
	t.Helper()
	took := time.Since(began)
	t.Log("noticed after", took)
	if *bounds {
		assert.Less(t, took, within)
	}
}

// ownerless is the map of a durable type whose calls go to the configured addresses.
const ownerless = `{"cluster":"one","durable":true,"shards":1,"nodes":[],"owners":[-1],"epochs":[0]}`

// pausableNode answers commands, singly or in batches, with its number. While it is paused, it answers nothing.
type pausableNode struct {
	*httptest.Server
	shardMap         atomic.Pointer[string]
	override         atomic.Pointer[http.HandlerFunc] // for commands
	delay            atomic.Int64                     // of each command
	commands, probes atomic.Int32

	resumed atomic.Pointer[chan struct{}]
}

func newPausableNode(t *testing.T, number int) *pausableNode {
	n := &pausableNode{}
	n.shardMap.Store(new(ownerless))
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		lines := strings.Count(string(body), "\n")
		if r.Method == http.MethodPost {
			n.commands.Add(int32(max(lines, 1)))
		}
		if resumed := n.resumed.Load(); resumed != nil {
			select {
			case <-*resumed:
			case <-t.Context().Done():
			}
		}
		w.Header().Set("Content-Type", "application/json")
		switch override := n.override.Load(); {
		case r.URL.Path == "/healthz":
			n.probes.Add(1)
		case r.URL.Query().Has("follow"):
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, entryEvent(number, `"end"`))
			w.(http.Flusher).Flush()
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		case strings.HasSuffix(r.URL.Path, "/log"):
			fmt.Fprintf(w, `{"entries":[],"first":1,"last":%d}`, number)
		case r.Method == http.MethodGet:
			fmt.Fprint(w, *n.shardMap.Load())
		case override != nil:
			(*override)(w, r)
		default:
			<-time.After(time.Duration(n.delay.Load()))
			if lines == 0 {
				fmt.Fprint(w, number)
				return
			}
			w.Header().Set("Content-Type", "application/x-ndjson")
			for i := range lines {
				fmt.Fprintf(w, `{"index":%d,"status":200,"reply":%d}`+"\n", i, number)
			}
		}
	}))
	t.Cleanup(n.Close)
	return n
}

func (n *pausableNode) pause() (resume func()) {
	resumed := make(chan struct{})
	n.resumed.Store(&resumed)
	return func() { close(resumed) }
}

func (n *pausableNode) answer(handle http.HandlerFunc) { n.override.Store(&handle) }

// routedTo returns a client that has learnt from node 2, its only address, that node 1 owns the only shard.
func routedTo(t *testing.T, connect func(string) driver, durable bool) (run driver, owner, seed *pausableNode) {
	owner, seed = newPausableNode(t, 1), newPausableNode(t, 2)
	shardMap := strings.Replace(mapOf(owner.Listener), "true", strconv.FormatBool(durable), 1)
	owner.shardMap.Store(&shardMap)
	seed.shardMap.Store(&shardMap)
	run = connect(seed.URL)
	until(t, "the client uses the map", func(int) bool { return run("add", "a", patient) == "1" })
	owner.commands.Store(0)
	seed.commands.Store(0)
	return run, owner, seed
}

// burstOf is the result of a burst in which every call has the same reply.
func burstOf(reply string) string { return "[" + strings.Repeat(reply+",", burst-1) + reply + "]" }

func refuse(w http.ResponseWriter, kind string, status int, retryAfter string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Retry-After", retryAfter)
	w.WriteHeader(status)
	fmt.Fprint(w, problemOf(kind, status))
}

func TestFailoverFromASilentOwner(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, _ := routedTo(t, connect, true)
		resume, began := owner.pause(), time.Now()
		assert.Equal(t, burstOf("2"), run("burst", "a", patient))
		noticed(t, began, noticeWithin)

		for time.Since(began) < noticeWithin {
			require.Equal(t, "2", run("add", "a", patient))
			<-time.After(20 * time.Millisecond)
		}
		assert.EqualValues(t, burst, owner.commands.Load(), "no later call tries the silent node")
		resume()
		until(t, "the client returns to the owner", func(int) bool {
			<-time.After(20 * time.Millisecond)
			return run("add", "a", patient) == "1"
		})
	})
}

func TestFailoverFromAKilledOwner(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, _ := routedTo(t, connect, true)
		owner.Close()
		began := time.Now()
		assert.Equal(t, burstOf("2"), run("burst", "a", patient))
		noticed(t, began, time.Second)
	})
}

func TestFailoverFromASilentEntryNode(t *testing.T) {
	t.Parallel()
	for op, want := range map[string]string{
		"add": "2", "page": `{"entries":[],"first":1,"last":2}`, "follow": "[2]",
	} {
		t.Run(op, func(t *testing.T) {
			t.Parallel()
			eachDriver(t, func(t *testing.T, connect func(string) driver) {
				silent, other := newPausableNode(t, 1), newPausableNode(t, 2)
				run := connect(silent.URL + " " + other.URL)
				for range 3 { // fetches the map
					run("add", "a", patient)
				}
				silent.pause()
				began := time.Now()
				for i := range 10 {
					assert.JSONEq(t, want, run(op, strconv.Itoa(i), patient))
				}
				noticed(t, began, noticeWithin)
			})
		})
	}
}

func TestFailoverNeverRepeatsACallWithoutAKey(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, seed := routedTo(t, connect, false)
		time.AfterFunc(noticeWithin, owner.pause())
		assert.Equal(t, burstOf("1"), run("burst", "a", patient))
		assert.EqualValues(t, burst, owner.commands.Load())
		assert.Zero(t, seed.commands.Load())
	})
}

func TestFailoverIgnoresAPauseOfASecond(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, _ := routedTo(t, connect, true)
		time.AfterFunc(time.Second, owner.pause())
		assert.Equal(t, burstOf("1"), run("burst", "a", patient))
		assert.EqualValues(t, burst, owner.commands.Load())
	})
}

func TestFailoverIgnoresASlowHandler(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, _ := routedTo(t, connect, true)
		owner.delay.Store(int64(noticeWithin))
		began := time.Now()
		assert.Equal(t, burstOf("1"), run("burst", "a", patient))
		assert.EqualValues(t, burst, owner.commands.Load())
		assert.LessOrEqual(t, float64(owner.probes.Load()), 10*time.Since(began).Seconds(), "the calls share probes")
	})
}

func TestFailoverKeepsPausesShortForTwoSeconds(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, seed := routedTo(t, connect, true)
		var early, late atomic.Int32
		began := time.Now()
		for _, n := range []*pausableNode{owner, seed} {
			n.answer(func(w http.ResponseWriter, _ *http.Request) {
				if age := time.Since(began); age < 2*time.Second {
					early.Add(1)
				} else if age > 3*time.Second {
					late.Add(1)
				}
				refuse(w, "unknown-outcome", http.StatusGatewayTimeout, "")
			})
		}
		assert.Equal(t, "unknown", run("add", "a", 4*time.Second))
		assert.Greater(t, early.Load(), int32(15), "unlimited backoff allows at most 10")
		assert.Less(t, early.Load(), int32(90))
		assert.Less(t, late.Load(), int32(6))
	})
}

func TestFailoverForwardsAfterADirect503(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run, owner, seed := routedTo(t, connect, true)
		for _, n := range []*pausableNode{owner, seed} {
			n.answer(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Drover-Route") == "direct" {
					refuse(w, "unavailable", http.StatusServiceUnavailable, "3600")
					return
				}
				fmt.Fprint(w, 3)
			})
		}
		assert.Equal(t, "3", run("add", "a", patient))
	})
}

func TestFailoverRespectsEachNodesRetryAfter(t *testing.T) {
	t.Parallel()
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var mu sync.Mutex
		latest := map[string]time.Time{}
		overloaded := func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if r.Header.Get("Drover-Route") == "" {
				assert.Greater(t, time.Since(latest[r.Host]), 990*time.Millisecond)
				latest[r.Host] = time.Now()
			}
			refuse(w, "unavailable", http.StatusServiceUnavailable, "1")
		}
		a, b := newPausableNode(t, 1), newPausableNode(t, 2)
		run := connect(a.URL + " " + b.URL)
		a.answer(overloaded)
		b.answer(overloaded)
		assert.Equal(t, "unavailable", run("add", "a", 2500*time.Millisecond))

		a.answer(func(w http.ResponseWriter, _ *http.Request) {
			refuse(w, "unavailable", http.StatusServiceUnavailable, "3600")
		})
		b.answer(replyWith("2"))
		for i := range 4 {
			assert.Equal(t, "2", run("add", strconv.Itoa(i), patient), "it does not bind another node")
		}
	})
}
