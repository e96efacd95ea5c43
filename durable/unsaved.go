package durable

import "github.com/cespare/xxhash/v2"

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

// abandon removes the saved states before they expire, and remembers which releases wrote them.
func (h *history) abandon(out *output) {
	for _, s := range h.states() {
		h.lineage.unsaved.add(s.Release)
	}
	h.forgetAll(out)
}

// replaceUnsaved records that the present state is replaced without a copy. The saved states go too, or a revert would
// take one of them for it.
func (h *history) replaceUnsaved(at present, out *output) {
	h.abandon(out)
	if l := h.own(); at.active && (at.hasRow() || l.release != "") {
		l.unsaved.add(l.release)
	}
}
