package httpapi

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/droverhq/drover/internal/api/spec"
)

func (s *Server) healthz(c *call) error {
	c.bytes(http.StatusOK, "text/plain; charset=utf-8", []byte("ok\n"))
	return nil
}

func (s *Server) metrics(c *call) error {
	promhttp.HandlerFor(prometheus.Gatherers{s.node.Metrics(), s.registry}, promhttp.HandlerOpts{}).ServeHTTP(c.w, c.r)
	return nil
}

func (s *Server) openapi(c *call) error {
	c.bytes(http.StatusOK, "application/json", s.description())
	return nil
}

// done answers a request that has no result.
func (c *call) done(status int, err error) error {
	if err != nil {
		return err
	}
	return c.empty(status)
}

// Types returns the entity types that the node knows.
func (s *Server) Types() spec.Types { return s.node.Types() }
