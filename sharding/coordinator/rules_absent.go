package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A node that stops keeps its replicas on its disk. Its store remembers its labels, so that they still count as
// violations.

// storeLabels are the labels that the node of a store had when it was last deregistered. They are replaced and never
// changed.
type storeLabels struct {
	Zone string            `cbor:"0,keyasint,omitempty"`
	Tags map[string]string `cbor:"1,keyasint,omitempty"`
}

// rememberLabels precedes the deregistration of a member.
func (s *State) rememberLabels(n uint32) {
	if at := s.numbers[s.storeAt(n)]; at != 0 && s.version >= protocol.VersionOfRecovery {
		labels := s.labelsOf(n)
		s.stores[at-1].labels = &storeLabels{Zone: labels.Zone, Tags: labels.Tags}
	}
}

// isForbidden reports whether the remembered labels of a store break some rules.
func (at *store) isForbidden(under selector.Rules) bool {
	return at.labels != nil && !at.lost &&
		!under.Permits(selector.Labels{Name: string(at.node), Zone: at.labels.Zone, Tags: at.labels.Tags})
}

// absentViolations returns the replicas on the absent nodes that were forbidden when they left, or are to give their
// replicas up.
func (s *State) absentViolations(t *typeState, under selector.Rules, confirms bool) (violations []RuleViolation) {
	var nodes []sharding.NodeID
	byNode, byStore := map[sharding.NodeID]*RuleViolation{}, map[sharding.Incarnation]*RuleViolation{}
	for i := range s.stores {
		at := &s.stores[i]
		_, confirmed := slices.BinarySearch(t.rules.Confirmed, at.node)
		if !confirmed && !at.isForbidden(under) || s.newest(at.node) != 0 {
			continue
		}
		if byNode[at.node] == nil {
			byNode[at.node] = &RuleViolation{Node: at.node, Draining: confirmed || confirms}
			nodes = append(nodes, at.node)
		}
		byStore[at.id] = byNode[at.node]
	}
	for i := 0; i < len(t.store) && len(nodes) > 0; i++ {
		if t.store[i] == 0 {
			continue
		}
		owner := &s.stores[t.store[i]-1]
		if v := byStore[owner.id]; v != nil {
			v.Shards++
		}
		for k := 0; t.copies[i] != nil && k < len(t.copies[i].Set); k++ {
			if v := byStore[t.copies[i].Set[k]]; v != nil && v.Node != owner.node {
				v.Standbys++
			}
		}
	}
	for _, node := range sortedNodes(nodes) {
		if v := byNode[node]; v.Shards+v.Standbys > 0 {
			violations = append(violations, *v)
		}
	}
	return violations
}
