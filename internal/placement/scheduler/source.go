package scheduler

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// These reasons tell apart the sources that share a cause in the log. Released versions have stored them, so their
// wording must not change.
const (
	reasonPinned      = "pinned"
	reasonHasReplica  = "a copy of its state is there"
	reasonAwaitsOwner = "its state stays here: it waits for this node"
	reasonReturn      = "that node owned it before its restart or fault"
	reasonDrainReturn = "that node owned it before its drain or restart"
)

// sourceByReason has the source that gives each of those reasons. Without its reason, no move is attributed to it.
var sourceByReason = map[string]Cause{
	reasonPinned: Pin, reasonHasReplica: Shutdown, reasonAwaitsOwner: Shutdown, reasonReturn: Return,
	metadata.ReasonRestart: Restart, metadata.ReasonKept: Shutdown, reasonDrainReturn: DrainReturn,
}

// SourceOf returns the name of the source that has moved a shard, given the cause and the reason that the log keeps
// for the shard. It returns "" if they describe no move, as when the last one was aborted.
func SourceOf(cause protocol.Cause, reason string) string {
	if c, is := sourceByReason[reason]; is && slices.Contains(sourceRules[c].logged, cause) {
		return c.String()
	}
	withReason := slices.Sorted(maps.Values(sourceByReason))
	for c := range NumCauses {
		if !slices.Contains(withReason, c) && slices.Contains(sourceRules[c].logged, cause) {
			return c.String()
		}
	}
	return ""
}
