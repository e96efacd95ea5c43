package node

import (
	"context"

	"github.com/droverhq/drover/internal/api/audit"
)

// openAudit opens the destinations of audit records.
func (n *Node) openAudit(_ context.Context, s *startup) error {
	s.auditLog = audit.NewLog(n.self.Node, n.cfg.Log.AuditFile, n.logs)
	s.add("the audit log", func() error { s.auditLog.Flush(); return nil })
	version := func() uint8 {
		_, active := n.data.Following()
		return active
	}
	s.auditEvents = audit.NewPublisher(n.raft, version, n.calls, &n.mux)
	return nil
}

// auditor returns the function that takes the records of the HTTP server.
func (n *Node) auditor(s *startup) func(audit.Record) {
	return func(r audit.Record) {
		r.Time, r.Cluster = n.clock.Now(), n.dir.Cluster().String()
		s.auditLog.Write(r)
		s.auditEvents.Publish(r)
	}
}
