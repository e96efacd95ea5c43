package session

import (
	"github.com/droverhq/drover/internal/protocol"
)

// Offer says how much a Register tells of a type. A host's registration gives a new type its strategy, and lets the
// leader allocate its shards. A node holds that back while either could break what its strategy file states.
type Offer uint8

// The offers.
const (
	Offered Offer = iota
	// Undecided delays the whole Register. To leave out a type that the node has hosted would give up its shards.
	Undecided
	// Withheld registers the node as no host of the type. A worker type is left out.
	Withheld
	// OfferedOnceActivated is Withheld under cluster version 13, and Offered from then on.
	OfferedOnceActivated
)

// TypeOffer is what the session adds to, or keeps from, the region of a type.
type TypeOffer struct {
	Offer Offer
	// EnforcesByDefault means that the file leaves out on_finding. The type then enforces from cluster version 14 on:
	// an earlier leader would roll a policy back regardless of its rules.
	EnforcesByDefault bool
}

// apply returns a region as it is registered, or false if it is left out.
func (o TypeOffer) apply(g protocol.RegionInfo, activated bool) (protocol.RegionInfo, bool) {
	g.Findings.Enforce = g.Findings.Enforce || o.EnforcesByDefault && activated
	g.Findings.Stated = g.Findings.Stated && activated
	if g.Workers != nil && !activated {
		if g.Workers.MaxNames > 0 { // an earlier version would create a type with numbers
			return g, false
		}
		g.Workers = new(*g.Workers)
		g.Workers.PrepareTimeout = 0
	}
	if o.Offer == Withheld || o.Offer == OfferedOnceActivated && !activated {
		g.Hosts = false
		return g, g.Workers == nil
	}
	return g, true
}

func (s *Session) isUndecided() bool {
	for _, o := range s.cfg.Offers { // unordered: any
		if o.Offer == Undecided {
			return true
		}
	}
	return false
}
