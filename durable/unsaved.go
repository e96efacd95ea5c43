package durable

import (
	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/keeper"
)

// releaseSet holds a 16-bit hash of each of the four releases that were added last. It is that small because it is
// part of the meta row. A collision only makes a revert more cautious.
type releaseSet uint64

func releaseHash(release string) uint16 { return max(uint16(xxhash.Sum64String(release)), 1) }

func (s releaseSet) has(release string) bool {
	for hash := releaseHash(release); s != 0; s >>= 16 {
		if uint16(s) == hash {
			return true
		}
	}
	return false
}

func (s *releaseSet) add(release string) {
	if !s.has(release) {
		*s = *s<<16 | releaseSet(releaseHash(release))
	}
}

// unsaved returns the releases whose states are missing from the history for a reason other than their age.
func (e *entity) unsaved() releaseSet {
	if e.lineage == nil {
		return 0
	}
	return e.lineage.unsaved
}

// abandonPast removes the saved states before they expire, and remembers which releases wrote them.
func (e *entity) abandonPast(out *output) {
	for _, s := range e.savedStates() {
		e.lineage.unsaved.add(s.Release)
	}
	e.forgetAll(out)
}

// replaceUnsaved records that the present state is replaced without a copy. The saved states go too, or a revert would
// take one of them for it.
func (e *entity) replaceUnsaved(out *output) {
	e.abandonPast(out)
	if l := e.ownLineage(); e.host.Supports(keeper.DataOps) && (e.hasStateRow() || l.release != "") {
		l.unsaved.add(l.release)
	}
}
