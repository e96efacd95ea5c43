package session

import (
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// RegionEvent happens to a region. Its method is exported because the region's package declares further ones.
type RegionEvent interface{ RegionEvent() }

// Events that the Session gives to regions, in a ToRegion.
type (
	// MemberCame: the map has the incarnation; it is told before the records of the same update. MemberGone: it has
	// left the map, and is fenced until it registers again.
	MemberCame struct{ Member sharding.Member }
	MemberGone struct{ Member sharding.Member }
	// MapChanged: records of this type that changed; Full replaces all.
	MapChanged struct {
		Revision sharding.Revision
		Full     bool
		Records  []protocol.ShardRecord
		Layout   *layout.Layout // nil unless the type has been doubled
	}
	// Covered: the lease covers, until Until, every owned (shard, epoch) granted at or before Revision.
	Covered struct {
		Revision sharding.Revision
		Until    sharding.Instant
	}
	// Ordered: StartShard, HandOff, KillShard or ShardHome that the session has let pass.
	Ordered struct{ Directive protocol.Directive }
	// LeaderReached: a coordinator may be asked again; the region repeats what it waits for.
	LeaderReached struct{}
	// RegionStopped: the region is to end. It stops its shards without handoff, deregisters, and from then on only
	// routes.
	RegionStopped struct{}
)

func (MemberCame) RegionEvent()    {}
func (MemberGone) RegionEvent()    {}
func (MapChanged) RegionEvent()    {}
func (Covered) RegionEvent()       {}
func (Ordered) RegionEvent()       {}
func (LeaderReached) RegionEvent() {}
func (RegionStopped) RegionEvent() {}
