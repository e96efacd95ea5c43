package region

import (
	"slices"

	"github.com/droverhq/drover/sharding/protocol"
)

// Before cluster version 9 the log cannot hold placement rules, and a leader drops them without a word. A new type
// would then be placed on forbidden nodes. So a node withholds a type with rules until that version is active. A type
// that the cluster has already is registered, because its shards must stay available.
//
// The same holds for co-location and shard keys, except that no type can have had a key separator before.
// A proxy type is withheld in the same way until version 11, and a worker type until version 13.

// sessionRules says what the last Register did about rules.
type sessionRules struct {
	announced uint8 // the newest version that a Leading has named
	withheld  int   // regions that it left out
	dropped   bool  // it was sent before version 9

	findingsDropped bool // it said something about findings before version 11
	defaultsDropped bool // it said something that only version 14 records
	tooNew          int  // how many proxy types and worker types it left out
}

func (s *Session) hasRules() bool {
	return slices.ContainsFunc(s.cfg.Regions, func(g protocol.RegionInfo) bool { return g.HasRules() })
}

func (s *Session) rulesActive() bool {
	return max(s.active, s.rules.announced) >= protocol.VersionOfRules
}

// awaitsVersion reports whether a registration should wait for a leader to speak, and so be complete at once.
func (s *Session) awaitsVersion() bool { return s.term == 0 && (s.hasRules() || s.countTooNew() > 0) }

// isTooNew reports whether a region is of a kind that the active version lacks.
func (s *Session) isTooNew(g protocol.RegionInfo) bool {
	active := max(s.active, s.rules.announced)
	return g.ExternalState && active < protocol.VersionOfProxies ||
		g.Workers != nil && active < protocol.VersionOfWorkers
}

func (s *Session) countTooNew() (n int) {
	for _, g := range s.cfg.Regions {
		if s.isTooNew(g) {
			n++
		}
	}
	return n
}

func (s *Session) admissibleRegions() []protocol.RegionInfo {
	regions := s.cfg.Regions
	if s.countTooNew() > 0 {
		regions = slices.DeleteFunc(slices.Clone(regions), s.isTooNew)
	}
	if s.rulesActive() || !s.hasRules() {
		return regions
	}
	return slices.DeleteFunc(slices.Clone(regions), func(g protocol.RegionInfo) bool {
		return g.KeySeparator != "" || g.HasRules() && s.types[g.Type] == nil && !slices.Contains(s.cfg.Stored, g.Type)
	})
}

// offerRegions returns the regions for a Register.
func (s *Session) offerRegions() []protocol.RegionInfo {
	regions := s.admissibleRegions()
	s.rules.withheld, s.rules.dropped = len(s.cfg.Regions)-len(regions), s.hasRules() && !s.rulesActive()
	s.rules.tooNew = s.countTooNew()
	s.rules.findingsDropped = !s.findingsActive() && slices.ContainsFunc(regions, func(g protocol.RegionInfo) bool {
		return !g.Findings.IsZero() || g.Rejection.Reason != ""
	})
	leavesDefaults := func(g protocol.RegionInfo) bool { return g.DefaultStandby || g.DefaultMinReplicas }
	s.rules.defaultsDropped = !s.defaultsActive() &&
		(s.cfg.Info.BootstrapsAlone || slices.ContainsFunc(regions, leavesDefaults))
	return regions
}

func (s *Session) defaultsActive() bool {
	return max(s.active, s.rules.announced) >= protocol.VersionOfSafeDefaults
}

func (s *Session) findingsActive() bool {
	return max(s.active, s.rules.announced) >= protocol.VersionOfFindings
}

// reviewRules registers again if the version or the map now lets the node offer more.
func (s *Session) reviewRules() {
	if s.rules.findingsDropped && s.findingsActive() || s.rules.defaultsDropped && s.defaultsActive() ||
		s.rules.tooNew > 0 && s.countTooNew() < s.rules.tooNew ||
		s.rules.dropped && (s.rulesActive() || len(s.cfg.Regions)-len(s.admissibleRegions()) < s.rules.withheld) {
		s.register()
	}
}
