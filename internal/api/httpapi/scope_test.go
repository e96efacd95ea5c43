package httpapi_test

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

const scopedToken = "a-token-with-a-scope"

func tokensWith(scope config.Scope) config.Tokens {
	return config.Tokens{
		Client: []config.Secret{scopedToken}, Scopes: map[config.Secret]*config.Scope{scopedToken: &scope},
	}
}

func TestScopesOnEveryRoute(t *testing.T) {
	var document struct{ Paths map[string]map[string]any }
	require.NoError(t, json.Unmarshal(send(open(t, &httpapitest.Node{}), "GET", "/openapi.json", "").Body.Bytes(),
		&document))
	require.Contains(t, document.Paths, "/batches/{type}")
	for _, scope := range []config.Scope{
		{Types: []string{"counter"}}, {Prefix: "a:"}, {ReadOnly: true},
		{Types: []string{"counter"}, Prefix: "a:", ReadOnly: true},
	} {
		for path, methods := range document.Paths {
			for method := range methods {
				for _, to := range [][2]string{{"counter", "a:1"}, {"counter", "ab:1"}, {"counter2", "a:1"}} {
					checkScopedRoute(t, scope, strings.ToUpper(method), path, to[0], to[1])
				}
			}
		}
	}
}

// checkScopedRoute expects a route to be public, or to serve exactly the scope if the full client token may use it, or
// else to refuse.
func checkScopedRoute(t *testing.T, scope config.Scope, method, path, typ, id string) {
	n := &httpapitest.Node{
		Known: []sharding.TypeName{"counter", "counter2"},
		OnAsk: func(context.Context, httpapi.Message) ([]byte, error) { return []byte("\x011"), nil },
	}
	s, tokens := open(t, n), tokensWith(scope)
	tokens.Client = append(tokens.Client, "full")
	s.SetTokens(tokens)
	target, body := strings.NewReplacer("{type}", typ, "{id}", id).Replace(path), ""
	isMap := path == "/cluster/map/{type}"
	switch {
	case method == "POST":
		body = `{"id":"` + id + `","message":{"add":1},"key":"k"}` + "\n"
	case method == "PATCH":
		body = `{"delete":["` + id + `"]}`
	case strings.HasSuffix(path, "/watch"):
		target += "?command=1"
	case !isMap && !strings.Contains(path, "{id}"):
		target += "?prefix=" + id
	}
	status := func(token string) int {
		w := send(s, method, target, body, "Authorization", "Bearer "+token, "Content-Type", "application/x-ndjson")
		if strings.HasPrefix(w.Body.String(), `{"index":0,"status":403`) {
			return 403
		}
		return w.Code
	}
	got := status(scopedToken)
	told := n.Told()
	want := status("full")
	within := (scope.Types == nil || slices.Contains(scope.Types, typ)) &&
		(isMap || strings.HasPrefix(id, scope.Prefix))
	if status("") == 401 {
		require.Contains(t, []int{200, 403}, want, "the test needs a valid request for %s %s", method, path)
		if !within || method == "PATCH" && scope.ReadOnly {
			want = 403
		}
	}
	require.Equal(t, want, got, "%+v: %s %s", scope, method, target)
	if got != 200 || method != "POST" {
		require.Empty(t, told, target)
		return
	}
	require.Len(t, told, 1, target)
	assert.Equal(t, scope.ReadOnly, keeper.HasFormat(told[0].Payload, keeper.FormatRead), target)
	assert.True(t, !scope.ReadOnly || told[0].Command.Seq == 0, "a read has no key")
}

func TestScopeSpellings(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	s.SetTokens(tokensWith(config.Scope{Types: []string{"counter"}, Prefix: "a:", ReadOnly: true}))
	for request, want := range map[string]int{
		"GET /entities/%63ounter/%61%3A1/log":       200,
		"GET /entities/counter/a%253A1/log":         403,
		"HEAD /entities/counter/A:1/log":            403,
		"GET /entities/counter":                     403,
		"GET /entities/counter?prefix=a":            403,
		"GET /entities/counter?prefix=a:&prefix=b:": 400,
		"GET /indexes//x?prefix=a:":                 403,
		"POST /entities/counter/a:1?mode=tell":      403,
		"POST /entities/counter/a:1?mode=start":     403,
		"GET /nothing":                              404,
	} {
		method, target, _ := strings.Cut(request, " ")
		assert.Equal(t, want, send(s, method, target, "", "Authorization", "Bearer "+scopedToken).Code, request)
	}
}

// The refusal must not offer routes that the token cannot use either.
func TestScopedTokenOnAnOperatorsRoute(t *testing.T) {
	s := open(t, &httpapitest.Node{})
	s.SetTokens(tokensWith(config.Scope{Work: true}))
	w := send(s, "GET", "/cluster/members", "", "Authorization", "Bearer "+scopedToken)
	assert.Equal(t, 403, w.Code)
	assert.NotContains(t, w.Body.String(), "/entities")
}

func TestWatchEndsWithItsScope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, quietStreams{&httpapitest.Node{}})
		s.SetTokens(tokensWith(config.Scope{Prefix: "a"}))
		ended := make(chan *httptest.ResponseRecorder)
		go func() {
			ended <- send(s, "GET", "/entities/counter/a/watch?command=1", "", "Authorization", "Bearer "+scopedToken)
		}()
		synctest.Wait()
		s.SetTokens(tokensWith(config.Scope{Prefix: "b"}))
		assert.Regexp(t, `^data: 1\n\nevent: problem\ndata: .*"status":403`, (<-ended).Body.String())
	})
}
