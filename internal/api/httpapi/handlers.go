package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func (s *Server) healthz(c *call) error {
	c.bytes(http.StatusOK, "text/plain; charset=utf-8", []byte("ok\n"))
	return nil
}

func (s *Server) readyz(c *call) error {
	v := s.node.Ready()
	v.Conditions, v.Warnings = orEmpty(v.Conditions), orEmpty(v.Warnings)
	if !v.Ready {
		return c.json(http.StatusServiceUnavailable, v)
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) metrics(c *call) error {
	promhttp.HandlerFor(prometheus.Gatherers{s.node.Metrics(), s.registry}, promhttp.HandlerOpts{}).ServeHTTP(c.w, c.r)
	return nil
}

func (s *Server) openapi(c *call) error {
	c.bytes(http.StatusOK, "application/json", s.description())
	return nil
}

func (s *Server) members(c *call) error {
	v, err := s.node.Members(c.r.Context())
	if err != nil {
		return err
	}
	v.Members, v.Warnings, v.WaitsFor = orEmpty(v.Members), orEmpty(v.Warnings), orEmpty(v.WaitsFor)
	for i := range v.Members {
		v.Members[i].Roles = orEmpty(v.Members[i].Roles)
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) leader(c *call) error {
	v, err := s.node.Leader(c.r.Context())
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) shards(c *call) error {
	t, err := s.oneType(sharding.TypeName(c.query.Get("type")))
	if err != nil {
		return err
	}
	v, err := s.node.Shards(c.r.Context(), t)
	if err != nil {
		return err
	}
	v.Regions, v.Warnings = orEmpty(v.Regions), orEmpty(v.Warnings)
	return c.json(http.StatusOK, shardsText{v})
}

func (s *Server) explain(c *call) error {
	t, n, err := s.shardOf(c.params)
	if err != nil {
		return err
	}
	v, err := s.node.Explain(c.r.Context(), t, n)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) moveShard(c *call) error {
	t, n, err := s.shardOf(c.params)
	if err != nil {
		return err
	}
	to := sharding.NodeID(c.query.Get("node"))
	if v, err := s.node.Explain(c.r.Context(), t, n); err == nil && v.Node == to && v.State == protocol.Homed.String() {
		return c.json(http.StatusOK, v) // there is nothing to do
	}
	return c.done(http.StatusAccepted, s.node.MoveShard(c.r.Context(), t, n, to))
}

func (s *Server) pinShard(c *call) error {
	t, n, err := s.shardOf(c.params)
	if err != nil {
		return err
	}
	return c.done(http.StatusNoContent, s.node.PinShard(c.r.Context(), t, n, sharding.NodeID(c.query.Get("node"))))
}

func (s *Server) recoverShard(c *call) error {
	t, n, err := s.shardOf(c.params)
	if err != nil {
		return err
	}
	if c.query.Get(acceptDataLoss) != "1" {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "this declares the shard's state lost, with everything else on the same disk",
			Hint:   "if that disk will never be back, send ?" + acceptDataLoss + "=1",
		}
	}
	return c.done(http.StatusNoContent, s.node.RecoverShard(c.r.Context(), t, n))
}

func (s *Server) strategies(c *call) error {
	v, err := s.node.Strategies(c.r.Context())
	if err != nil {
		return err
	}
	v.Strategies = orEmpty(v.Strategies)
	for i := range v.Strategies {
		v.Strategies[i].Drift = orEmpty(v.Strategies[i].Drift)
	}
	return c.json(http.StatusOK, v)
}

func (s *Server) deadLetters(c *call) error {
	v := s.node.DeadLetters()
	v.Letters = orEmpty(v.Letters)
	if s.guard.check(c.r, admin) != nil { // the read token sees no entity
		for i := range v.Letters {
			v.Letters[i].hideEntity()
		}
	}
	return c.json(http.StatusOK, v)
}

// hideEntity removes the entity's ID, which a storage error in the reason repeats as TYPE/ID.
func (l *DeadLetterView) hideEntity() {
	if l.Entity != "" {
		l.Reason = strings.ReplaceAll(l.Reason, string(l.Type)+"/"+l.Entity, string(l.Type)+"/…")
		l.Entity = ""
	}
}

func (s *Server) drain(c *call) error {
	node, on := sharding.NodeID(c.query.Get("node")), c.query.Get("on") != "false"
	if !c.query.Has("type") {
		return c.done(http.StatusAccepted, s.node.Drain(c.r.Context(), node, on))
	}
	t := sharding.TypeName(c.query.Get("type"))
	if t == "" { // such as an unset variable, which must not drain everything
		return &problem.Error{Kind: problem.BadRequest, Detail: "parameter type is empty",
			Hint: "name a type, or leave the parameter out to drain the whole node"}
	}
	if _, err := s.oneType(t); err != nil {
		return err
	}
	return c.done(http.StatusAccepted, s.node.DrainType(c.r.Context(), node, t, on))
}

func (s *Server) leave(c *call) error {
	return c.done(http.StatusAccepted, s.node.Leave(c.r.Context()))
}

func (s *Server) forget(c *call) error {
	return c.done(http.StatusNoContent, s.node.Forget(c.r.Context(), sharding.NodeID(c.query.Get("node"))))
}

func (s *Server) pause(c *call) error {
	return c.done(http.StatusNoContent, s.node.Pause(c.r.Context(), true))
}

func (s *Server) resume(c *call) error {
	return c.done(http.StatusNoContent, s.node.Pause(c.r.Context(), false))
}

// done answers a request that has no result.
func (c *call) done(status int, err error) error {
	if err != nil {
		return err
	}
	return c.empty(status)
}

// oneType checks a type's name; the empty one means the only type there is.
func (s *Server) oneType(t sharding.TypeName) (sharding.TypeName, error) {
	types := s.node.Types()
	if t == "" && len(types) == 1 {
		return types[0], nil
	}
	if t == "" && len(types) > 1 {
		return "", &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "there is more than one type",
			Hint:   "name one: ?type=" + string(types[0]),
			Known:  names(types),
		}
	}
	for _, known := range types {
		if known == t {
			return t, nil
		}
	}
	return "", &problem.Error{
		Kind:   problem.UnknownType,
		Detail: "no node hosts a type " + quote(string(t)),
		Hint:   typesHint(types),
		Known:  names(types),
	}
}

func typesHint(types []sharding.TypeName) string {
	if len(types) == 0 {
		return "add a [[type]] to node.toml and start the node again"
	}
	return "use one that there is, or add a [[type]] to node.toml"
}

func (s *Server) shardOf(ps params) (sharding.TypeName, sharding.ShardID, error) {
	t, err := s.oneType(sharding.TypeName(ps[0]))
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(ps[1], 10, 32)
	if err != nil {
		return "", 0, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: quote(ps[1]) + " is not a shard: want its number, from 0",
		}
	}
	return t, sharding.ShardID(n), nil
}

func names(types []sharding.TypeName) []string {
	out := make([]string, len(types))
	for i, t := range types {
		out[i] = string(t)
	}
	return out
}

// orEmpty makes JSON say [] and not null.
func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}
