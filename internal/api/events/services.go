package events

import (
	"cmp"
	"fmt"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/redact"
	"github.com/droverhq/drover/internal/protocol"
)

func serviceChange(c *protocol.SetService) Event {
	r := &c.Record
	e := Event{Kind: ServiceShadow, Type: c.Type, Why: byOperator}
	switch {
	case c.Activates, c.Repeats:
		e.Kind, e.Text = ServiceSet, fmt.Sprintf("Type %s now runs %s.", c.Type, codeName(r.Active))
	case r.Shadow != nil:
		e.Text = fmt.Sprintf("Type %s now has %s as its shadow.", c.Type, codeName(*r.Shadow))
		return e
	default:
		e.Text = fmt.Sprintf("The service of type %s no longer has a shadow.", c.Type)
		return e
	}
	switch {
	case r.Failure != "":
		e.Kind, e.Why = ServiceReverted, fmt.Sprintf("The new code was rolled back: %s.", r.Failure)
	case r.Cause == protocol.CausePromote:
		e.Why = "An operator promoted the shadow."
	case r.Cause == protocol.CauseRollback:
		e.Why = "An operator rolled back to it."
	}
	return e
}

func codeName(c protocol.ServiceCode) string {
	name := cmp.Or(redact.URL(c.URL), "the code in node.toml")
	if c.Module != [32]byte{} {
		name = cmp.Or(c.Source, fmt.Sprintf("%s%x…", digest.Prefix, c.Module[:6]))
	}
	if c.Release != "" {
		name += fmt.Sprintf(" (release %s)", c.Release)
	}
	return name
}
