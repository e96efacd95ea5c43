package httpapi

import (
	"encoding/json"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// EntityName names an entity in a reply.
type EntityName struct {
	Type sharding.TypeName `json:"type"`
	ID   string            `json:"id"` // bytes that are not UTF-8 are replaced
	// EscapedID is the exact id, percent-encoded for use in a path.
	EscapedID string `json:"escapedId"`
}

// plainID matches the ids that can be printed in a table and pasted into a shell as they are.
var plainID = regexp.MustCompile(`^[\pL\pN_/.:@+,][\pL\pN_/.:@+,=-]*$`)

// Shown returns the id if it is plain, and otherwise its escaped form.
func (n EntityName) Shown() string {
	if plainID.MatchString(n.ID) {
		return n.ID
	}
	return n.EscapedID
}

// EntityView describes a durable entity.
type EntityView struct {
	EntityName
	Kind   string `json:"kind"`
	Exists bool   `json:"exists"` // it has a state
	// State is absent if it is too large, unreadable or not representable in JSON. StateText then has its beginning.
	State      json.RawMessage `json:"state,omitempty" schema:"any"`
	StateText  string          `json:"stateText,omitempty"`
	StateBytes int             `json:"stateBytes"`
	Unreadable string          `json:"unreadable,omitempty"` // why it refuses all commands
	Open       int             `json:"open"`                 // all work, including what Work leaves out
	Stuck      int             `json:"stuck"`
	Work       []WorkView      `json:"work"`
	LastError  string          `json:"lastError,omitempty"`
}

// WorkView is an alarm, a Send, an effect or an answer that is not finished. Times are RFC 3339, in UTC.
type WorkView struct {
	Number       uint64 `json:"number"`
	Kind         string `json:"kind" oneOf:"alarm,send,effect,answer"`
	Name         string `json:"name"`
	To           string `json:"to,omitempty"`
	Message      string `json:"message,omitempty"`
	Status       string `json:"status" oneOf:"waiting,running,parked,skipping"`
	Due          string `json:"due,omitempty"`
	Tries        int    `json:"tries"` // failed attempts in a row
	FailingSince string `json:"failingSince,omitempty"`
	Error        string `json:"error,omitempty"`
}

// SkipView is the entity after a skip.
type SkipView struct {
	Done bool `json:"done"` // false: the receiver of the Send has yet to confirm the skip
	EntityView
}

// These routes are not below /entities, where an id with an unescaped slash would turn a message into an operation.
var entityAdminRoutes = []route{
	{
		method:   http.MethodGet,
		pattern:  "/cluster/entities/{type}/{id}",
		access:   admin,
		summary:  "Show the state and pending work of a durable entity. The id is one escaped path segment",
		status:   200,
		reply:    EntityView{},
		problems: administering(),
		handle:   (*Server).inspectEntity,
	},
	{
		method:  http.MethodDelete,
		pattern: "/cluster/entities/{type}/{id}",
		access:  admin,
		summary: "Delete the state, events and alarms of a durable entity, even if they cannot be read",
		query: []param{
			{name: acceptDataLoss, doc: "1: the state is lost for good", required: true, oneOf: []string{"1"}},
		},
		status:   200,
		reply:    EntityView{},
		problems: administering(),
		handle:   (*Server).deleteEntity,
	},
	{
		method:   http.MethodPost,
		pattern:  "/cluster/entities/{type}/{id}/retry",
		access:   admin,
		summary:  "Retry the parked work of a durable entity now; the reply does not wait for the attempt",
		query:    []param{{name: "work", doc: "number of the work item; default: all"}},
		status:   200,
		reply:    EntityView{},
		problems: administering(problem.UnknownWork),
		handle:   (*Server).retryWork,
	},
	{
		method:  http.MethodPost,
		pattern: "/cluster/entities/{type}/{id}/skip",
		access:  admin,
		summary: "Skip one work item; 202 if the receiver of a Send has not yet confirmed the skip",
		query: []param{
			{name: "work", doc: "the number of the work", required: true},
			{name: "force", doc: "1 skips a Send without asking its receiver, which may have applied it",
				oneOf: []string{"0", "1"}},
		},
		status:   200,
		also:     []int{202},
		reply:    SkipView{},
		problems: administering(problem.UnknownWork),
		handle:   (*Server).skipWork,
	},
}

func administering(more ...problem.Kind) []problem.Kind {
	return append(more, problem.BadEntityID, problem.UnknownType, problem.NotDurable, problem.EntityError,
		problem.Unavailable, problem.UnknownOutcome)
}

func (s *Server) inspectEntity(c *call) error {
	return s.administer(c, func(a entityadmin.Admin, k entityadmin.Key, _ uint64) (keeper.Report, error) {
		return a.Inspect(c.r.Context(), k)
	})
}

func (s *Server) deleteEntity(c *call) error {
	return s.administer(c, func(a entityadmin.Admin, k entityadmin.Key, _ uint64) (keeper.Report, error) {
		return a.Delete(c.r.Context(), k)
	})
}

func (s *Server) retryWork(c *call) error {
	return s.administer(c, func(a entityadmin.Admin, k entityadmin.Key, work uint64) (keeper.Report, error) {
		return a.Retry(c.r.Context(), k, work)
	})
}

type entityOp func(a entityadmin.Admin, k entityadmin.Key, work uint64) (keeper.Report, error)

func (s *Server) administer(c *call, op entityOp) error {
	k, work, err := c.entityAndWork()
	if err != nil {
		return err
	}
	r, err := op(s.node.EntityAdmin(), k, work)
	if err != nil {
		return s.withTypes(k.Type, err)
	}
	return c.json(http.StatusOK, entityView(k, r))
}

func (s *Server) skipWork(c *call) error {
	k, work, err := c.entityAndWork()
	if err != nil {
		return err
	}
	r, done, err := s.node.EntityAdmin().Skip(c.r.Context(), k, work, c.query.Get("force") == "1")
	if err != nil {
		return s.withTypes(k.Type, err)
	}
	status := http.StatusOK
	if !done {
		status = http.StatusAccepted
	}
	return c.json(status, SkipView{Done: done, EntityView: entityView(k, r)})
}

// entityAndWork reads the entity from the path, and the work number from the query; without one it is 0.
func (c *call) entityAndWork() (k entityadmin.Key, work uint64, err error) {
	k = entityadmin.Key{Type: sharding.TypeName(c.params[0]), ID: c.params[1]}
	if err := sharding.CheckEntityID(k.ID); err != nil {
		return k, 0, err
	}
	work, err = c.positive("work", 0, math.MaxUint64, "the number that drover entity inspect shows")
	return k, work, err
}

// positive reads a query parameter between 1 and most.
func (c *call) positive(name string, absent, most uint64, want string) (uint64, error) {
	if !c.query.Has(name) {
		return absent, nil
	}
	n, err := strconv.ParseUint(c.query.Get(name), 10, 64)
	if err != nil || n == 0 || n > most {
		return 0, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter " + name + " is " + quote(c.query.Get(name)) + ": want " + want,
		}
	}
	return n, nil
}

