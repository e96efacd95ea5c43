package dataplane

import (
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// refusal is the latest answer of a coordinator that rejects this node, but may accept it later.
type refusal struct {
	brief string
	until sharding.Instant
}

// refusalTTL is how long a refusal counts. The node asks again every half second, so a leader that is there has
// repeated it by then.
const refusalTTL = 5 * time.Second

// refusedFor notes why a coordinator rejects this node. The first sentence says what is wrong; those behind it
// say what to do, to an operator.
func (p *Plane) refusedFor(r protocol.Refusal) {
	brief, _, _ := strings.Cut(r.Detail, ". ")
	p.refusal.Store(&refusal{brief, p.cfg.Now().Add(refusalTTL)})
}

// Refused says that a coordinator leads and rejects this node.
func (p *Plane) Refused() bool {
	r := p.refusal.Load()
	return r != nil && p.cfg.Now() < r.until
}

// Withheld says why this node has no lease though a coordinator answers it: the coordinator refuses the node, or the
// node's store cannot begin. It is empty where neither is known.
func (p *Plane) Withheld() (string, reason.Code) {
	if p.Refused() {
		return "the cluster rejects node " + string(p.cfg.Session.Self.Node) + ": " + p.refusal.Load().brief,
			reason.Other
	}
	if p.beginning.Load() > 0 {
		if why := p.cfg.Disk.Refuses(); why != nil {
			return "node " + string(p.cfg.Session.Self.Node) + " gets no lease until its store accepts writes: " +
				journal.Cause(why), reason.Of(why)
		}
	}
	return "", reason.None
}
