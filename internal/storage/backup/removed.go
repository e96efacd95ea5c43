package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// noteUnhosted classifies a persistent type that no member hosts, and reports whether it is removed. A backup omits
// only such types, so this needs evidence that no node has the type any more.
func (v *Survey) noteUnhosted(s *metadata.State, name sharding.TypeName, known []sharding.NodeID) (removed bool) {
	u, members := s.Usage(name, known), s.Members()
	embedded := s.Persistence(name) == protocol.PersistEmbedded
	if !u.Tracked {
		for _, node := range s.StoreNodes(name) {
			if !slices.ContainsFunc(members, func(m protocol.MemberRecord) bool { return m.Member.Node == node }) {
				u.Absent = append(u.Absent, node)
			}
		}
	}
	for _, node := range u.Absent {
		v.Absent = append(v.Absent, string(node))
	}
	slices.Sort(v.Absent)
	v.Absent = slices.Compact(v.Absent)
	switch {
	case !u.Unused() || len(members) == 0:
		return false
	case !u.Tracked && !embedded:
		v.Unverified = append(v.Unverified, name)
		return false
	}
	v.Removed = append(v.Removed, name)
	return true
}

func (v Survey) unverifiedError() error {
	t := v.Unverified[0]
	return conflict("start a node that hosts the type; if you no longer need its state, "+
		"run drover cluster drop-type "+string(t),
		"no running node hosts %s, and the cluster cannot tell whether the type was removed or its hosts are down", t)
}

// namingAbsent adds the absent nodes to the error of a type that no member hosts.
func (v Survey) namingAbsent(t sharding.TypeName, err error) error {
	if err == nil || len(v.Hosts[t]) > 0 || len(v.Absent) == 0 {
		return err
	}
	return &problem.Error{
		Kind: problem.Unavailable,
		Detail: fmt.Sprintf("%s; no running node hosts %s, but an absent node may: %s", problem.Detail(err), t,
			strings.Join(v.Absent, ", ")),
		Hint: "start each absent node, or run drover cluster forget NODE if it is gone for good; " +
			"then run the same command again",
	}
}

// Warnings names the types that backups leave out, or fail on. It is empty without a leader.
func (s *Service) Warnings(ctx context.Context) (warnings []string) {
	var v Survey
	_ = s.queryLeader(ctx, callSurvey, nil, &v) // Survey would wait for the clock
	for _, t := range v.Removed {
		warnings = append(warnings, fmt.Sprintf("type %s is in the node.toml of no running node: its state is kept, "+
			"but is not served or backed up; add the type again, or delete it with drover cluster drop-type %[1]s", t))
	}
	for _, t := range v.Unverified {
		warnings = append(warnings, fmt.Sprintf("type %s is in the node.toml of no running node, and backups fail: "+
			"start a node that hosts it, or delete it with drover cluster drop-type %[1]s", t))
	}
	return warnings
}
