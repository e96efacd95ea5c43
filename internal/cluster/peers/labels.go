package peers

import (
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
)

// LabelsOf returns what a selector sees of a registered member.
func LabelsOf(r *protocol.MemberRecord) selector.Labels {
	return selector.Labels{Name: string(r.Member.Node), Zone: r.Info.Zone, Tags: r.Info.Tags}
}

// HoldsNothing reports whether require forbids a member every type that it hosts. It is false for one that hosts none,
// which is a coordinator on purpose.
func HoldsNothing(r *protocol.MemberRecord) bool {
	return len(r.Hosts) > 0 && len(r.Forbidden) == len(r.Hosts)
}
