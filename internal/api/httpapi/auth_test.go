package httpapi_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

const (
	adminToken  = "admin-0123456789abcdef"
	readToken   = "read-0123456789abcdef"
	clientToken = "client-0123456789abcdef"
)

// TestTokens: who may do what. Every route is tried, so that a new one cannot be forgotten.
func TestTokens(t *testing.T) {
	both := func(c *config.HTTP) { c.AdminToken, c.ReadToken = adminToken, readToken }
	onlyAdmin := func(c *config.HTTP) { c.AdminToken = adminToken }
	onlyRead := func(c *config.HTTP) { c.ReadToken = readToken }
	public := []string{"GET /healthz", "GET /readyz", "GET /openapi.json", "GET /ui", "GET /ui/{file}"}
	for _, route := range append(httpapi.Routes(), "GET /nope") {
		method, path, _ := strings.Cut(route, " ")
		path = strings.NewReplacer("{type}", "counter", "{shard}", "1", "{id}", "a").Replace(path)
		isPublic, reads := strings.Contains(strings.Join(public, "\n"), route), method == "GET"
		if strings.Contains(path, "/entities/") || path == "/cluster/stuck" || strings.HasPrefix(path, "/indexes/") ||
			strings.HasPrefix(path, "/cluster/shards/") && strings.HasSuffix(path, "/entities") ||
			path == "/cluster/load/entities" || path == "/cluster/load/outliers" ||
			strings.HasSuffix(path, "/failures") ||
			strings.HasSuffix(path, "/differences") || strings.HasPrefix(path, "/cluster/data/") {
			reads = false // they show entities' data
		}
		if strings.HasPrefix(path, "/workers/") {
			reads = false // only a worker waits there
		}
		if path == "/cluster/plan/state" {
			reads = false // it has the modules of strategies
		}
		for _, tc := range []struct {
			name     string
			tokens   func(*config.HTTP)
			header   string
			mayRead  bool
			mayWrite bool
			kind     problem.Kind // otherwise
		}{
			{"none", both, "", false, false, problem.Unauthorized},
			{"wrong", both, "Bearer wrong-0123456789", false, false, problem.Unauthorized},
			{"prefix", both, "Bearer " + adminToken[:len(adminToken)-1], false, false, problem.Unauthorized},
			{"longer", both, "Bearer " + adminToken + "x", false, false, problem.Unauthorized},
			{"other scheme", both, "Basic " + adminToken, false, false, problem.Unauthorized},
			{"empty", both, "Bearer ", false, false, problem.Unauthorized},
			{"read", both, "Bearer " + readToken, true, false, problem.Forbidden},
			{"admin", both, "Bearer " + adminToken, true, true, ""},
			{"case of the scheme", both, "bearer " + adminToken, true, true, ""},
			{"empty where read is off", onlyAdmin, "Bearer ", false, false, problem.Unauthorized},
			{"read where it is off", onlyAdmin, "Bearer " + readToken, false, false, problem.Unauthorized},
			{"blank where read is off", onlyAdmin, "Bearer  ", false, false, problem.Unauthorized},
			{"blank where admin is off", onlyRead, "Bearer  ", false, false, problem.Unauthorized},
			{"admin alone", onlyAdmin, "Bearer " + adminToken, true, true, ""},
			{"read alone", onlyRead, "Bearer " + readToken, true, false, problem.Forbidden},
			{"admin where it is off", onlyRead, "Bearer " + adminToken, false, false, problem.Unauthorized},
		} {
			n := &httpapitest.Node{}
			var header []string
			if tc.header != "" {
				header = []string{"Authorization", tc.header}
			}
			w := send(open(t, n, tc.tokens), method, path, "{}", header...)
			refused := w.Code == 401 || w.Code == 403
			may := isPublic || reads && tc.mayRead || tc.mayWrite
			assert.Equal(t, may, !refused, "%s with %s: %d", route, tc.name, w.Code)
			if may {
				continue
			}
			p := problemIn(t, w)
			want := tc.kind
			assert.Equal(t, want, kindOf(p), "%s with %s", route, tc.name)
			assert.Equal(t, want == problem.Unauthorized, w.Header().Get("WWW-Authenticate") != "")
			assert.Empty(t, n.Calls())
			assert.Empty(t, n.Told())
			assert.Empty(t, n.Swaps())
			for _, secret := range []string{adminToken, readToken} {
				assert.NotContains(t, w.Body.String(), secret)
			}
		}
	}
}

