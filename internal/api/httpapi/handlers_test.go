package httpapi_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

var update = flag.Bool("update", false, "write the golden files anew")

// open gives a server over a node, on the default configuration without tokens.
func open(t *testing.T, n httpapi.Node, change ...func(*config.HTTP)) *httpapi.Server {
	t.Helper()
	c := config.Default().HTTP
	for _, f := range change {
		f(&c)
	}
	return httpapi.New(c, n, "v1.2.3", slog.New(slog.DiscardHandler))
}

// send makes one request, as curl does it on the machine of the node.
func send(s http.Handler, method, target, body string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://127.0.0.1:8080"+target, strings.NewReader(body))
	for i := 0; i+1 < len(header); i += 2 {
		if header[i] == "Host" {
			r.Host = header[i+1]
			continue
		}
		r.Header.Add(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// problem decodes an error and checks that it is well formed.
func problemIn(t *testing.T, w *httptest.ResponseRecorder) wire.Problem {
	t.Helper()
	assert.Equal(t, "application/problem+json", w.Header().Get("Content-Type"), w.Body.String())
	var p wire.Problem
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &p), w.Body.String())
	assert.Equal(t, w.Code, p.Status)
	assert.NotEmpty(t, p.Title)
	assert.NotEmpty(t, p.Detail)
	return p
}

func kindOf(p wire.Problem) problem.Kind {
	return problem.Kind(strings.TrimPrefix(p.Type, "urn:drover:problem:"))
}

// TestShapes holds what is answered against golden files: scripts rely on the names in them.
func TestShapes(t *testing.T) {
	for _, tc := range []struct {
		file, method, target, body string
		status                     int
		notReady                   bool
	}{
		{file: "members", method: "GET", target: "/cluster/members", status: 200},
		{file: "workers", method: "GET", target: "/cluster/workers", status: 200},
		{file: "leader", method: "GET", target: "/cluster/leader", status: 200},
		{file: "shards", method: "GET", target: "/cluster/shards?type=counter", status: 200},
		{file: "shards", method: "GET", target: "/cluster/shards", status: 200},
		{file: "strategies", method: "GET", target: "/cluster/strategies", status: 200},
		{file: "dead-letters", method: "GET", target: "/cluster/dead-letters", status: 200},
		{file: "routers", method: "GET", target: "/routers", status: 200},
		{file: "answers", method: "POST", target: "/routers/all", body: `{"drop":1}`, status: 200},
		{file: "explain", method: "GET", target: "/cluster/shards/counter/1/explain", status: 200},
		{file: "upgrade", method: "GET", target: "/cluster/upgrade", status: 200},
		{file: "activated", method: "POST", target: "/cluster/upgrade", status: 200},
		{file: "settings", method: "GET", target: "/cluster/settings", status: 200},
		{file: "ready", method: "GET", target: "/readyz", status: 200},
		{file: "not-ready", method: "GET", target: "/readyz", status: 503, notReady: true},
		{
			file:   "swap",
			method: "PUT",
			target: "/cluster/strategies/counter?source=builtin:leastshard",
			body:   "\x00asm\x01\x00\x00\x00",
			status: 200,
		},
		{file: "problem", method: "GET", target: "/cluster/shards?type=nope", status: 404},
		{
			file:   "refused",
			method: "PUT",
			target: "/cluster/strategies/counter",
			body:   `{"module":"bm8gd2FzbQ=="}`,
			status: 422,
		},
	} {
		w := send(open(t, &httpapitest.Node{NotReady: tc.notReady}), tc.method, tc.target, tc.body)
		assert.Equal(t, tc.status, w.Code, "%s %s: %s", tc.method, tc.target, w.Body)
		var v any
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &v))
		got, err := json.MarshalIndent(v, "", "  ") // maps are sorted: the golden file is about names and values
		require.NoError(t, err)
		path := filepath.Join("testdata", tc.file+".json")
		if *update {
			require.NoError(t, os.WriteFile(path, append(got, '\n'), 0o644))
		}
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.Equal(t, string(want), string(got)+"\n", "%s %s", tc.method, tc.target)
	}
}

