package route

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestKeysAndHeaders(t *testing.T) {
	inWorld(t, func(w *world) {
		var seen *http.Request
		w.serve("a:1", func(_ http.ResponseWriter, r *http.Request) { seen = r })
		w.own(onA)
		a := <-w.start("router/k/a%20b/x%2Fy?q=1;2", nil, "Drover-Key", "forged", "Drover_Key", "forged",
			"X-Forwarded-For", "192.0.2.9", "X-Forwarded-Proto", "https", "Connection", "Upgrade", "Upgrade", "h2c")
		require.Equal(w, 200, a.status)
		assert.Equal(w, "router/k/a%20b/x%2Fy?q=1;2", seen.Host+seen.RequestURI)
		seen.Header.Del("User-Agent")
		seen.Header.Del("Accept-Encoding")
		assert.Equal(w, http.Header{
			"Drover-Key": {"a%20b"}, "Drover-Epoch": {"4"}, "X-Forwarded-For": {"192.0.2.9, 192.0.2.1"},
			"X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {"router"},
		}, seen.Header)

		assert.Equal(w, 200, (<-w.start("router/metrics", nil, "Drover-Key", "forged")).status)
		assert.Equal(w, "/metrics", seen.URL.Path, "any server takes a request without a key")
		assert.NotContains(w, seen.Header, "Drover-Key")
		assert.Equal(w, 400, w.get("a/../b").status)

		w.own(withoutAddress)
		bubble.Sleep(time.Second)
		assert.Equal(w, answer{502, errAddress.Error(), 0}, w.get("a"))
	})
}

func TestRequestsWaitForAServer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.echo("b:1")
		first := w.start("router/k/x", nil)
		bubble.Sleep(100 * time.Millisecond)
		w.own(nobody)
		var all []chan answer
		for range 200 {
			all = append(all, w.start("router/k/x", strings.NewReader("+body")))
		}
		bubble.Sleep(5*time.Second + 77*time.Millisecond)
		assert.Less(w, w.polls.Load(), int64(25), "waiting requests ask no node")
		w.own(onB)
		for _, done := range all {
			assert.Equal(w, answer{200, "b:1+body", 5077 * time.Millisecond}, <-done)
		}
		assert.Equal(w, "b:1", (<-first).body, "it came before any map")

		w.own(nobody)
		bubble.Sleep(time.Second)
		assert.Equal(w, answer{503, errUnavailable.Error(), 30 * time.Second}, w.get("x"))
		assert.Empty(w, w.router.table.waits)
	})
}

func TestWhatIsRepeated(t *testing.T) {
	small, large := strings.Repeat("x", maxBody), strings.Repeat("x", maxBody+1)
	for _, refusal := range []string{"421", "no connection"} {
		for _, body := range []string{"", small, large} {
			for _, chunked := range []bool{false, true} {
				t.Run(fmt.Sprint(refusal, len(body), chunked), func(t *testing.T) {
					inWorld(t, func(w *world) {
						if refusal == "421" {
							w.serve("a:1", func(rw http.ResponseWriter, r *http.Request) {
								io.Copy(io.Discard, r.Body)
								rw.WriteHeader(http.StatusMisdirectedRequest)
							})
						}
						w.echo("b:1")
						send := func() chan answer {
							if chunked {
								return w.start("router/k/x", io.MultiReader(strings.NewReader(body)))
							}
							return w.start("router/k/x", strings.NewReader(body))
						}
						w.own(onA)
						done := send()
						bubble.Sleep(3 * time.Second)
						w.own(onB)
						if body == large {
							assert.Equal(w, 503, (<-done).status)
							bubble.Sleep(time.Second)
							done = send()
						}
						a := <-done
						assert.True(w, a.body == "b:1"+body, a.status)
						assert.LessOrEqual(w, a.took, 3*time.Second+pollInterval)
						assert.Less(w, w.router.repeated.Load(), uint64(14))
						bubble.Sleep(time.Second)
						assert.True(w, w.router.bodies.TryAcquire(maxBodies))
					})
				})
			}
		}
	}
}

func TestARefusalBeforeTheEndOfTheBodyIsRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, _ *http.Request) {
			c, _, _ := rw.(http.Hijacker).Hijack()
			io.WriteString(c, "HTTP/1.1 421 No\r\nContent-Length: 0\r\n\r\n")
			c.Close()
		})
		w.own(onA)
		assert.Equal(w, 503, (<-w.start("router/k/x", strings.NewReader(strings.Repeat("x", 100<<10)))).status)
		assert.Greater(w, w.router.repeated.Load(), uint64(20))
	})
}

