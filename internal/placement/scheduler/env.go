package scheduler

import (
	"github.com/droverhq/drover/internal/protocol"
)

// A source finds the moves that one concern wants. It keeps its own state, and reaches the rest only through its env
// and the fields that Scheduler.initSources sets.
type source interface {
	// run looks for moves and starts them. It is called in every Drive, so it must return quickly if nothing is due.
	run()
}

// env is what every source sees.
type env struct {
	view       *View
	hosts      *hosts
	moves      *moveTracker
	colocation *colocation
	pipeline
}

// pipeline takes an intent from its source to the log. Scheduler implements it, and documents the methods.
type pipeline interface {
	newBatch(Cause) batch
	check(Intent) refusal
	admit(*batch, Intent) refusal
	askForOwners(Cause, []uint32)
	start(protocol.Decision, []Intent)
}
