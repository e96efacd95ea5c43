package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Data streams the states of a type. It takes as long as it needs.
type Data interface {
	// Export writes whole lines. After an error they are incomplete.
	Export(ctx context.Context, r spec.ExportRequest, to io.Writer) error
}

// HandleData sets what serves the routes of Data. Call it before the server is used.
func (s *Server) HandleData(d Data) { s.data = d }

var dataProblems = []problem.Kind{problem.UnknownType, problem.NotDurable, problem.Conflict, problem.Unavailable}

var dataRoutes = []route{
	{
		method:  http.MethodGet,
		pattern: "/cluster/data/{type}/export",
		access:  admin,
		summary: "Stream the states of a type as of one point in time, one JSON line per entity; on failure, the " +
			"last line has the problem under error, and the connection is aborted",
		query: []param{
			{Name: "prefix", Doc: "only ids that begin with it"},
			{Name: "log", Doc: "1 adds the entries of each entity's log", OneOf: []string{"0", "1"}},
		},
		status:   200,
		reply:    textOf(spec.JSONLines),
		problems: dataProblems,
		ownTime:  true,
		handle:   (*Server).export,
	},
}

func (s *Server) export(c *call) error {
	r := spec.ExportRequest{
		Type: sharding.TypeName(c.params[0]), Prefix: c.query.Get("prefix"), Log: c.query.Get("log") == "1",
	}
	c.w.Header().Set("Content-Type", spec.JSONLines)
	c.w.Header()["Cache-Control"] = noStore
	body := &begunWriter{Writer: s.bulkOf(c)}
	err := s.withTypes(r.Type, s.data.Export(c.r.Context(), r, body))
	if err != nil && body.begun {
		_, _ = body.Write(slices.Concat([]byte(spec.ExportFailure), bodyOf(err).text(), []byte("}\n"))) // best effort
	}
	return err
}

// begunWriter notes whether the status of a response has been sent.
type begunWriter struct {
	io.Writer
	begun bool
}

func (w *begunWriter) Write(p []byte) (int, error) {
	w.begun = true
	return w.Writer.Write(p)
}
