package admin

import (
	"slices"

	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// SinglePoints returns the single points of failure of the quorum, and of each type in this node's file.
func (a *memberAPI) SinglePoints(voters []sharding.Incarnation) []spec.SinglePointsView {
	domains := plan.NewDomains(slices.DeleteFunc(slices.Clone(a.peers.Registered()),
		func(m protocol.MemberRecord) bool { return !a.peers.IsUp(m.Member) }))
	views := []spec.SinglePointsView{domains.Quorum(voters)}
	for _, g := range a.regions {
		if g.Persistence != protocol.PersistEmbedded {
			views = append(views, domains.Type(g.Type, nil))
			continue
		}
		shards, _ := a.shardMap.Records(g.Type)
		views = append(views, domains.Type(g.Type, session.Allocated(shards)))
	}
	return views
}
