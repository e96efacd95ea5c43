package metadata

import "github.com/droverhq/drover/internal/protocol"

// The coordinator stores the code of services and never acts on it. internal/service/deploy decides each change, and
// compare-and-set keeps a decision from being applied to a record that it was not made for.

func cloneService(r protocol.ServiceRecord) protocol.ServiceRecord {
	if r.Previous != nil {
		r.Previous = new(*r.Previous)
	}
	if r.Shadow != nil {
		r.Shadow = new(*r.Shadow)
	}
	return r
}

// CheckService returns why an entry would be refused. The Code is empty if it would not.
func (s *State) CheckService(c *protocol.SetService) Result {
	if s.version < protocol.VersionOfServices {
		return refuse(CodeConflict, "services need cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfServices, s.version)
	}
	t, r := s.FindType(c.Type)
	if t != nil && c.Record.Seq != t.service.Seq+1 {
		return refuse(CodeConflict, "the code of %s was changed meanwhile: see drover service list", c.Type)
	}
	return r
}

// applySetService takes the time of the entry, because Changed is compared with a leader's clock. s.now never goes
// back, so it may be far ahead of that.
func (s *State) applySetService(c *protocol.SetService, now int64) Result {
	if r := s.CheckService(c); r.Code != "" {
		return r
	}
	t := s.Type(c.Type)
	changed := t.service.Changed
	if c.Activates {
		changed = now
	}
	t.service = cloneService(c.Record)
	t.service.Changed = changed
	return Result{}
}
