package scheduler

import (
	"github.com/droverhq/drover/internal/placement/metadata"
)

// kind is a row of the table below. It has the limits and guards that depend on what a type places, whereas
// source_rules.go has those that depend on the source of a move.
type kind struct {
	// few is the limit that applies where a sourceRule says few.
	few limit
	// batchLimit returns how many moves of a cause may begin now, whatever its sourceRule allows. nil sets no limit.
	batchLimit func(*startLimiter, Cause) int
	// fixedWindow says that paced moves are limited by startLimiter.window, and not by how long they take.
	fixedWindow bool
	// probation says that a symptom keeps a host from becoming a candidate.
	probation bool

	// waitsForIdle says that the guard inUse applies.
	waitsForIdle bool
	// outage reports whether most hosts are silent and expected back, for the guard awaitedNode. It may be nil.
	outage func(Fleet) bool
	// unreliable returns why the guard unreliable refuses the target of an owner's move, or "".
	unreliable func(*failures, Intent, *metadata.Node) string
	// charged reports whether a move counts for the guard copyBudget.
	charged func(*View, Intent) bool
}

var (
	entityKind = kind{few: few, probation: true, unreliable: (*failures).unreliableNode, charged: (*View).chargesCopy}
	proxyKind  = kind{
		few: few, probation: true, waitsForIdle: true,
		unreliable: (*failures).unreliableNode, charged: (*View).chargesConnections,
	}
	workerKind = kind{
		few:        leaving, // nothing is copied
		batchLimit: (*startLimiter).workerLimit, fixedWindow: true, outage: Fleet.Outage,
		unreliable: (*failures).unreliableWorker, charged: (*View).chargesCopy,
	}
)

// kind returns the type's row.
func (v *View) kind() *kind {
	switch {
	case v.Fleet != nil:
		return &workerKind
	case v.IsProxy():
		return &proxyKind
	}
	return &entityKind
}