func TestWhatAServerMayHaveRunIsNotRepeated(t *testing.T) {
	inWorld(t, func(w *world) {
		var runs atomic.Int64
		w.serve("a:1", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/k/crash" {
				runs.Add(1)
				panic(http.ErrAbortHandler)
			}
		})
		w.own(onA)
		for i, body := range []io.Reader{nil, strings.NewReader(""), strings.NewReader("x")} {
			require.Equal(w, 200, w.get("x").status) // net/http repeats only on a connection that it reuses
			bubble.Sleep(time.Millisecond)
			assert.Equal(w, 502, (<-w.start("router/k/crash", body, "Idempotency-Key", "1")).status)
			assert.EqualValues(w, i+1, runs.Load())
		}
	})
}

func TestRequestsToAHungServerEnd(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/k/stream" {
				rw.(http.Flusher).Flush()
			}
			<-r.Context().Done()
		})
		w.own(onA)
		a := w.get("x")
		assert.Equal(w, 504, a.status)
		assert.InDelta(w, 60, a.took.Seconds(), 1)

		request, stream := w.start("router/k/x", nil), w.start("router/k/stream", nil)
		bubble.Sleep(time.Second)
		w.own(onB)
		bubble.Sleep(20 * time.Second)
		require.Zero(w, len(request)+len(stream), "a worker that hands off may finish its requests")
		w.publish(spec.MapChangesView{Shards: []spec.ShardOwnerView{{Owner: onB}}, Addresses: []string{"b:1"}})
		bubble.Sleep(goneGrace + 2*sweepInterval)
		require.Equal(w, 2, len(request)+len(stream))
		assert.Equal(w, 502, (<-request).status)
		assert.Zero(w, (<-stream).status)
	})
}

func TestUpgradeWaitsAndEndsWithTheRouter(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, _ *http.Request) {
			c, _, _ := rw.(http.Hijacker).Hijack()
			defer c.Close()
			io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			io.Copy(c, c)
		})
		w.own(nobody)
		time.AfterFunc(time.Second, func() { w.own(onA) })
		c, err := w.dial(w.Context(), "", "router:80")
		require.NoError(w, err)
		io.WriteString(c, "GET /k/x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		in := bufio.NewReader(c)
		res, err := http.ReadResponse(in, nil)
		require.NoError(w, err)
		require.Equal(w, 101, res.StatusCode)
		for range 5 { // for longer than it may be idle
			bubble.Sleep(50 * time.Second)
			io.WriteString(c, "ping\n")
			line, _ := in.ReadString('\n')
			require.Equal(w, "ping\n", line)
		}
		w.leave()
		require.NoError(w, <-w.ended)
		_, err = in.ReadByte()
		assert.ErrorIs(w, err, io.EOF)
	})
}

func TestNames(t *testing.T) {
	type shard = spec.ShardOwnerView
	inWorld(t, func(w *world) {
		w.echo("a:1")
		w.echo("b:1")
		w.publish(named(shard{Owner: nobody}, shard{Name: "x", Owner: onA}, shard{Name: "p", Paused: true}))
		assert.Equal(w, "a:1", w.get("x").body)
		for key, want := range map[string]failure{"new": errUnknownName, "p": errPaused} {
			a := w.get(key)
			assert.Equal(w, answer{failures[want].status, want.Error(), a.took}, a)
			assert.Less(w, a.took, 600*time.Millisecond)
		}

		done := w.start("router/k/new", nil)
		bubble.Sleep(150 * time.Millisecond)
		w.publish(named(shard{Name: "x", Owner: onB}, shard{Owner: nobody}, shard{Owner: nobody},
			shard{Name: "new", Owner: nobody}))
		bubble.Sleep(10 * time.Second)
		assert.Equal(w, "b:1", w.get("x").body, "it has another number")
		assert.Equal(w, 404, w.get("p").status)
		w.publish(named(shard{Owner: nobody}, shard{Owner: nobody}, shard{Owner: nobody}, shard{Name: "new"}))
		assert.Equal(w, "a:1", (<-done).body, "it was put just before the request")

		w.breakNodes(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(503) }, "n1:1", "n2:1")
		bubble.Sleep(time.Hour)
		assert.Equal(w, "a:1", w.get("new").body)
		assert.Equal(w, errUnavailable.Error(), w.get("other").body, "without a node, it cannot tell")
		assert.Equal(w, 200, (<-w.start("status/readyz", nil)).status)
		metrics := (<-w.start("status/metrics", nil)).body
		assert.Contains(w, metrics, `drover_route_map_current{type="cache"} 0`)
		assert.Contains(w, metrics, `drover_route_failures_total{reason="unknown_name",type="cache"} 2`)
	})
}

