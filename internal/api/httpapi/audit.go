package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// newAuditRecord returns the record of a request without its outcome, or nil if the route is not audited.
func (s *Server) newAuditRecord(r *http.Request, route *route, ps params) *audit.Record {
	if s.Audit == nil || route == nil || route.audit == "" || route.audit == spec.Unaudited {
		return nil
	}
	record := &audit.Record{
		Action: route.audit, From: hostOf(r.RemoteAddr), Method: r.Method, Target: route.target(ps, r.URL.Query()),
		ForwardedFor: strings.Join(r.Header.Values("X-Forwarded-For"), ", "),
	}
	record.Role, record.Token = s.guard.identify(r)
	if len(ps) > 0 && slices.Contains(s.Types(), sharding.TypeName(ps[0])) {
		record.Type = sharding.TypeName(ps[0])
	}
	return record
}

// target returns the escaped path and the declared parameters. Any other parameter might be a misplaced secret.
func (r *route) target(ps params, given url.Values) string {
	segments := strings.Split(r.pattern, "/")
	for i, segment := range segments {
		if strings.HasPrefix(segment, "{") {
			segments[i], ps = spec.Segment(ps[0]), ps[1:]
		}
	}
	query := url.Values{}
	for _, p := range r.query {
		if given.Has(p.Name) && p.Name != "after" { // a cursor is long, and means nothing to a reader
			query.Set(p.Name, given.Get(p.Name))
		}
	}
	return strings.TrimSuffix(strings.Join(segments, "/")+"?"+query.Encode(), "?")
}

// noteDetail adds what a request or a reply says of itself to the audit record.
func (c *call) noteDetail(v any) {
	if d, ok := v.(spec.AuditDetailer); ok && c.audit != nil {
		c.audit.Detail = d.AuditDetail()
		if c.query.Get("dry_run") == "1" {
			c.audit.Detail = "dry run: " + c.audit.Detail
		}
	}
}

// auditStart records the start of a stream, which would leave no trace if the node crashed before its end.
func (s *Server) auditStart(c *call, route *route) {
	if c.audit != nil && route.bulk {
		c.audit.Outcome = audit.Started
		s.Audit(*c.audit)
	}
}

// commitPurge makes the record of a successful purge durable before the reply, so that it can be repeated after a
// restore. It does nothing for other requests.
func (s *Server) commitPurge(c *call, reply any) error {
	if c.audit == nil || s.CommitAudit == nil {
		return nil
	}
	if _, isPurge := c.audit.Purge(); !isPurge {
		return nil
	}
	c.noteDetail(reply)
	record := *c.audit
	record.Outcome, c.audit = audit.OK, nil
	if err := s.CommitAudit(record); err != nil {
		return &problem.Error{
			Kind: problem.UnknownOutcome,
			Detail: "the purge has taken effect but has no reliable audit record, so a restore could undo it: " +
				err.Error(),
			Hint: "repeat the purge on another node, or after you repair this node's log.audit_file or log",
		}
	}
	return nil
}

// endAudit records the outcome of a request.
func (s *Server) endAudit(c *call, reply *recorder, aborted bool) {
	if c.audit == nil {
		return
	}
	switch {
	case aborted || reply.status >= http.StatusInternalServerError:
		c.audit.Outcome = audit.Failed
	case reply.status == http.StatusUnauthorized || reply.status == http.StatusForbidden:
		c.audit.Outcome = audit.Denied
	case reply.status >= http.StatusBadRequest:
		c.audit.Outcome = audit.Rejected
	default:
		c.audit.Outcome = audit.OK
	}
	c.audit.Problem = reply.problem // not its text, which may quote a state
	s.Audit(*c.audit)
}
