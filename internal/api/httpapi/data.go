package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Data streams the states of a type. It takes as long as it needs.
type Data interface {
	// Export writes whole lines. After an error they are incomplete. An empty write reports progress without a line.
	Export(ctx context.Context, r spec.ExportRequest, to io.Writer) error
	// Import reads JSON Lines. After an error, some of them may have been imported.
	Import(ctx context.Context, r spec.ImportRequest, from io.Reader) (spec.ImportView, error)
}

// HandleData sets what serves the routes of Data. Call it before the server is used.
func (s *Server) HandleData(d Data) { s.data = d }

var dataProblems = []problem.Kind{problem.UnknownType, problem.NotDurable, problem.Conflict, problem.Unavailable}

var dataRoutes = []route{
	{
		method:  http.MethodGet,
		pattern: "/cluster/data/{type}/export",
		audit:   "entity.export",
		bulk:    true,
		access:  admin,
		summary: "Stream the states of a type as of one point in time, one JSON line per entity; on failure, the " +
			"last line has the problem under error, and the connection is aborted",
		query: []param{
			{Name: "prefix", Doc: "only ids that begin with it"},
			{Name: "written_by", Doc: "only entities that this release has written, with their state before that"},
			{Name: "log", Doc: "1 adds the entries of each entity's log", OneOf: []string{"0", "1"}},
			{Name: "alarms", Doc: "1 adds each entity's alarms", OneOf: []string{"0", "1"}},
			{
				Name: "summary", OneOf: []string{"0", "1"},
				Doc: "1 adds the line leftBehind, which counts the alarms, logEntries and pending work not exported",
			},
			{
				Name: "framed", OneOf: []string{"0", "1"},
				Doc: `1 adds empty lines while nothing is found, and the last line {"end":true} on success`,
			},
		},
		status:   200,
		reply:    textOf(spec.JSONLines),
		problems: dataProblems,
		ownTime:  true,
		handle:   (*Server).export,
	},
	{
		method:  http.MethodPost,
		pattern: "/cluster/data/{type}/import",
		audit:   "entity.import",
		bulk:    true,
		access:  admin,
		summary: "Load states from JSON Lines. Equal states are skipped, so repeating the request resumes it",
		query: []param{
			{Name: "overwrite", Doc: "1 replaces states that differ", OneOf: []string{"0", "1"}},
			{Name: "log", Doc: "1 also imports log entries", OneOf: []string{"0", "1"}},
			{Name: "alarms", Doc: "1 also imports alarms", OneOf: []string{"0", "1"}},
			{Name: "version", Doc: "the version of the states whose lines name none"},
			{Name: "dry_run", Doc: "1 reports the outcomes, and changes nothing", OneOf: []string{"0", "1"}},
		},
		body:     []media{{spec.JSONLines, nil, "lines as an export has them, of any number"}},
		status:   200,
		reply:    spec.ImportView{},
		problems: append([]problem.Kind{problem.EntityError, problem.UnknownOutcome}, dataProblems...),
		ownTime:  true,
		handle:   (*Server).importStates,
	},
}

func (s *Server) export(c *call) error {
	r := spec.ExportRequest{
		Type: sharding.TypeName(c.params[0]), Prefix: c.query.Get("prefix"), Log: c.query.Get("log") == "1",
		WrittenBy: c.query.Get("written_by"),
		Alarms:    c.query.Get("alarms") == "1", Summary: c.query.Get("summary") == "1",
	}
	c.w.Header().Set("Content-Type", spec.JSONLines)
	c.w.Header()["Cache-Control"] = noStore
	body := &exportWriter{to: s.bulkOf(c), framed: c.query.Get("framed") == "1"}
	err := s.withTypes(r.Type, s.data.Export(c.r.Context(), r, body))
	if err != nil && body.begun {
		_, _ = body.Write(slices.Concat([]byte(spec.ExportFailure), bodyOf(err).text(), []byte("}\n"))) // best effort
	} else if err == nil && body.framed {
		_, err = io.WriteString(body, spec.ExportEnd)
	}
	return err
}

func (s *Server) importStates(c *call) error {
	r := spec.ImportRequest{
		Type:      sharding.TypeName(c.params[0]),
		Overwrite: c.query.Get("overwrite") == "1", DryRun: c.query.Get("dry_run") == "1",
		Log: c.query.Get("log") == "1", Alarms: c.query.Get("alarms") == "1",
	}
	if text := c.query.Get("version"); text != "" {
		version, err := strconv.ParseInt(text, 10, 31)
		if err != nil || version < 1 {
			return &problem.Error{
				Kind:   problem.BadRequest,
				Detail: "parameter version is " + problem.Quote(text) + ": want a whole number from 1",
			}
		}
		r.Version = int(version)
	}
	b := s.bulkOf(c)
	view, err := s.data.Import(c.r.Context(), r, b)
	_ = b.conn.SetWriteDeadline(time.Now().Add(readTimeout)) // see bulk
	if p := problemOf(s.withTypes(r.Type, err)); err != nil && p.Kind != problem.Internal {
		b.refuse(p)
		return nil
	} else if err != nil {
		return err
	}
	return c.json(http.StatusOK, view)
}

// exportWriter is the body of an export.
type exportWriter struct {
	to     io.Writer
	framed bool
	begun  bool // the status has been sent
}

func (w *exportWriter) Write(p []byte) (n int, err error) {
	if len(p) > 0 {
		w.begun = true
		n, err = w.to.Write(p)
	} else if w.framed {
		w.begun = true
		_, err = io.WriteString(w.to, "\n")
	}
	return n, err
}
