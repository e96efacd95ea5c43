package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// kinds gives each kind its status and title, and the next step that is named where a problem names
// none of its own. What an entity answers is between it and whoever asked, and likewise of a routee.
var kinds = map[problem.Kind]struct {
	status int
	title  string
	hint   string
}{
	problem.BadRequest: {http.StatusBadRequest, "The request is invalid",
		"GET /openapi.json describes every request"},
	problem.BadEntityID: {http.StatusBadRequest, "The entity id is empty or too long",
		"an id has 1 to 1 024 bytes: use a hash of a longer one"},
	problem.BadMessage: {http.StatusBadRequest, "The message is invalid",
		"correct the request, and send it again"},
	problem.Unauthorized: {http.StatusUnauthorized, "A token is needed", "send Authorization: Bearer …, with a " +
		"token of http.tokens"},
	problem.Forbidden: {http.StatusForbidden, "The token does not allow this", "use the admin token"},
	problem.ForeignOrigin: {http.StatusForbidden, "The request comes from another site",
		"use the host 127.0.0.1 or localhost, or set http.tokens.admin"},
	problem.NotFound: {http.StatusNotFound, "There is no such route", "GET /openapi.json lists the routes"},
	problem.UnknownType: {http.StatusNotFound, "No node hosts this type",
		"use an existing type, or add a [[type]] to node.toml"},
	problem.UnknownNode: {http.StatusNotFound, "There is no such node", "drover cluster members and GET " +
		"/cluster/members list the nodes"},
	problem.UnknownShard: {http.StatusNotFound, "There is no such shard",
		"drover cluster shards and GET /cluster/shards say how many there are; they are numbered from 0"},
	problem.UnknownModule: {http.StatusNotFound, "The cluster has no such module", "send the module itself"},
	problem.UnknownRouter: {http.StatusNotFound, "There is no such router",
		"add a [[router]] to this node's node.toml, or ask another node"},
	problem.UnknownWork: {http.StatusNotFound, "The entity has no such work",
		"drover entity inspect lists the entity's work, with numbers"},
	problem.NotDurable: {http.StatusConflict, "The entity does not support this operation",
		"only kinds made with package durable have stored state and work: send this entity a message instead"},
	problem.MethodNotAllowed: {http.StatusMethodNotAllowed, "The method is not allowed for this path",
		"the Allow header lists the allowed methods"},
	problem.Conflict: {http.StatusConflict, "The state of the cluster does not allow it now",
		"change the request or what prevents it; see drover cluster members, cluster shards and strategy list"},
	problem.LogReplaced: {http.StatusConflict, "The log has been replaced",
		"discard what you have read of it, and read it again from the start"},
	problem.TooLarge: {http.StatusRequestEntityTooLarge, "The body is too large",
		"send less: docs/reference/http.md lists the limits"},
	problem.Moved: {http.StatusMisdirectedRequest, "Another node owns the shard",
		"update your map, and send the request to the address in http"},
	problem.Ask: {http.StatusMisdirectedRequest, "The shard is being handed to another node",
		"send this request to the address in http, and keep your map"},
	problem.EntityError: {http.StatusUnprocessableEntity, "The entity answered with an error", ""},
	problem.RouteeError: {http.StatusUnprocessableEntity, "The routee answered with an error", ""},
	problem.NoRoutees: {http.StatusServiceUnavailable, "No node can accept the message",
		"check which nodes are up, and their roles: drover cluster members"},
	problem.NoRoutee: {http.StatusServiceUnavailable, "The selected node has no such routee",
		"register one on every node that the router may select, or give the router a role"},
	problem.Busy: {http.StatusServiceUnavailable, "The selected node is busy",
		"it was not executed: send it again later, or start more nodes"},
	problem.Throttled: {http.StatusTooManyRequests, "The worker calls too often", "call again after 100 ms"},
	problem.RefusedStrategy: {http.StatusUnprocessableEntity, "The strategy is refused",
		"the old one stays active; drover strategy check finds such errors without a cluster"},
	problem.Untrusted: {http.StatusUnprocessableEntity, "A node's configuration does not allow this strategy",
		"the old one stays active; see digest and signing_keys in node.toml, and docs/strategies/deploying.md"},
	problem.RefusedCode: {http.StatusUnprocessableEntity, "The service's code is refused",
		"nothing has changed; test the code with drover service check"},
	problem.Unavailable: {http.StatusServiceUnavailable, "Temporarily unavailable",
		"it was not executed: send it again"},
	problem.Left: {http.StatusServiceUnavailable, "This node has left the cluster", "ask another node"},
	problem.UnknownOutcome: {http.StatusGatewayTimeout, "Timed out; the outcome is unknown",
		"check whether it took effect, or retry with the same Idempotency-Key"},
	problem.NotYet: {http.StatusNotImplemented, "Not available yet", "leave it out, or upgrade to a release " +
		"that supports it"},
	problem.Internal: {http.StatusInternalServerError, "Internal error", "its log has the cause"},
}

