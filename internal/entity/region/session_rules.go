package region

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// Under cluster version 13 the log drops the parts of a registration that only version 14 records. So a node that has
// such parts registers again once that version is active.

// sessionRules says what the last Register has lost to the cluster version.
type sessionRules struct {
	announced       uint8 // the newest version that a Leading has named
	defaultsDropped bool  // it said something that only version 14 records
}

// offerRegions returns the regions for a Register.
func (s *Session) offerRegions() []protocol.RegionInfo {
	leavesDefaults := func(g protocol.RegionInfo) bool { return g.DefaultStandby || g.DefaultMinReplicas }
	s.rules.defaultsDropped = !s.defaultsActive() &&
		(s.cfg.Info.BootstrapsAlone || slices.ContainsFunc(s.cfg.Regions, leavesDefaults))
	return s.cfg.Regions
}

func (s *Session) defaultsActive() bool {
	return max(s.active, s.rules.announced) >= protocol.VersionOfSafeDefaults
}

// reviewRules registers again if the version now lets the log record more.
func (s *Session) reviewRules() {
	if s.rules.defaultsDropped && s.defaultsActive() {
		s.register()
	}
}
