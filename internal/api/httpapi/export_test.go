package httpapi

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
)

// Kinds lists every kind, sorted.
func Kinds() []problem.Kind {
	var out []problem.Kind
	for k := range kinds {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// Status is a kind's HTTP status.
func Status(k problem.Kind) int { return kinds[k].status }

// Routes lists "METHOD /pattern".
func Routes() []string {
	var out []string
	for i := range routes {
		out = append(out, routes[i].method+" "+routes[i].pattern)
	}
	return out
}

// Declarations returns what the reference page shows of each route.
func Declarations() (out []spec.Route) {
	for _, r := range routes {
		out = append(out, spec.Route{
			Method: r.method, Pattern: r.pattern, Access: r.access,
			Summary: r.summary, Query: r.query, Status: r.status,
		})
	}
	return out
}

// Replies gives a value of each type of reply.
func Replies() []any {
	var out []any
	for i := range routes {
		for _, v := range []any{routes[i].reply, routes[i].inPlace} {
			if v != nil && reflect.TypeOf(v).Kind() == reflect.Struct {
				out = append(out, v)
			}
		}
	}
	return out
}

// Reply answers a GET with a value.
func Reply(w http.ResponseWriter, v any) error {
	if shards, ok := v.(spec.ShardsView); ok {
		v = shardsText{shards}
	}
	c := &call{w: w, r: httptest.NewRequest(http.MethodGet, "/", http.NoBody), turn: new(sync.Mutex)}
	return c.json(http.StatusOK, v)
}

// SetLimits replaces the limits that a server has derived from the machine, before it serves.
func (s *Server) SetLimits(connections, bodies, replies int64) {
	s.conns.max, s.bodies.max, s.replies.max = connections, bodies, replies
}

// Saturate makes the processors count as saturated for a second.
func (s *Server) Saturate() {
	s.conns.saturation.mu.Lock()
	defer s.conns.saturation.mu.Unlock()
	s.conns.saturation.processors.Observe(instant(), time.Second)
}

// EndRound makes the next request wait at the gate.
func (s *Server) EndRound() { s.conns.gate.credit.Store(0) }

// Usage gives the open connections, and the bytes of bodies and replies that count against the budgets.
func (s *Server) Usage() (connections, bodies, replies int64) {
	used := func(b *budget) int64 {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.used
	}
	return s.conns.open.Load(), used(s.bodies), used(s.replies)
}

// AuditActions returns what each route with admin access declares, by "METHOD /pattern".
func AuditActions() map[string]string {
	actions := map[string]string{}
	for _, r := range routes {
		if r.access == admin {
			actions[r.method+" "+r.pattern] = r.audit
		}
	}
	return actions
}
