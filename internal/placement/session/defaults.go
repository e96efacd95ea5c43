package session

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// Under cluster version 13 the log drops the parts of a registration that only version 14 records. So a node that has
// such parts registers again once that version is active.

// defaults says what the last Register has lost to the cluster version.
type defaults struct {
	announced uint8 // the newest version that a Leading has named
	dropped   bool  // it said something that only version 14 records
}

// offerRegions returns the regions for a Register.
func (s *Session) offerRegions() []protocol.RegionInfo {
	leavesDefaults := func(g protocol.RegionInfo) bool {
		o := s.cfg.Offers[g.Type]
		return g.DefaultStandby || g.DefaultMinReplicas || g.Findings.Stated || o.EnforcesByDefault ||
			o.Offer == OfferedOnceActivated ||
			g.Workers != nil && (g.Workers.MaxNames > 0 || g.Workers.PrepareTimeout > 0)
	}
	s.defaults.dropped = !s.defaultsActive() &&
		(s.cfg.Info.BootstrapsAlone || slices.ContainsFunc(s.cfg.Regions, leavesDefaults))
	regions := s.cfg.Regions[:0:0]
	for _, g := range s.cfg.Regions {
		if offered, ok := s.cfg.Offers[g.Type].apply(g, s.defaultsActive()); ok {
			regions = append(regions, offered)
		}
	}
	return regions
}

func (s *Session) defaultsActive() bool {
	return max(s.active, s.defaults.announced) >= protocol.VersionOfSafeDefaults
}

// reviewDefaults registers again if the version now lets the log record more.
func (s *Session) reviewDefaults() {
	if s.defaults.dropped && s.defaultsActive() {
		s.register()
	}
}