// The client token allows entities, named shards and the map for routing, and no other route that needs a token.
func TestClientToken(t *testing.T) {
	s := open(t, &httpapitest.Node{}, func(c *config.HTTP) { c.ClientToken = clientToken })
	for _, route := range httpapi.Routes() {
		method, pattern, _ := strings.Cut(route, " ")
		path := strings.NewReplacer("{type}", "counter", "{shard}", "1", "{id}", "a").Replace(pattern)
		isPublic := send(s, method, path, "{}").Code != 401
		allowed := strings.HasPrefix(pattern, "/entities/") || pattern == "/batches/{type}" ||
			pattern == "/cluster/map/{type}" || strings.HasPrefix(pattern, "/indexes/") || pattern == "/shards/{type}"
		assert.False(t, isPublic && allowed, "%s needs a token even if only the client token is set", route)
		w := send(s, method, path, "{}", "Authorization", "Bearer "+clientToken)
		assert.NotEqual(t, 401, w.Code, route)
		assert.Equal(t, isPublic || allowed, w.Code != 403, route)
	}
	w := send(s, "POST", "/entities/counter/a/b", "{}", "Authorization", "Bearer "+clientToken)
	assert.Equal(t, problem.BadEntityID, kindOf(problemIn(t, w)), "a mistake in the path is named")
}

func unreadableLetters() spec.DeadLettersView {
	return spec.DeadLettersView{Letters: []spec.DeadLetterView{
		{Type: "cart", Entity: "alice", Reason: "the state of cart/alice exists but cannot be read"},
	}}
}

