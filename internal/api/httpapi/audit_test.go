package httpapi_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
)

// Each admin operation declares its audit record, and leaves it whether it is allowed or not.
func TestAdminOperationsAreAudited(t *testing.T) {
	s := open(t, &httpapitest.Node{}, func(c *config.HTTP) { c.AdminToken = adminToken })
	s.SetTokens(config.Tokens{
		Admin: []config.Secret{adminToken}, Read: []config.Secret{readToken},
		Names: map[config.Secret]string{adminToken: "ada"},
	})
	var last audit.Record
	s.Audit = func(r audit.Record) { last = r }
	seen := map[string]bool{}
	for route, action := range httpapi.AuditActions() {
		require.NotEmpty(t, action, "%s declares no audit record: set Audit to an action, or to Unaudited", route)
		method, path, _ := strings.Cut(strings.NewReplacer("{", "", "}", "").Replace(route), " ")
		if action == spec.Unaudited {
			if method != "GET" { // a simulation, and the messages of applications
				assert.Contains(t, []string{"POST /cluster/plan", "POST /routers/{name}"}, route)
			}
			continue
		}
		assert.False(t, seen[action], "two routes declare %s", action)
		seen[action] = true
		for token, want := range map[string]audit.Record{
			adminToken: {Role: "admin", Token: "ada", Outcome: audit.Rejected, Problem: "bad-request"},
			readToken:  {Role: "read", Outcome: audit.Denied, Problem: "forbidden"},
			"wrong":    {Outcome: audit.Denied, Problem: "unauthorized"},
		} {
			send(s, method, path+"?token=misplaced", "", "Authorization", "Bearer "+token)
			want.Action, want.Method, want.Target, want.From = action, method, path, "192.0.2.1"
			assert.Equal(t, want, last)
		}
	}
}
