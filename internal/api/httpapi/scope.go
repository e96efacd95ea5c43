package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The node that receives a request enforces its token's scope. It checks types and IDs before it forwards anything.
// Only the entity knows which commands read, so a read-only token's messages travel in keeper.FormatRead, as those of
// watches do.

// checkScope returns the problem of a request that leaves a scope. A route that is not listed here is refused.
func checkScope(scope *config.Scope, c *call) *problem.Error {
	r, route, ps := c.r, c.route, c.params
	if route == nil {
		return nil // no handler runs
	}
	if route.forWorkers && !scope.Work {
		return errNoWorkerScope
	}
	if scope.Work && !route.forWorkers && route.pattern != "/cluster/map/{type}" {
		return outOfScope("the calls of workers, and the shard map")
	}
	var denied *problem.Error
	switch route.method + " " + route.pattern {
	case "POST /workers/{type}", "GET /workers/{type}", "GET /workers/{type}/{id}":
	case "POST /entities/{type}/{id}":
		if mode := r.URL.Query().Get("mode"); scope.ReadOnly && mode != "" && mode != "ask" {
			return outOfScope("asks that read, not mode " + quote(mode))
		}
		denied = checkID(scope, ps[1])
	case "GET /entities/{type}/{id}/watch", "GET /entities/{type}/{id}/log":
		denied = checkID(scope, ps[1])
	case "GET /entities/{type}", "GET /indexes/{type}/{index}", "GET /indexes/{type}/{index}/count":
		denied = checkID(scope, r.URL.Query().Get("prefix"))
		if denied != nil {
			denied.Hint = "pass a prefix that begins with it"
		}
	case "POST /entities/{type}", "POST /batches/{type}": // call.confine checks each line
	case "PATCH /shards/{type}", "GET /shards/{type}": // confineNames checks the names
		if scope.ReadOnly && route.method != http.MethodGet {
			return outOfScope("reading")
		}
	case "GET /cluster/map/{type}": // it has no IDs, and routingMap leaves out the names of others
	default:
		return outOfScope("requests for entities")
	}
	if len(scope.Types) > 0 && !slices.Contains(scope.Types, ps[0]) {
		return outOfScope("the types " + strings.Join(scope.Types, ", "))
	}
	return denied
}

var errNoWorkerScope = &problem.Error{
	Kind: problem.Forbidden, Detail: "a worker needs a token with the scope work",
	Hint: `add "allow work types=TYPE for TOKEN as NAME" to http.tokens.client_file`,
}

func checkID(scope *config.Scope, id string) *problem.Error {
	if strings.HasPrefix(id, scope.Prefix) {
		return nil
	}
	return outOfScope("IDs that begin with " + quote(scope.Prefix))
}

func outOfScope(allowed string) *problem.Error {
	return &problem.Error{
		Kind: problem.Forbidden, Detail: "the token's scope allows only " + allowed,
		Hint: "use a token with a wider scope",
	}
}

// checkEnforceable returns an error unless the cluster can enforce the scope of a request that checkScope has passed.
func (s *Server) checkEnforceable(c *call, route *route) error {
	if err := s.node.CheckScopes(); err != nil {
		return err
	}
	reachesEntity := route.sends || strings.Contains(route.pattern, "{id}")
	if !c.scope.ReadOnly || !reachesEntity {
		return nil
	}
	t := sharding.TypeName(c.params[0])
	supported, err := s.node.SupportsReads(c.r.Context(), t)
	if err != nil || supported {
		return s.withTypes(t, err)
	}
	return outOfScope("reading, and type " + quote(string(t)) + " is not durable, so it cannot discard a change")
}

// confine applies the request's scope to a message. A read loses its key, which could fetch the reply of a write.
func (c *call) confine(m *Message) error {
	if c.scope == nil {
		return nil
	}
	if denied := checkID(c.scope, m.Entity); denied != nil {
		return denied
	}
	if c.scope.ReadOnly {
		m.Payload, m.Command = slices.Concat([]byte{byte(keeper.FormatRead)}, m.Payload), protocol.Command{}
	}
	return nil
}

// confineNames applies the token to a request about named shards. It does nothing for other requests.
func (s *Server) confineNames(c *call, request any) error {
	r, is := request.(spec.Confiner)
	if !is {
		return nil
	}
	mayEdit := s.guard.checkWith(c.tokens, c, client) == nil && (c.scope == nil || !c.scope.ReadOnly)
	for _, name := range r.Confine(mayEdit) {
		if c.scope != nil && !strings.HasPrefix(name, c.scope.Prefix) {
			denied := outOfScope("names that begin with " + quote(c.scope.Prefix))
			denied.Hint = "use only such names, and list them with that prefix"
			return denied
		}
	}
	return nil
}