// TestPlainAnswers: the first commands of the README, metrics, HEAD.
func TestPlainAnswers(t *testing.T) {
	n := &httpapitest.Node{}
	s := open(t, n)
	w := send(s, "GET", "/healthz", "")
	assert.Equal(t, 200, w.Code)
	assert.Equal(t, "ok\n", w.Body.String())

	w = send(s, "GET", "/metrics", "")
	assert.Equal(t, 200, w.Code)
	assert.Contains(t, w.Body.String(), "drover_shards 2")
	assert.Contains(t, w.Body.String(), `drover_http_requests_total{route="GET /healthz",status="200"} 1`)

	w = send(s, "HEAD", "/cluster/members", "")
	assert.Equal(t, 200, w.Code)

	// Through a router.
	w = send(s, "POST", "/routers/work", `{"page":1}`)
	assert.Equal(t, 200, w.Code)
	assert.JSONEq(t, `{"page":1}`, w.Body.String())
	w = send(s, "POST", "/routers/work?mode=tell", `[2]`)
	assert.Equal(t, 202, w.Code)
	assert.Empty(t, w.Body.String())
	assert.Equal(t, []string{`route work {"page":1}`, "route work [2]"}, n.Calls())

	// What the first words of the README promise.
	w = send(s, "POST", "/entities/counter/user-42", `{"add":2}`, "Content-Type", "application/x-www-form-urlencoded")
	assert.Equal(t, 200, w.Code)
	assert.Equal(t, "application/json", w.Header().Get("Content-Type"))
	assert.JSONEq(t, `{"value":2}`, w.Body.String())
	assert.Equal(t, "nosniff", w.Header().Get("X-Content-Type-Options"))
	assert.Empty(t, w.Header().Get("Access-Control-Allow-Origin"), "no CORS by default")
}

// TestOperator: each route reaches the node with what the request says.
func TestOperator(t *testing.T) {
	for _, tc := range []struct {
		target, call string
		status       int
	}{
		{"/cluster/drain", "drain  true", 202},
		{"/cluster/drain?node=b", "drain b true", 202},
		{"/cluster/drain?node=b&on=false", "drain b false", 202},
		{"/cluster/drain?node=b&type=counter", "drain b counter true", 202},
		{"/cluster/drain?type=counter&on=false", "drain  counter false", 202},
		{"/cluster/leave", "leave", 202},
		{"/cluster/forget?node=c", "forget c", 204},
		{"/cluster/pause", "pause true", 204},
		{"/cluster/resume", "pause false", 204},
		{"/cluster/settings/lease_ttl?value=10s", "set lease_ttl 10s", 204},
		{"/cluster/shards/counter/3/move?node=b", "move counter 3 b", 202},
		{"/cluster/shards/counter/3/pin?node=b", "pin counter 3 b", 204},
		{"/cluster/shards/counter/3/pin", "pin counter 3 ", 204},
		{"/cluster/shards/counter/3/recover?accept_data_loss=1", "recover counter 3", 204},
	} {
		n := &httpapitest.Node{}
		w := send(open(t, n), "POST", tc.target, "")
		assert.Equal(t, tc.status, w.Code, "%s: %s", tc.target, w.Body)
		assert.Equal(t, []string{tc.call}, n.Calls(), tc.target)
		assert.Empty(t, w.Body.String())
	}
}

