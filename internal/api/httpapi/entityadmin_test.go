package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
)

const ada = "/cluster/entities/counter/ada"

// Each route makes its request, replies as /openapi.json says, and tells the read token nothing.
func TestEntityAdminRoutes(t *testing.T) {
	doc := description(t)
	for _, tc := range []struct {
		method, target, schema, has string
		calls                       []string
	}{
		{"GET", ada, "Entity", `"state":41`, nil},
		{"GET", "/cluster/entities/counter/broken", "Entity", `"unreadable":"a text`, nil},
		{"POST", ada + "/retry", "Entity", `"failingSince":"2026-`, []string{`retry counter "ada" 0 false`}},
		{"POST", ada + "/retry?work=7", "Entity", `"stuck":1`, []string{`retry counter "ada" 7 false`}},
		{"POST", ada + "/skip?work=7&force=0", "Skip", `"done":true`, []string{`skip counter "ada" 7 false`}},
		{"POST", ada + "/skip?work=7&force=1", "Skip", `"done":true`, []string{`skip counter "ada" 7 true`}},
		{"DELETE", ada + "?accept_data_loss=1", "Entity", `"exists":false`, []string{`delete counter "ada" 0 false`}},
		{"GET", "/cluster/stuck", "Stuck", `"silentNodes":[{"node":"c"`, nil},
		{"POST", "/cluster/stuck/retry?limit=1", "Retried", `"work":1,"entities":1`,
			[]string{fmt.Sprintf("retry counter %q 0 false", httpapitest.OddID)}},
	} {
		n := &httpapitest.Node{}
		s := open(t, n, func(c *config.HTTP) { c.AdminToken, c.ReadToken = adminToken, readToken })
		w := send(s, tc.method, tc.target, "", "Authorization", "Bearer "+readToken)
		assert.Equal(t, problem.Forbidden, kindOf(problemIn(t, w)), tc.target)

		w = send(s, tc.method, tc.target, "", "Authorization", "Bearer "+adminToken)
		require.Equal(t, 200, w.Code, "%s: %s", tc.target, w.Body)
		assert.Contains(t, w.Body.String(), tc.has, tc.target)
		assert.Equal(t, tc.calls, n.Calls(), tc.target)
		var v any
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &v))
		assert.Empty(t, violations(doc, schemaOf(doc, tc.schema), v, tc.target))
	}
}

func TestEntityAdminErrors(t *testing.T) {
	for request, want := range map[string]problem.Kind{
		"GET /cluster/entities/nope/a":                               problem.UnknownType,
		"GET /cluster/entities/counter/":                             problem.BadEntityID,
		"GET /cluster/entities/counter/" + strings.Repeat("x", 1025): problem.BadEntityID,
		"GET /cluster/entities/counter/a/b":                          problem.NotFound,
		"GET /cluster/entities/counter/plain":                        problem.NotDurable,
		"GET /cluster/entities/counter/down":                         problem.UnknownOutcome,
		"DELETE " + ada:                                              problem.BadRequest,
		"DELETE " + ada + "?accept_data_loss=0":                      problem.BadRequest,
		"POST " + ada + "/retry?work=9":                              problem.UnknownWork,
		"POST " + ada + "/retry?work=0":                              problem.BadRequest,
		"POST " + ada + "/retry?work=":                               problem.BadRequest,
		"POST " + ada + "/skip":                                      problem.BadRequest,
		"POST " + ada + "/skip?work=-1":                              problem.BadRequest,
		"POST " + ada + "/skip?work=9":                               problem.UnknownWork,
		"POST /cluster/entities/nope/a/skip?work=7":                  problem.UnknownType,
		"GET /cluster/stuck?type=nope":                               problem.UnknownType,
		"GET /cluster/stuck?limit=1001":                              problem.BadRequest,
		"POST /cluster/stuck/retry?after=YQ":                         problem.BadRequest,
		// The routes for messages have no operations.
		"POST /entities/counter/ada/retry": problem.BadEntityID,
		"DELETE /entities/counter/ada":     problem.MethodNotAllowed,
	} {
		method, target, _ := strings.Cut(request, " ")
		n := &httpapitest.Node{}
		assert.Equal(t, want, kindOf(problemIn(t, send(open(t, n), method, target, ""))), request)
		assert.Empty(t, n.Calls(), request)
	}
	w := send(open(t, &httpapitest.Node{NotReady: true}), "GET", "/cluster/stuck", "")
	assert.Equal(t, problem.Unavailable, kindOf(problemIn(t, w)))
}

// The escaped id of a reply names the same entity in a path, and is one word in a shell.
func TestEscapedIDs(t *testing.T) {
	for _, id := range []string{httpapitest.OddID, "..", "a/retry", "50%", "a+b", "$x&y", "~", "é"} {
		n := &httpapitest.Node{}
		var v spec.EntityView
		w := send(open(t, n), "GET", "/cluster/entities/counter/"+url.PathEscape(id), "")
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &v))
		assert.Regexp(t, `^[%\w][%\w.-]*$`, v.EscapedID)
		send(open(t, n), "POST", "/cluster/entities/counter/"+v.EscapedID+"/retry", "")
		assert.Equal(t, []string{fmt.Sprintf("retry counter %q 0 false", id)}, n.Calls())
	}
}
