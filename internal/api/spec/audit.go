package spec

import (
	"fmt"
	"maps"
	"slices"
)

// Unaudited is the Route.Audit of an operation that neither changes the cluster nor reads states in bulk.
const Unaudited = "-"

// AuditDetailer is a request or a reply that adds to the audit record, which has only the path and the query
// otherwise. The detail must contain no state and no secret.
type AuditDetailer interface{ AuditDetail() string }

// AuditDetail implements AuditDetailer.
func (r *DrainNodesRequest) AuditDetail() string { return fmt.Sprint("nodes ", r.Nodes) }

// AuditDetail implements AuditDetailer.
func (v ChangeView) AuditDetail() string { return v.Outcome }

// AuditDetail implements AuditDetailer.
func (v ChangesView) AuditDetail() (detail string) {
	counts := map[string]int{}
	for _, e := range v.Entities {
		counts[e.Outcome]++
	}
	for _, outcome := range slices.Sorted(maps.Keys(counts)) {
		detail += fmt.Sprintf("%d %s, ", counts[outcome], outcome)
	}
	return fmt.Sprintf("%s%d unchanged", detail, v.Unchanged)
}

// AuditDetail implements AuditDetailer.
func (v ImportView) AuditDetail() string {
	return fmt.Sprintf("%d created, %d replaced, %d unchanged, %d conflicts, %d rejected",
		v.Created, v.Replaced, v.Unchanged, v.Conflicts, v.Rejected)
}

// AuditDetail implements AuditDetailer.
func (v StrategyView) AuditDetail() string {
	if v.Shadow != nil {
		return "active " + v.Digest + ", shadow " + v.Shadow.Digest
	}
	return "active " + v.Digest
}

// AuditDetail implements AuditDetailer. The URLs of a view have no query.
func (v ServiceView) AuditDetail() string {
	detail := "active " + v.Active.Digest + v.Active.URL
	if v.Shadow != nil {
		detail += ", shadow " + v.Shadow.Digest + v.Shadow.URL
	}
	return detail
}
