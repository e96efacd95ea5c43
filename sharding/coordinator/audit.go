package coordinator

import (
	"slices"

	"github.com/droverhq/drover/sharding/protocol"
)

// RecordAudit puts summaries of audit records into the log.
type RecordAudit struct{ Body protocol.Audit }

func (RecordAudit) request() {}

// maxAuditText bounds the texts of one summary, in bytes.
const maxAuditText = 1024

func (s *State) recordAudit(q RecordAudit) (*protocol.Entry, Result) {
	if err := protocol.KindAudit.Allowed(s.version); err != nil {
		return nil, refuse(CodeRefused, "%v", err)
	}
	tooLong := func(r protocol.AuditedRequest) bool {
		return len(r.Action)+len(r.Outcome)+len(r.Role)+len(r.Token)+len(r.From)+len(r.Type) > maxAuditText
	}
	if len(q.Body.Requests) > protocol.MaxAuditedRequests || slices.ContainsFunc(q.Body.Requests, tooLong) {
		return nil, refuse(CodeRefused, "the audit records are too large")
	}
	return &protocol.Entry{Kind: protocol.KindAudit, Audit: &q.Body}, Result{}
}
