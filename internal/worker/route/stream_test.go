package route

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
)

// exchange sends a request as text, which may be incomplete, and returns the first response.
func (w *world) exchange(request string) *http.Response {
	w.Helper()
	c, err := w.dial(w.Context(), "", "router:80")
	require.NoError(w, err)
	w.Cleanup(func() { c.Close() })
	go io.WriteString(c, request)
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(w, err)
	return res
}

func TestResponseOfKnownLengthStreams(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, r *http.Request) {
			rw.Header().Set("Content-Length", "10")
			io.WriteString(rw, "first")
			rw.(http.Flusher).Flush()
			<-r.Context().Done()
		})
		w.own(onA)
		began := time.Now()
		_, err := io.ReadFull(w.exchange("GET /k/x HTTP/1.1\r\nHost: h\r\n\r\n").Body, make([]byte, len("first")))
		assert.NoError(w, err)
		assert.Less(w, time.Since(began), 100*time.Millisecond)
	})
}

func TestInterimResponsesNeedHTTP11(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusEarlyHints) })
		w.own(onA)
		assert.Equal(w, 200, w.exchange("GET /k/x HTTP/1.0\r\n\r\n").StatusCode)
		assert.Equal(w, 103, w.exchange("GET /k/x HTTP/1.1\r\nHost: h\r\n\r\n").StatusCode)
	})
}

// The transport writes interim responses from a goroutine of its own, which outlives a cancelled attempt. The race
// detector reports it if the router uses the response's headers meanwhile.
func TestClientLeavesDuringInterimResponses(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(rw http.ResponseWriter, r *http.Request) {
			rw.Header().Set("Link", "</style.css>; rel=preload")
			for range 3 {
				rw.WriteHeader(http.StatusEarlyHints)
			}
			<-r.Context().Done()
		})
		w.own(onA)
		for range 200 {
			c, err := w.dial(w.Context(), "", "router:80")
			require.NoError(w, err)
			go io.WriteString(c, "GET /k/x HTTP/1.1\r\nHost: h\r\n\r\n")
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			c.Close()
			require.NoError(w, err)
			assert.Equal(w, http.StatusEarlyHints, res.StatusCode)
		}
	})
}

func TestTrailersOfRequestsAreDropped(t *testing.T) {
	inWorld(t, func(w *world) {
		w.serve("a:1", func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			assert.NoError(w, err)
			assert.Empty(w, r.Trailer)
		})
		w.own(onA)
		for _, size := range []int{1, maxBody + 1} {
			res := w.exchange(fmt.Sprintf("POST /k/x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n"+
				"Trailer: Drover-Key\r\n\r\n%x\r\n%s\r\n0\r\nDrover-Key: y\r\n\r\n", size, strings.Repeat("x", size)))
			assert.Equal(w, 200, res.StatusCode)
		}
	})
}

func TestClientThatPausesItsUploadLearnsOfAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		event  func(*world, *http.Server)
		status int
		after  time.Duration
	}{
		"the server dies":  {func(_ *world, s *http.Server) { s.Close() }, 502, time.Second},
		"the server hangs": {func(*world, *http.Server) {}, 504, time.Minute},
		"its lease expires": {func(w *world, _ *http.Server) {
			w.publish(spec.MapChangesView{Shards: []spec.ShardOwnerView{{Owner: onB}}, Addresses: []string{"b:1"}})
		}, 502, time.Second + goneGrace},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				server, began := w.echo("a:1"), time.Now()
				w.own(onA)
				time.AfterFunc(time.Second, func() { c.event(w, server) })
				res := w.exchange("POST /k/x HTTP/1.1\r\nHost: h\r\nContent-Length: 9000000\r\n\r\nstart")
				assert.Equal(w, c.status, res.StatusCode)
				assert.InDelta(w, c.after.Seconds(), time.Since(began).Seconds(), 1)
			})
		})
	}
}

func TestBytesBeforeAnUpgradeArrive(t *testing.T) {
	inWorld(t, func(w *world) {
		got := make(chan string, 1)
		w.serve("a:1", func(rw http.ResponseWriter, _ *http.Request) {
			c, _, _ := rw.(http.Hijacker).Hijack()
			defer c.Close()
			io.WriteString(c, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			line, _ := bufio.NewReader(c).ReadString('\n')
			got <- line
		})
		w.own(onA)
		w.exchange("GET /k/x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nearly\n")
		assert.Equal(w, "early\n", <-got)
	})
}

// answersToPausedUpload returns all that a client reads after it has sent Expect and the start of a body. It takes real
// time, because virtual time stands still while net/http waits for its lock.
func answersToPausedUpload(t *testing.T, response string) string {
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		io.CopyN(io.Discard, r.Body, int64(len("start")))
		c, _, _ := http.NewResponseController(rw).Hijack()
		defer c.Close()
		if response != "" {
			io.WriteString(c, response)
			io.Copy(io.Discard, c)
		}
	}))
	defer server.Close()
	r := New(testConfig(t, "n1:1"))
	r.table.revision, r.table.shards = 1, []target{{address: server.Listener.Addr().String()}}
	router := httptest.NewUnstartedServer(r)
	router.Config.ConnContext = withClient
	router.Start()
	defer router.Close()
	c, err := net.Dial("tcp", router.Listener.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(10 * time.Second))
	io.WriteString(c, "POST /k/x HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 9000000\r\n\r\nstart")
	answers, err := io.ReadAll(c)
	assert.NoError(t, err)
	return string(answers)
}

func TestClientThatPausesAfterContinueLearnsOfAFailure(t *testing.T) {
	assert.Contains(t, answersToPausedUpload(t, ""), "HTTP/1.1 502")
}

func TestClientThatPausesAfterContinueGetsAnEarlyResponse(t *testing.T) {
	assert.Regexp(t, `(?s)HTTP/1.1 413 .*\r\n\r\nlarge$`,
		answersToPausedUpload(t, "HTTP/1.1 413 No\r\nContent-Length: 5\r\n\r\nlarge"))
}