// TestRefusedRequests: every mistake of a client has its kind, and reaches no node.
func TestRefusedRequests(t *testing.T) {
	long := strings.Repeat("x", 1025)
	for _, tc := range []struct {
		method, target, body string
		kind                 problem.Kind
		status               int
		says                 string
	}{
		{"GET", "/nope", "", problem.NotFound, 404, `"/nope"`},
		{"GET", "/", "", problem.NotFound, 404, ""},
		{"GET", "/cluster/members/", "", problem.NotFound, 404, ""},
		{"GET", "//cluster/members", "", problem.NotFound, 404, ""},
		{"GET", "/cluster/../cluster/members", "", problem.NotFound, 404, ""},
		{"DELETE", "/cluster/members", "", problem.MethodNotAllowed, 405, "GET, HEAD"},
		{"OPTIONS", "/cluster/drain", "", problem.MethodNotAllowed, 405, "POST"},
		{"GET", "/entities/counter/a", "", problem.MethodNotAllowed, 405, "POST"},
		{"GET", "/cluster/shards?typ=counter", "", problem.BadRequest, 400, `"typ"`},
		{"GET", "/cluster/shards?type=counter&type=b", "", problem.BadRequest, 400, "more than once"},
		{"GET", "/cluster/shards?type=%zz", "", problem.BadRequest, 400, "query"},
		{"GET", "/cluster/shards?type=nope", "", problem.UnknownType, 404, `"nope"`},
		{"GET", "/cluster/shards/counter/x/explain", "", problem.BadRequest, 400, `"x" is not a shard`},
		{"GET", "/cluster/shards/counter/-1/explain", "", problem.BadRequest, 400, ""},
		{"GET", "/cluster/shards/counter/4294967296/explain", "", problem.BadRequest, 400, ""},
		{"GET", "/cluster/shards/counter/4/explain", "", problem.UnknownShard, 404, "0 to 3"},
		{"GET", "/cluster/shards/nope/1/explain", "", problem.UnknownType, 404, ""},
		{"POST", "/cluster/shards/counter/1/move", "", problem.BadRequest, 400, "node is missing"},
		{"POST", "/cluster/shards/counter/1/move?node=", "", problem.BadRequest, 400, "node is missing"},
		{"POST", "/cluster/forget", "", problem.BadRequest, 400, "node is missing"},
		{"POST", "/cluster/forget?node=a", "", problem.Conflict, 409, "node a is up"},
		{"POST", "/cluster/drain?on=maybe", "", problem.BadRequest, 400, "true or false"},
		{"POST", "/cluster/drain?type=", "", problem.BadRequest, 400, "type is empty"},
		{"POST", "/cluster/drain?type=nope", "", problem.UnknownType, 404, `"nope"`},

		{"POST", "/routers/nope", `{}`, problem.UnknownRouter, 404, `"nope"`},
		{"POST", "/routers/nope?mode=tell", `{}`, problem.UnknownRouter, 404, `"nope"`},
		{"POST", "/routers/work", `{`, problem.BadRequest, 400, "not valid JSON"},
		{"POST", "/routers/work", `{a:1}`, problem.BadRequest, 400, "double quotes"},
		{"POST", "/routers/work", `{"a":b}`, problem.BadRequest, 400, "double quotes"},
		{"POST", "/routers/work", `{"a":1,}`, problem.BadRequest, 400, "leave out the comma"},
		{"POST", "/routers/work", "{\n“a”:1}", problem.BadRequest, 400, "line 2, column 1: “ is a typographic quote"},
		{"POST", "/routers/work", "{\"ä\":\u00a01}", problem.BadRequest, 400, "column 6: this is a no-break space"},
		{"POST", "/routers/work", "{} // x", problem.BadRequest, 400, "column 4: JSON has no comments"},
		{"POST", "/routers/work", "\"\xe4\"", problem.BadRequest, 400, "the byte E4 is not UTF-8"},
		{"POST", "/entities/counter/a", "\ufeff{\"ad\":2}", problem.BadMessage, 400, `"ad"`},
		{"PUT", "/cluster/strategies/counter", "\xff\xfe{\x00}\x00", problem.BadRequest, 400, "nothing to change"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"fuel":1e2}}`, problem.BadRequest, 400, "fuel is 100"},
		{"POST", "/routers/work", `[1,]`, problem.BadRequest, 400, "leave out the comma"},
		{"POST", "/routers/work", `{"a":1}{"b":2}`, problem.BadRequest, 400, "send one value"},
		{"POST", "/routers/work", strings.Repeat("[", 10_001), problem.BadRequest, 400,
			"exceeded max depth (byte 10001)GET /openapi.json"},
		{"POST", "/routers/work?timeout=1h", `{}`, problem.BadRequest, 400, "for longer work use"},
		{"POST", "/routers", `{}`, problem.MethodNotAllowed, 405, "GET, HEAD"},

		{"POST", "/entities", `{}`, problem.BadEntityID, 400, ""},
		{"POST", "/entities/counter", `{}`, problem.BadEntityID, 400, "/entities/{type}/{id}"},
		{"POST", "/entities/counter/", `{}`, problem.BadEntityID, 400, "this one has 0"},
		{"POST", "/entities/counter/a/b", `{}`, problem.BadEntityID, 400, ""},
		{"POST", "/entities/counter/" + long, `{}`, problem.BadEntityID, 400, "this one has 1025"},
		{"POST", "/entities//a", `{}`, problem.BadRequest, 400, "type is empty"},
		{"POST", "/entities/nope/a", `{}`, problem.UnknownType, 404, `"nope"`},
		{"POST", "/entities/nope/a?mode=tell", `{}`, problem.UnknownType, 404, `"nope"`},
		{"POST", "/entities/counter/a?mode=shout", `{}`, problem.BadRequest, 400, "ask or tell or start"},
		{"POST", "/entities/counter/a?timeout=soon", `{}`, problem.BadRequest, 400, "1ms to 5m"},
		{"POST", "/entities/counter/a?timeout=1h", `{}`, problem.BadRequest, 400, "1ms to 5m"},
		{"POST", "/entities/counter/a?timeout=-1s", `{}`, problem.BadRequest, 400, "1ms to 5m"},
		{"POST", "/entities/counter/a", ``, problem.BadRequest, 400, "empty"},
		{"POST", "/entities/counter/a", "  \n", problem.BadRequest, 400, "empty"},
		{"POST", "/entities/counter/a", `{"add":2`, problem.BadRequest, 400, "not valid JSON"},
		{"POST", "/entities/counter/a", `{"add":2}{}`, problem.BadRequest, 400, "not valid JSON"},
		{"POST", "/entities/counter/a", `add=2`, problem.BadRequest, 400, "byte 1"},
		{"POST", "/entities/counter/a", "\"\xff\"", problem.BadRequest, 400, "UTF-8"},
		{"POST", "/entities/counter/a", `{"ad":2}`, problem.BadMessage, 400, `"ad"`},
		{"POST", "/entities/counter/a", `"` + strings.Repeat("x", 1<<20) + `"`, problem.TooLarge, 413, "http.max_body"},

		{"PUT", "/cluster/strategies/nope", "\x00asm", problem.UnknownType, 404, ""},
		{"PUT", "/cluster/strategies/counter", "", problem.BadRequest, 400, "empty"},
		{"PUT", "/cluster/strategies/counter", "\x00asm" + strings.Repeat("x", 8<<20), problem.TooLarge, 413,
			"a module"},
		{"PUT", "/cluster/strategies/counter", "{}", problem.BadRequest, 400, "nothing to change"},
		{"PUT", "/cluster/strategies/counter", "[]", problem.BadRequest, 400, ""},
		{"PUT", "/cluster/strategies/counter", `{"digset":"x"}`, problem.BadRequest, 400, `"digset"`},
		{"PUT", "/cluster/strategies/counter", `{"digest":"sha256:00"}`, problem.BadRequest, 400, "64 hexadecimal"},
		{"PUT", "/cluster/strategies/counter", `{"module":"?"}`, problem.BadRequest, 400, "base64"},
		{"PUT", "/cluster/strategies/counter", `{"config":[1]}`, problem.BadRequest, 400, "not a JSON object"},
		{"PUT", "/cluster/strategies/counter", `{"config":{"a":"` + strings.Repeat("x", 1<<20) + `"}}`,
			problem.TooLarge, 413, "config has 1048584 bytes"},
		{"PUT", "/cluster/strategies/counter", `{"module":"` + strings.Repeat("AAAA", 4<<20) + `"}`, problem.TooLarge,
			413, "a strategy"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"fuel":-1}}`, problem.BadRequest, 400,
			"limits.fuel does not fit: it holds a number -1"},
		{"PUT", "/cluster/strategies/counter", `"x"`, problem.BadRequest, 400,
			"the body does not fit: it holds a string"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"fuel":1}}`, problem.BadRequest, 400, "limits.fuel is 1"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"budget":"2h"}}`, problem.BadRequest, 400, "limits.budget"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"memory":"1GiB"}}`, problem.BadRequest, 400,
			"limits.memory"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"memory":"65KiB"}}`, problem.BadRequest, 400, "multiple"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"max_failures":0}}`, problem.BadRequest, 400,
			"limits.max_failures"},
		{"PUT", "/cluster/strategies/counter", `{"limits":{"moves_per_pass":1000001}}`, problem.BadRequest, 400,
			"limits.moves_per_pass"},
		{"PUT", "/cluster/strategies/counter?shadow=yes", "\x00asm", problem.BadRequest, 400, "0 or 1"},
		{"PUT", "/cluster/strategies/counter?source=" + long, "\x00asm", problem.BadRequest, 400, "255"},
	} {
		name := tc.method + " " + tc.target[:min(len(tc.target), 60)] + " " + tc.body[:min(len(tc.body), 30)]
		n := &httpapitest.Node{}
		w := send(open(t, n), tc.method, tc.target, tc.body)
		assert.Equal(t, tc.status, w.Code, name)
		p := problemIn(t, w)
		assert.Equal(t, tc.kind, kindOf(p), name)
		assert.Contains(t, p.Detail+p.Hint, tc.says, name)
		assert.Empty(t, n.Calls(), name)
		assert.Empty(t, n.Swaps(), name)
		if tc.kind == problem.UnknownType {
			assert.Equal(t, []string{"counter"}, p.Known, name)
		}
		if tc.kind == problem.MethodNotAllowed {
			assert.Contains(t, w.Header().Get("Allow"), tc.says, name)
		}
	}
}

// TestIDs: any bytes up to 1 KiB are an id, routed on the escaped path.
func TestIDs(t *testing.T) {
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	for _, id := range []string{
		"user-42", "a/b", "..", ".", "/", "//", "a/../b", "\x00", "%", "%2F", "a b", "a+b", "?", "#", "ü", "日本語", "🐑",
		"\xff\xfe", string(every),
		strings.Repeat("x", 1024), strings.Repeat("/", 1024), strings.Repeat("é", 512), "entities", "..%2f",
		"?mode=tell",
	} {
		var escaped strings.Builder
		for i := range len(id) { // harder than any client: every byte
			fmt.Fprintf(&escaped, "%%%02X", id[i])
		}
		for _, path := range []string{escaped.String(), url.PathEscape(id)} {
			n := &httpapitest.Node{}
			w := send(open(t, n), "POST", "/entities/counter/"+path, `{"add":1}`)
			assert.Equal(t, 200, w.Code, "%q: %s", id, w.Body)
			if told := n.Told(); assert.Len(t, told, 1, "%q", id) {
				assert.Equal(t, id, told[0].Entity)
			}
		}
	}
}

// FuzzPath: whatever the path, an entity gets the message for exactly the
// segment that was written, or the client gets a problem.
func FuzzPath(f *testing.F) {
	for _, s := range []string{"a", "a%2Fb", "..", "%2e%2e", "a/b", "%00", "", "%", "%zz", "%ff", "a//",
		strings.Repeat("x", 1025)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		u, err := url.ParseRequestURI("/entities/counter/" + raw)
		if err != nil || u.RawQuery != "" || u.ForceQuery {
			return // net/http answers these itself, or it is a query
		}
		n := &httpapitest.Node{}
		r := httptest.NewRequest("POST", "http://127.0.0.1:8080/", strings.NewReader(`{"get":true}`))
		r.URL.Path, r.URL.RawPath = u.Path, u.RawPath
		w := httptest.NewRecorder()
		open(t, n).ServeHTTP(w, r)
		want, err := url.PathUnescape(raw)
		legal := err == nil && !strings.Contains(raw, "/") && len(want) >= 1 && len(want) <= 1024
		switch told := n.Told(); {
		case legal:
			if len(told) != 1 || told[0].Entity != want {
				t.Fatalf("%q reached %v, want %q (%d %s)", raw, told, want, w.Code, w.Body)
			}
		case len(told) != 0 || w.Code != 400:
			t.Fatalf("%q is no id and reached %v with status %d", raw, told, w.Code)
		}
	})
}

// TestTell sends without waiting, and what is sent is the format byte and the body.
func TestTell(t *testing.T) {
	n := &httpapitest.Node{}
	w := send(open(t, n), "POST", "/entities/counter/a?mode=tell", ` {"add": 2} `)
	assert.Equal(t, 202, w.Code)
	assert.Empty(t, w.Body.String())
	require.Len(t, n.Told(), 1)
	assert.Equal(t, "\x01"+` {"add": 2} `, string(n.Told()[0].Payload))
	assert.Zero(t, n.Told()[0].Command)
}

// TestIdempotencyKey: the same key is the same command, through any node; another key is another client.
func TestIdempotencyKey(t *testing.T) {
	n := &httpapitest.Node{}
	for _, key := range []string{"k1", "k1", "k2"} {
		// Another server each time, as a retry would meet it.
		assert.Equal(t, 200, send(open(t, n), "POST", "/entities/counter/a", `{"add":1}`, "Idempotency-Key", key).Code)
	}
	told := n.Told()
	require.Len(t, told, 3)
	assert.Equal(t, told[0].Command, told[1].Command)
	assert.NotEqual(t, told[0].Command, told[2].Command)
	assert.False(t, told[0].Command.Client.IsZero())
	assert.NotZero(t, told[0].Command.Seq)

	for _, bad := range [][]string{{""}, {strings.Repeat("k", 256)}, {"ü"}, {"a\tb"}, {"a", "b"}} {
		var header []string
		for _, v := range bad {
			header = append(header, "Idempotency-Key", v)
		}
		w := send(open(t, n), "POST", "/entities/counter/a", `{"add":1}`, header...)
		assert.Equal(t, 400, w.Code, "%q", bad)
		assert.Contains(t, problemIn(t, w).Detail, "Idempotency-Key")
	}
	assert.Len(t, n.Told(), 3)

	// A routee would do a retry again: the key is refused, and not ignored.
	w := send(open(t, n), "POST", "/routers/work", `{"page":1}`, "Idempotency-Key", "k1")
	assert.Equal(t, 400, w.Code)
	assert.Contains(t, problemIn(t, w).Hint, "your own key in the message")
	assert.Empty(t, n.Calls())
}

// TestSwapRequest: what the body says reaches the node; what it leaves out stays nil.
func TestSwapRequest(t *testing.T) {
	n := &httpapitest.Node{}
	s := open(t, n)
	digest := "sha256:" + strings.Repeat("ab", 32)
	for _, r := range []struct{ target, body, contentType string }{
		{"?shadow=1", `{"digest":"` + digest +
			`","config":{"threshold":2},"limits":{"fuel":20000,"budget":"50ms",` +
			`"memory":"1MiB","max_failures":2,"moves_per_pass":9}}`, "text/plain"},
		{"", "\x00asm by its first bytes", "application/x-www-form-urlencoded"},
		{"?source=x.wasm", "\x00asm", "application/wasm"},
		{"", `{"module":"AGFzbQ==","config":null}`, "application/json"},
	} {
		w := send(s, "PUT", "/cluster/strategies/counter"+r.target, r.body, "Content-Type", r.contentType)
		assert.Equal(t, 200, w.Code, w.Body)
	}
	got := n.Swaps()
	require.Len(t, got, 4)
	full := got[0]
	assert.True(t, full.Shadow)
	assert.Equal(t, byte(0xab), full.Digest[31])
	assert.JSONEq(t, `{"threshold":2}`, string(full.Config))
	require.NotNil(t, full.Limits)
	assert.Equal(t, []any{uint64(20000), int64(50), uint64(1 << 20), uint32(2), uint32(9)},
		[]any{*full.Limits.Fuel, *full.Limits.BudgetMillis, *full.Limits.Memory, *full.Limits.MaxFailures,
			*full.Limits.MovesPerPass})
	assert.Nil(t, full.Module)
	assert.Equal(t, "\x00asm by its first bytes", string(got[1].Module))
	assert.Equal(t, "x.wasm", got[2].Source)
	assert.Equal(t, "\x00asm", string(got[3].Module))
	for _, r := range got[1:] {
		assert.Nil(t, r.Config)
		assert.Nil(t, r.Limits)
		assert.False(t, r.Shadow)
	}
	// A body that says to be wasm is the node's to refuse, with findings.
	w := send(s, "PUT", "/cluster/strategies/counter", "no wasm", "Content-Type", "application/wasm")
	p := problemIn(t, w)
	assert.Equal(t, problem.RefusedStrategy, kindOf(p))
	require.Len(t, p.Findings, 1)
	assert.Equal(t, "wasm-invalid", p.Findings[0].Rule)
}

