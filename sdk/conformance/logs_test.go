package conformance_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// mockLog answers commands with 7, and requests for a log with handle.
func mockLog(t *testing.T, handle func(w http.ResponseWriter, r *http.Request, lastKey string)) string {
	var key atomic.Value
	key.Store("")
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPost:
			key.Store(cmp.Or(r.Header.Get("Idempotency-Key"), r.Header.Get("Drover-Command-Id")))
			fmt.Fprint(w, 7)
		case strings.HasSuffix(r.URL.Path, "/log"):
			if r.URL.Query().Has("follow") {
				w.Header().Set("Content-Type", "text/event-stream")
			}
			handle(w, r, key.Load().(string))
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func entryEvent(position int, value string) string {
	return fmt.Sprintf("id: %d\ndata: {\"position\":%[1]d,\"value\":%s}\n\n", position, value)
}

func problemOf(kind string, status int) string {
	return fmt.Sprintf(`{"type":"urn:drover:problem:%s","status":%d,"detail":"no"}`, kind, status)
}

func TestClientsReadAPageOfALog(t *testing.T) {
	const page = `{"entries":[{"position":4,"value":{"a":1}},{"position":5,"value":null}],"first":2,"last":5}`
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var attempts atomic.Int32
		run := connect(mockLog(t, func(w http.ResponseWriter, r *http.Request, _ string) {
			assert.Equal(t, "/entities/counter/a%2Fb/log?before=end&limit=2", r.URL.RequestURI())
			if attempts.Add(1) == 1 {
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprint(w, problemOf("unavailable", 503))
				return
			}
			fmt.Fprint(w, page)
		}))
		assert.JSONEq(t, page, run("page", "a/b", patient))
	})
}

// Each connection ends in another way. An event counts only once its blank line has arrived.
func TestClientsResumeALogWhereItBrokeOff(t *testing.T) {
	streams := map[string]string{
		"end": "id: 3\n\n",
		"3":   entryEvent(4, "1") + ":\n\n" + strings.TrimSuffix(entryEvent(5, "1"), "\n"),
		"4":   entryEvent(5, `"`+strings.Repeat("x", 1<<20-2)+`"`) + "id: 6\ndata: {\"posi",
		"5": "id: 7\nevent: trimmed\ndata: {\"first\":8}\n\n" +
			"event: problem\ndata: " + problemOf("unavailable", 503) + "\n\n",
		"7": "event: newer\ndata: 1\n\n" + entryEvent(8, "1") + entryEvent(9, `"end"`),
	}
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run := connect(mockLog(t, func(w http.ResponseWriter, r *http.Request, _ string) {
			stream, known := streams[r.URL.Query().Get("after")]
			if !known || strings.Contains(r.URL.Path, "/ahead/") {
				stream = "event: problem\ndata: " + problemOf("conflict", 409) + "\n\n"
			}
			fmt.Fprint(w, stream)
		}))
		assert.Equal(t, "[4,5,-8,8,9]", run("follow", "a", patient))
		assert.Equal(t, "rejected", run("follow", "ahead", patient))
	})
}

func TestClientsWaitForAnEntrySinceTheirCommand(t *testing.T) {
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run := connect(mockLog(t, func(w http.ResponseWriter, r *http.Request, key string) {
			switch query := r.URL.Query(); {
			case strings.Contains(r.URL.Path, "/late/"):
				fmt.Fprint(w, "id: 1\n\n")
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			case query.Has("after"):
				assert.Equal(t, "2", query.Get("after"))
				fmt.Fprint(w, entryEvent(3, "7"))
			default:
				assert.NotEmpty(t, key)
				assert.Equal(t, key, cmp.Or(query.Get("key"), query.Get("command_id")))
				fmt.Fprint(w, entryEvent(2, "6"))
			}
		}))
		assert.JSONEq(t, `{"position":3,"value":7}`, run("wait", "a", patient))
		assert.Equal(t, "unknown", run("wait", "late", 2*time.Second))
	})
}

// A cursor travels in a header, beside its position, so that a node of an older release can still serve the request.
func TestClientsResumeALogAtACursor(t *testing.T) {
	steps := map[string]string{ // by after and cursor
		" ":     `{"entries":[],"first":1,"last":1,"cursor":"1-a"}`,
		"1 1-a": `{"entries":[],"first":1,"last":2,"cursor":"2-b"}`,
		"2 2-b": "cursor: 3-c\nid: 3\n\n",
		"3 3-c": "cursor: 4-d\n" + entryEvent(4, "1"),
		"4 4-d": entryEvent(5, "1"), // from an older node
		"5 ":    "cursor: 6-e\n" + entryEvent(6, `"end"`),
		"end ":  "cursor: 3-c\n" + entryEvent(3, "1"),
	}
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		run := connect(mockLog(t, func(w http.ResponseWriter, r *http.Request, _ string) {
			cursor := r.Header.Get("Drover-Log-Cursor")
			step, known := steps[r.URL.Query().Get("after")+" "+cursor]
			switch {
			case !known || cursor != "" && strings.Contains(r.URL.Path, "/restored/"):
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusConflict)
				step = problemOf("log-replaced", 409)
			case cursor == "3-c" && strings.Contains(r.URL.Path, "/meanwhile/"):
				step = "event: problem\ndata: " + problemOf("log-replaced", 409) + "\n\n"
			}
			fmt.Fprint(w, step)
		}))
		assert.Equal(t, "[3,4,5,6]", run("follow", "a", patient))
		assert.Equal(t, `"4-d"`, run("resume", "a", patient))
		for _, op := range []string{"follow", "resume"} {
			assert.Equal(t, "replaced", run(op, "restored", patient), op)
			assert.Equal(t, "replaced", run(op, "meanwhile", patient), op)
		}
	})
}

// A load balancer may answer anything while it has no backend. Before the first event, that means a wrong address.
func TestClientsResumeALogWhateverAProxyAnswers(t *testing.T) {
	statuses := []int{404, 401, 403, 400, 422, 501, 200}
	eachDriver(t, func(t *testing.T, connect func(string) driver) {
		var attempts atomic.Int32
		run := connect(mockLog(t, func(w http.ResponseWriter, r *http.Request, _ string) {
			switch {
			case strings.Contains(r.URL.Path, "/wrong/"):
				http.NotFound(w, r)
			case r.URL.Query().Get("after") == "end":
				fmt.Fprint(w, entryEvent(1, "1"))
			case strings.Contains(r.URL.Path, "/revoked/"):
				refuse(w, "unauthorized", http.StatusUnauthorized, "")
			case int(attempts.Load()) < len(statuses):
				w.Header().Set("Content-Type", "text/html")
				w.WriteHeader(statuses[attempts.Add(1)-1])
				fmt.Fprint(w, "no backend")
			default:
				fmt.Fprint(w, entryEvent(2, `"end"`))
			}
		}))
		assert.Equal(t, "[1,2]", run("follow", "a", patient))
		assert.Equal(t, "rejected", run("follow", "wrong", patient))
		assert.Equal(t, "rejected", run("follow", "revoked", patient))
	})
}
