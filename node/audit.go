package node

import (
	"context"
	"errors"

	"github.com/droverhq/drover/internal/api/audit"
)

// openAudit opens the destinations of audit records.
func (n *Node) openAudit(_ context.Context, s *startup) error {
	s.auditLog = audit.NewLog(n.self.Node, n.cfg.Log.AuditFile, n.dir.Path("audit.position"), n.logs)
	s.add("the audit log", func() error {
		if !s.auditLog.Flush() {
			n.log.Error("the latest audit records are lost, because their destination is blocked")
		}
		return nil
	})
	s.auditEvents = audit.NewPublisher(n.raft, n.calls, &n.mux)
	return nil
}

// connectAudit takes the records of the HTTP server.
func (n *Node) connectAudit(s *startup) {
	publish := func(r audit.Record) audit.Record {
		r.Time, r.Cluster = n.clock.Now(), n.dir.Cluster().String()
		s.auditEvents.Publish(r)
		return r
	}
	n.http.Audit = func(r audit.Record) { s.auditLog.Write(publish(r)) }
	n.http.CommitAudit = func(r audit.Record) error {
		_, err := s.prober.Now() // repurge selects purges by their time
		return errors.Join(err, s.auditLog.Commit(publish(r)))
	}
}