func (w *world) breakNodes(h http.HandlerFunc, hosts ...string) {
	for _, host := range hosts {
		w.broken.Store(host, h)
	}
}

func TestItLeavesANodeThatHangsOrLags(t *testing.T) {
	for _, delay := range []time.Duration{pollTimeout, time.Hour} {
		inWorld(t, func(w *world) {
			w.echo("a:1")
			for _, host := range []string{"n1:1", "n2:1"} {
				w.own(nobody)
				bubble.Sleep(time.Second)
				w.breakNodes(func(rw http.ResponseWriter, r *http.Request) {
					select {
					case <-time.After(delay):
					case <-r.Context().Done():
					}
					rw.WriteHeader(http.StatusNoContent)
				}, host)
				bubble.Sleep(pollTimeout)
				w.own(onA)
				a := w.get("x")
				assert.Equal(w, 200, a.status)
				assert.LessOrEqual(w, a.took, answerTimeout)
				w.broken.Clear()
			}
		})
	}
}

func TestItEndsIfAllNodesRejectItAtTheStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.breakNodes(func(rw http.ResponseWriter, _ *http.Request) {
			http.Error(rw, `{"type":"urn:drover:problem:unauthorized","detail":"no token"}`,
				http.StatusUnauthorized)
		}, "n1:1", "n2:1")
		assert.ErrorContains(w, <-w.ended, "answered 401: no token")
	})
}

func TestShutdownBehindALoadBalancer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(http.ResponseWriter, *http.Request) { <-time.After(3 * time.Second) })
		ready := func() int { return (<-w.start("status/readyz", nil)).status }
		assert.Equal(w, 503, ready())
		w.own(onA)
		bubble.Sleep(time.Second)
		assert.Equal(w, 200, ready())
		w.leave()
		bubble.Sleep(6 * time.Second)
		assert.Equal(w, 503, ready())
		res, err := w.client.Get("http://router/k/x")
		require.NoError(w, err)
		res.Body.Close()
		assert.True(w, res.StatusCode == 200 && res.Close)
		assert.NoError(w, <-w.ended)
		assert.Zero(w, w.get("x").status)
	})
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

// The requests have 12 GiB of bodies. Without connections, only the router's own memory is measured.
func TestMemoryIsBoundedWhileAllRequestsWait(t *testing.T) {
	inWorld(t, func(w *world) {
		used := func() int {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return int(m.HeapAlloc + m.StackInuse)
		}
		w.own(nobody)
		const excess = 2000
		before, statuses := used(), make(chan int, maxWaiting+excess)
		for i := range cap(statuses) {
			go func() {
				r, rw := httptest.NewRequest("POST", "/k/x", io.LimitReader(zeros{}, maxBody)), httptest.NewRecorder()
				r.ContentLength = []int64{maxBody, -1}[i%2]
				w.router.ServeHTTP(rw, r.WithContext(context.Background()))
				statuses <- rw.Code
			}()
		}
		bubble.Sleep(time.Second)
		grown := used() - before
		w.Logf("%d MiB", grown>>20)
		assert.Less(w, grown, maxBodies+maxWaiting*20<<10)
		assert.EqualValues(w, excess, w.router.failures[errOverloaded].Load())
		for range cap(statuses) {
			require.Equal(w, 503, <-statuses)
		}
		assert.True(w, w.router.bodies.TryAcquire(maxBodies))
	})
}

func FuzzMap(f *testing.F) {
	f.Add(`{"shards":2,"revision":1,"nodes":[{"address":"a:1"}],"changes":{"shards":[{"shard":1,"name":"x"}]}}`,
		`{"shards":1,"revision":2,"changes":{"since":1,"named":true,"shards":[{"owner":-1}]}}`)
	f.Fuzz(func(t *testing.T, first, second string) {
		r := New(Config{})
		for _, text := range []string{first, second} {
			if v, err := parseMap([]byte(text), r.table.revision); err == nil {
				r.table.apply(v)
			}
			to, _ := r.table.find("x")
			require.Equal(t, to.err == nil, to.address != "")
		}
	})
}