func TestReadTokenSeesNoIDsInDeadLetters(t *testing.T) {
	c := config.HTTP{AdminToken: adminToken, ReadToken: readToken}
	s := httpapi.New(c, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
	httpapi.Handle(s, spec.DeadLetters, httpapi.Local(unreadableLetters))
	letters := func(token string) string {
		return send(s, "GET", "/cluster/dead-letters", "", "Authorization", "Bearer "+token).Body.String()
	}
	assert.Equal(t, 2, strings.Count(letters(adminToken), "alice"))
	assert.NotContains(t, letters(readToken), "alice")
	assert.Regexp(t, `"entity": ?""`, letters(readToken))
}

// TestForeignSites: without a token a page of another site can neither send (Origin) nor read (Host, DNS rebinding).
func TestForeignSites(t *testing.T) {
	any := func(c *config.HTTP) { c.Address, c.InsecureBind = "0.0.0.0:8080", true }
	named := func(c *config.HTTP) { c.Address = "localhost:8080" }
	token := func(c *config.HTTP) { c.AdminToken = adminToken }
	loopback := func(*config.HTTP) {}
	for _, tc := range []struct {
		name         string
		config       func(*config.HTTP)
		host, origin string
		ok           bool
	}{
		{"curl", loopback, "127.0.0.1:8080", "", true},
		{"by name", loopback, "localhost:8080", "", true},
		{"IPv6", loopback, "[::1]:8080", "", true},
		{"IPv6 without a port", loopback, "[::1]", "", true},
		{"no port", loopback, "localhost", "", true},
		{"a tunnel's port", loopback, "localhost:9000", "", true},
		{"another loopback address", loopback, "127.0.0.2:8080", "", true},
		{"capitals", loopback, "LOCALHOST:8080", "", true},
		{"by the configured name", named, "localhost:8080", "", true},
		{"own page", loopback, "127.0.0.1:8080", "http://127.0.0.1:8080", true},
		{"own page through a tunnel", loopback, "localhost:9000", "http://localhost:9000", true},

		{"rebinding", loopback, "evil.example:8080", "", false},
		{"rebinding, same origin", loopback, "evil.example:8080", "http://evil.example:8080", false},
		{"looks like loopback", loopback, "127.0.0.1.evil.example", "", false},
		{"looks like localhost", loopback, "localhost.evil.example", "", false},
		{"a public address", loopback, "192.0.2.1:8080", "", false},
		{"no host", loopback, "", "", false},
		{"another site's page", loopback, "127.0.0.1:8080", "https://evil.example", false},
		{"another port's page", loopback, "127.0.0.1:8080", "http://127.0.0.1:3000", false},
		{"sandboxed page", loopback, "127.0.0.1:8080", "null", false},
		{"a file", loopback, "127.0.0.1:8080", "file://", false},
		{"no URL", loopback, "127.0.0.1:8080", "http://%zz", false},

		{"open on purpose", any, "drover.example:8080", "", true},
		{"open on purpose, own page", any, "drover.example:8080", "http://drover.example:8080", true},
		{"open on purpose, another site's page", any, "drover.example:8080", "https://evil.example", false},
	} {
		for _, target := range []string{"GET /cluster/members", "POST /cluster/pause", "GET /healthz", "GET /nope"} {
			method, path, _ := strings.Cut(target, " ")
			header := []string{"Host", tc.host}
			if tc.origin != "" {
				header = append(header, "Origin", tc.origin)
			}
			n := &httpapitest.Node{}
			w := send(open(t, n, tc.config), method, path, "", header...)
			ok := tc.ok || tc.host == "" && path == "/healthz" // see TestProbesNeedNoHost
			assert.Equal(t, ok, w.Code != 403, "%s: %s: %d", tc.name, target, w.Code)
			if !ok {
				assert.Equal(t, problem.ForeignOrigin, kindOf(problemIn(t, w)))
				assert.Empty(t, n.Calls(), tc.name)
			}
		}
	}
	// A token is nothing that a browser adds by itself.
	w := send(open(t, &httpapitest.Node{}, token), "GET", "/cluster/members", "", "Host", "drover.example", "Origin",
		"https://dash.example", "Authorization", "Bearer "+adminToken)
	assert.Equal(t, 200, w.Code)
	assert.Empty(t, w.Header().Get("Access-Control-Allow-Origin"))
}

// HAProxy's health checks have no Host.
func TestProbesNeedNoHost(t *testing.T) {
	s := open(t, &httpapitest.Node{}, func(*config.HTTP) {})
	for _, path := range []string{"/healthz", "/readyz"} {
		assert.Equal(t, 200, send(s, "GET", path, "", "Host", "").Code, path)
		assert.Equal(t, 403, send(s, "GET", path, "", "Host", "evil.example").Code, path)
		assert.Equal(t, 403, send(s, "GET", path, "", "Host", "", "Origin", "https://evil.example").Code, path)
	}
	for _, path := range []string{"/ui", "/metrics", "/readyz/../metrics"} {
		assert.Equal(t, 403, send(s, "GET", path, "", "Host", "").Code, path)
	}
}

// TestTokensStayOutOfTheLog: not even the wrong ones are written.
func TestTokensStayOutOfTheLog(t *testing.T) {
	var log bytes.Buffer
	c := config.Default().HTTP
	c.AdminToken = adminToken
	s := httpapi.New(c, &httpapitest.Node{
		OnAsk: nil,
		Err:   assert.AnError,
	}, "v1", slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	send(s, "GET", "/cluster/members", "", "Authorization", "Bearer "+adminToken)
	send(s, "GET", "/cluster/members", "", "Authorization", "Bearer wrong-4711")
	assert.Contains(t, log.String(), "GET /cluster/members")
	assert.NotContains(t, log.String(), adminToken)
	assert.NotContains(t, log.String(), "4711")
}