// failing is a body that breaks off.
type failing struct{}

func (failing) Read([]byte) (int, error) { return 0, errors.New("connection reset") }

func TestBodyBreaksOff(t *testing.T) {
	for method, target := range map[string]string{"POST": "/entities/counter/a", "PUT": "/cluster/strategies/counter"} {
		n := &httpapitest.Node{}
		r := httptest.NewRequest(method, "http://localhost"+target, io.NopCloser(failing{}))
		w := httptest.NewRecorder()
		open(t, n).ServeHTTP(w, r)
		assert.Equal(t, 400, w.Code)
		assert.NotContains(t, problemIn(t, w).Detail, "reset")
		assert.Empty(t, n.Told())
		assert.Empty(t, n.Swaps())
	}
}

// TestMaxBodyIsConfigured: a body of exactly http.max_body passes.
func TestMaxBodyIsConfigured(t *testing.T) {
	small := func(c *config.HTTP) { c.MaxBody = 12 }
	assert.Equal(t, 200, send(open(t, &httpapitest.Node{}, small), "POST", "/entities/counter/a", `{"get":true}`).Code)
	assert.Equal(t, 413, send(open(t, &httpapitest.Node{}, small), "POST", "/entities/counter/a", `{"get":true} `).Code)
}

// TestSeveralTypes: with two types one has to be named.
func TestSeveralTypes(t *testing.T) {
	n := &httpapitest.Node{Known: []sharding.TypeName{"counter", "kv"}}
	p := problemIn(t, send(open(t, n), "GET", "/cluster/shards", ""))
	assert.Equal(t, problem.BadRequest, kindOf(p))
	assert.Equal(t, []string{"counter", "kv"}, p.Known)
	assert.Contains(t, p.Hint, "?type=counter")
	assert.Equal(t, 200, send(open(t, n), "GET", "/cluster/shards?type=kv", "").Code)
	n = &httpapitest.Node{Known: []sharding.TypeName{}}
	assert.Contains(t, problemIn(t, send(open(t, n), "GET", "/cluster/shards", "")).Hint, "[[type]]")
}