const overloadHint = "it was not executed: retry later, or with a longer timeout; drover cluster top shows the cause"

// problemOf turns any error into what the client is told. Only a *problem.Error
// chooses its own words; an error that nobody foresaw says nothing.
func problemOf(err error) *problem.Error {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		if _, known := kinds[p.Kind]; known {
			return p
		}
	}
	if r, ok := errors.AsType[*redirect](err); ok {
		return &problem.Error{Kind: r.kind, Detail: r.Error()}
	}
	if e, ok := errors.AsType[*sharding.EntityError](err); ok {
		return &problem.Error{Kind: problem.EntityError, Detail: e.Text, Code: e.Code}
	}
	switch {
	case errors.Is(err, sharding.ErrNoType):
		return &problem.Error{Kind: problem.UnknownType, Detail: err.Error()}
	case errors.Is(err, sharding.ErrEntityID):
		return &problem.Error{Kind: problem.BadEntityID, Detail: err.Error()}
	case errors.Is(err, sharding.ErrBadMessage):
		return &problem.Error{Kind: problem.BadMessage, Detail: err.Error()}
	case errors.Is(err, sharding.ErrOverloaded):
		return &problem.Error{Kind: problem.Unavailable, Detail: err.Error(), Overloaded: true, Hint: overloadHint}
	case errors.Is(err, sharding.ErrUnavailable):
		return &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
	case errors.Is(err, sharding.ErrGone):
		return &problem.Error{Kind: problem.UnknownOutcome, Detail: err.Error()}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return &problem.Error{
			Kind:   problem.UnknownOutcome,
			Detail: "the request timed out: it may have been executed",
		}
	}
	return &problem.Error{Kind: problem.Internal, Detail: "an unexpected error occurred on the node"}
}

// maxDetail is how many bytes of a detail are sent: it may repeat what the client sent, which may have megabytes.
const maxDetail = 2048

// detailOf gives the detail as it is sent. What an entity or routee answered is left whole: it is no repetition.
func detailOf(p *problem.Error) string {
	if len(p.Detail) <= maxDetail || p.Kind == problem.EntityError || p.Kind == problem.RouteeError {
		return p.Detail
	}
	return strings.ToValidUTF8(p.Detail[:maxDetail], "") + "…"
}

// writeProblem sends the problem of an error as an application/problem+json body (RFC 9457).
func writeProblem(w http.ResponseWriter, err error) {
	p := problemOf(err)
	if rec, ok := w.(*recorder); ok {
		rec.problem = p.Kind.String()
	}
	h := w.Header()
	h.Set("Content-Type", wire.ProblemType)
	h.Set("Cache-Control", "no-store")
	after := p.RetryAfter
	if after == 0 && (p.Kind == problem.Unavailable || p.Kind == problem.Busy || p.Kind == problem.NoRoutees) {
		after = time.Second
	}
	if after > 0 {
		h.Set("Retry-After", strconv.FormatInt(max(1, int64((after+time.Second-1)/time.Second)), 10))
	}
	if p.Kind == problem.Unauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="drover"`)
	}
	body := bodyOf(err)
	b := body.text()
	h.Set("Content-Length", strconv.Itoa(len(b)+1))
	w.WriteHeader(body.Status)
	w.Write(append(b, '\n')) // the client may be gone
}

// bodyOf returns the problem of an error as it is sent.
func bodyOf(err error) problemBody {
	p := problemOf(err)
	k := kinds[p.Kind]
	body := problemBody{
		Type:     p.Kind.Type(),
		Title:    k.title,
		Status:   k.status,
		Detail:   detailOf(p),
		Code:     p.Code,
		Hint:     cmp.Or(p.Hint, k.hint),
		Findings: p.Findings,
		Known:    p.Known,

		Overloaded: p.Overloaded,
		Mailbox:    p.Mailbox,
	}
	if r, ok := errors.AsType[*redirect](err); ok {
		body.Shard, body.Node, body.HTTP, body.Epoch = &r.shard, r.to.Name, r.to.HTTP, r.epoch
	}
	return body
}

// problemBody is a problem as it is sent.
type problemBody wire.Problem

// text returns the body as one line of JSON.
func (b problemBody) text() []byte {
	text, err := marshal(b)
	if err != nil { // text, numbers and slices of them: cannot be
		return []byte(`{}`)
	}
	return text
}
