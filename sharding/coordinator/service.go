package coordinator

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The coordinator stores the code of services and never acts on it. internal/service/deploy decides each change, and
// compare-and-set keeps a decision from being applied to a record that it was not made for.

// SetService replaces the record of a service type. It answers conflict if another change came first.
type SetService struct{ Body protocol.SetService }

func (SetService) request() {}

// Service returns the record of a service type. It is zero if the type's code was never changed.
func (s *State) Service(name sharding.TypeName) protocol.ServiceRecord {
	if t := s.typeAt(name); t != nil {
		return cloneService(t.service)
	}
	return protocol.ServiceRecord{}
}

func cloneService(r protocol.ServiceRecord) protocol.ServiceRecord {
	if r.Previous != nil {
		r.Previous = new(*r.Previous)
	}
	if r.Shadow != nil {
		r.Shadow = new(*r.Shadow)
	}
	return r
}

func (s *State) setService(q SetService) (*protocol.Entry, Result) {
	if r := s.maySetService(&q.Body); r.Code != "" {
		return nil, r
	}
	return &protocol.Entry{Kind: protocol.KindSetService, SetService: &q.Body}, Result{}
}

func (s *State) maySetService(c *protocol.SetService) Result {
	if s.version < protocol.VersionOfServices {
		return refuse(CodeConflict, "services need cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfServices, s.version)
	}
	t, r := s.entryType(c.Type)
	if t != nil && c.Record.Seq != t.service.Seq+1 {
		return refuse(CodeConflict, "the code of %s was changed meanwhile: see drover service list", c.Type)
	}
	return r
}

// applySetService takes the time of the entry, because Changed is compared with a leader's clock. s.now never goes
// back, so it may be far ahead of that.
func (s *State) applySetService(c *protocol.SetService, now int64) Result {
	if r := s.maySetService(c); r.Code != "" {
		return r
	}
	t := s.typeAt(c.Type)
	changed := t.service.Changed
	if c.Activates {
		changed = now
	}
	t.service = cloneService(c.Record)
	t.service.Changed = changed
	return Result{}
}