// A digest of zeros is a digest, that no module has, and not "none given".
func TestZeroDigestIsGiven(t *testing.T) {
	n := &httpapitest.Node{}
	w := send(open(t, n), "PUT", "/cluster/strategies/counter", `{"digest":"sha256:`+strings.Repeat("0", 64)+`"}`)
	require.Equal(t, 200, w.Code, w.Body)
	w = send(open(t, n), "PUT", "/cluster/strategies/counter", `{"limits":{"fuel":20000}}`)
	require.Equal(t, 200, w.Code, w.Body)
	require.NotNil(t, n.Swaps()[0].Digest)
	require.Nil(t, n.Swaps()[1].Digest)
}

// A module's signature comes in a header or in JSON; what is none is refused before anything is done.
func TestSignatureOfAModule(t *testing.T) {
	n := &httpapitest.Node{}
	s := open(t, n)
	var want trust.Signature
	want[0], want[63] = 7, 9
	for _, send := range []func() *httptest.ResponseRecorder{
		func() *httptest.ResponseRecorder {
			return send(s, "PUT", "/cluster/strategies/counter", "\x00asm", "Content-Type", "application/wasm",
				"Drover-Signature", want.String())
		},
		func() *httptest.ResponseRecorder {
			return send(s, "PUT", "/cluster/strategies/counter", `{"module":"AGFzbQ==","signature":"`+want.String()+
				`"}`)
		},
		func() *httptest.ResponseRecorder {
			// The signature is for the module that is there.
			return send(s, "PUT", "/cluster/strategies/counter", `{"signature":"`+want.String()+`"}`)
		},
	} {
		w := send()
		require.Equal(t, 200, w.Code, w.Body)
	}
	for _, r := range n.Swaps() {
		assert.Equal(t, []trust.Signature{want}, r.Signatures)
	}
	require.Len(t, n.Swaps(), 3)
	w := send(s, "PUT", "/cluster/strategies/counter", "\x00asm", "Content-Type", "application/wasm",
		"Drover-Signature", want.String()[:40])
	p := problemIn(t, w)
	assert.Equal(t, problem.BadRequest, kindOf(p))
	assert.Contains(t, p.Detail, "signature")
	w = send(s, "PUT", "/cluster/strategies/counter", `{"module":"AGFzbQ==","signature":"AAAA"}`)
	assert.Equal(t, problem.BadRequest, kindOf(problemIn(t, w)))
	assert.Len(t, n.Swaps(), 3)
}