// entityName escapes more than a path needs, so that the escaped id is also one word in a shell, and never a flag.
func entityName(k entityadmin.Key) EntityName {
	escaped := strings.ReplaceAll(url.QueryEscape(k.ID), "+", "%20")
	if strings.IndexAny(escaped, ".-~") == 0 {
		escaped = "%" + strings.ToUpper(strconv.FormatUint(uint64(escaped[0]), 16)) + escaped[1:]
	}
	return EntityName{Type: k.Type, ID: k.ID, EscapedID: escaped}
}

func entityView(k entityadmin.Key, r keeper.Report) EntityView {
	return EntityView{
		EntityName: entityName(k), Kind: r.Kind, Exists: r.Exists,
		State: r.State, StateText: r.StateText, StateBytes: r.StateBytes, Unreadable: r.Unreadable,
		Open: r.Open, Stuck: r.Stuck, Work: workViews(r.Work), LastError: r.LastError,
	}
}

func workViews(work []keeper.Work) []WorkView {
	text := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.UTC().Format(time.RFC3339Nano)
	}
	views := make([]WorkView, len(work))
	for i, w := range work {
		views[i] = WorkView{
			Number: w.Number, Kind: w.Kind, Name: w.Name, To: w.To, Message: w.Message, Status: w.Status,
			Due: text(w.Due), Tries: w.Tries, FailingSince: text(w.Since), Error: w.Error,
		}
	}
	return views
}
