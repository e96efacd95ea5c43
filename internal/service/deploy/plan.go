package deploy

import (
	"cmp"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Op is a kind of change.
type Op uint8

// The kinds of change.
const (
	Swap Op = iota + 1
	Shadow
	EndShadow
	Promote
	Rollback
)

// Change is a request to change the code of a type.
type Change struct {
	Type   sharding.TypeName
	Op     Op
	Code   protocol.ServiceCode // for Swap and Shadow
	OneWay bool                 // the code may have a higher state version
	Force  bool                 // the code may have a lower state version
	// AllowUnreadable lets Force go ahead although some states are newer than the code.
	AllowUnreadable bool
	// Revision, unless it is 0, is the Seq of the record that the change was decided for.
	Revision uint64

	failure string // the reason for an automatic rollback
}

// location identifies code. The zero value stands for the code in node.toml.
type location struct {
	url    string
	module digest.Digest
}

func locationOf(c protocol.ServiceCode) location { return location{c.URL, c.Module} }

func (l location) isModule() bool { return l.module != digest.Digest{} }

func (l location) String() string {
	if l.isModule() {
		return l.module.String()
	}
	return cmp.Or(redact.URL(l.url), "the code in node.toml")
}

// target returns the code that every host must load before the change. It is nil if there is none.
func (c *Change) target(r protocol.ServiceRecord) (*protocol.ServiceCode, error) {
	switch {
	case c.Revision != 0 && c.Revision != r.Seq:
		return nil, conflict("check it again: drover service list", "the code of %s was changed meanwhile", c.Type)
	case c.Op == Promote && r.Shadow == nil:
		return nil, conflict(fmt.Sprintf("set one: drover service shadow %s CODE", c.Type),
			"%s has no shadow to promote", c.Type)
	case c.Op == Rollback && r.Previous == nil:
		return nil, conflict(fmt.Sprintf("name the code: drover service swap %s CODE", c.Type),
			"%s has no previous code to roll back to", c.Type)
	case c.Op == Promote:
		return r.Shadow, nil
	case c.Op == Rollback:
		return r.Previous, nil
	case c.Op == EndShadow:
		return nil, nil
	}
	return &c.Code, nil
}

// prepared is a host's reply once it has loaded the target of a change.
type prepared struct {
	Node    sharding.NodeID      `cbor:"0,keyasint"`
	Target  protocol.ServiceCode `cbor:"1,keyasint"` // with the description that it gave this host
	Running protocol.ServiceCode `cbor:"2,keyasint"` // likewise; Version is 0 if it has never answered
	// NoHistory is set if the type keeps no earlier states on this host.
	NoHistory bool `cbor:"3,keyasint,omitempty"`
}

// plan returns the log entry of a change, or nil if nothing would change. hosts has a reply from every host that is
// up, at least one, unless the change has no target.
func (c *Change) plan(r protocol.ServiceRecord, hosts []prepared) (*protocol.SetService, error) {
	target, err := c.target(r)
	if err != nil {
		return nil, err
	}
	entry := &protocol.SetService{Type: c.Type, Record: r}
	next := &entry.Record
	next.Seq++
	if target == nil {
		if r.Shadow == nil {
			return nil, nil
		}
		next.Shadow = nil
		return entry, nil
	}
	code, err := described(*target, hosts)
	if err != nil {
		return nil, err
	}
	old := running(r.Active, hosts)
	same := locationOf(code) == locationOf(old) || locationOf(code) == locationOf(r.Active)
	if c.Op == Shadow {
		if same {
			return nil, conflict("name other code", "%s already runs %s, so a shadow would have nothing to compare",
				c.Type, locationOf(code))
		}
		next.Shadow = &code // a repeated request starts the counts again
		if p := r.Previous; p != nil && p.Release == "" && code.URL != "" && endpointOf(p.URL) == endpointOf(code.URL) {
			next.Previous = nil // a rollback could not tell that the shadow has taken its place
		}
		return entry, nil
	}
	if err := c.checkVersion(old.Version, code.Version, target.Version); err != nil {
		return nil, err
	}
	if err := c.checkName(old.Name, code.Name, target.Name); err != nil {
		return nil, err
	}
	if err := c.checkRelease(*target, hosts); err != nil {
		return nil, err
	}
	if r.Shadow != nil && locationOf(*r.Shadow) == locationOf(code) {
		next.Shadow = nil
	}
	next.Active, next.Failure, entry.Activates = code, c.failure, true
	switch c.Op {
	case Rollback:
		next.Cause, next.Previous = protocol.CauseRollback, nil
		return entry, nil
	case Promote:
		next.Cause = protocol.CausePromote
	default:
		next.Cause = protocol.CauseSwap
	}
	switch {
	case !same:
		next.Previous = &old
	case code == r.Active && next.Shadow == r.Shadow:
		return nil, nil
	case r.Previous != nil: // which may be weeks old, so no probation must begin
		entry.Activates, entry.Repeats = false, true
	}
	return entry, nil
}

// described adds the description that the hosts got. They may reach different processes under one URL.
func described(code protocol.ServiceCode, hosts []prepared) (protocol.ServiceCode, error) {
	first := hosts[0]
	for _, h := range hosts[1:] {
		if h.Target.Version != first.Target.Version {
			return code, conflict("start the same release for every node, then try again",
				"%s has state version %d on node %s and %d on node %s",
				locationOf(code), first.Target.Version, first.Node, h.Target.Version, h.Node)
		}
	}
	code.Name, code.Release, code.Version = first.Target.Name, first.Target.Release, first.Target.Version
	return code, nil
}

// running returns the active code, with the highest version that it may have written. Code from node.toml is named by
// its URL or digest if all hosts agree, so that a rollback finds it even after the files were edited.
func running(active protocol.ServiceCode, hosts []prepared) protocol.ServiceCode {
	newest, agree := hosts[0].Running, true
	for _, h := range hosts[1:] {
		agree = agree && locationOf(h.Running) == locationOf(hosts[0].Running)
		if h.Running.Version > newest.Version {
			newest = h.Running
		}
	}
	if agree && locationOf(active) == (location{}) {
		active.URL, active.Module, active.Source = newest.URL, newest.Module, newest.Source
	}
	if newest.Version >= active.Version {
		active.Name, active.Release, active.Version = newest.Name, newest.Release, newest.Version
	}
	return active
}

// checkVersion refuses a change of the state version that the request has not allowed. recorded is the version
// that the target had when it entered the record.
func (c *Change) checkVersion(from, to, recorded int) error {
	switch {
	case from == 0: // the active code has never answered
	case to > max(from, recorded) && c.Op == Rollback:
		return conflict(fmt.Sprintf("to go ahead, name the code: drover service swap %s CODE --one-way", c.Type),
			"the previous code has been replaced, and would raise the state version of %s from %d to %d",
			c.Type, from, to)
	case to > from && !c.OneWay && c.Op != Rollback:
		return conflict("to go ahead, add --one-way (?one_way=1)",
			"the new code raises the state version of %s from %d to %d, and the active code cannot read what it "+
				"writes", c.Type, from, to)
	case to < from && !c.Force:
		return conflict("deploy a fix with the present version, or add --force (?force=1)",
			"the change lowers the state version of %s from %d to %d, so entities with a newer state would be "+
				"unavailable", c.Type, from, to)
	}
	return nil
}

// checkName refuses another service, which would misread and overwrite the states. recorded is the name that the
// target had when it entered the record.
func (c *Change) checkName(from, to, recorded string) error {
	if from == "" || to == from || c.Force || c.Op == Rollback && to == recorded {
		return nil
	}
	return conflict("check the URL or the module; if the service was only renamed, add --force (?force=1)",
		"%s runs the service %q, and the new code is the service %q", c.Type, from, to)
}

// checkRelease refuses a promotion or a rollback unless every host finds the release that the record names, because
// that is what an operator was shown. The process behind a URL may have been replaced since.
func (c *Change) checkRelease(recorded protocol.ServiceCode, hosts []prepared) error {
	if c.Op != Promote && c.Op != Rollback || recorded.Version == 0 { // 0: it had never answered
		return nil
	}
	for _, h := range hosts {
		found := h.Target
		if found.Name != recorded.Name || found.Release != recorded.Release || found.Version != recorded.Version {
			return conflict(fmt.Sprintf("start the expected release there, or name the code to run: "+
				"drover service swap %s CODE", c.Type),
				"expected %s at %s, but it now has %s for node %s",
				releaseText(recorded), locationOf(recorded), releaseText(found), h.Node)
		}
	}
	return nil
}

func releaseText(c protocol.ServiceCode) string {
	return fmt.Sprintf("release %q of %q (state version %d)", c.Release, c.Name, c.Version)
}

func conflict(hint, format string, args ...any) error {
	return &problem.Error{Kind: problem.Conflict, Detail: fmt.Sprintf(format, args...), Hint: hint}
}
