package events

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// tellHealth reports each change of a member's conditions.
func (n *Narrator) tellHealth(h *protocol.SetHealth) {
	switch before := n.conditionsOf(h.Member); {
	case slices.Equal(before, h.Conditions):
	case len(h.Conditions) == 0:
		n.tell(ofNode(NodeHealthy, h.Member, "Node %s is healthy again.", ""))
	case len(before) == 0:
		n.tell(ofNode(NodeUnhealthy, h.Member, "Node %s is unhealthy.", describeConditions(h.Conditions)))
	default:
		n.tell(ofNode(NodeUnhealthy, h.Member, "Node %s is still unhealthy.", describeConditions(h.Conditions)))
	}
}

func (n *Narrator) conditionsOf(who sharding.Member) protocol.Conditions {
	for _, m := range n.members {
		if m.Member == who {
			return m.Conditions
		}
	}
	return nil
}

// whyUnhealthy returns a node's conditions after a space, or "".
func (n *Narrator) whyUnhealthy(node sharding.NodeID) string {
	for _, m := range n.members {
		if m.Member.Node == node && len(m.Conditions) > 0 {
			return " " + describeConditions(m.Conditions)
		}
	}
	return ""
}

func describeConditions(conditions protocol.Conditions) string {
	var parts []string
	for _, c := range conditions {
		parts = append(parts, fmt.Sprintf("%s (%s)", c.Message, c.Fault))
	}
	return fmt.Sprintf("Cause: %.1000s.", strings.Join(parts, "; "))
}
