package holder

// A reply of a named type describes the grants that its call has not listed. So a worker lists only those whose
// description it has, and gets the others by calling again.

import (
	"cmp"

	"github.com/droverhq/drover/internal/protocol/workerapi"
)

// description is the name and the data of a grant. It is zero unless the type is named.
type description struct{ name, data string }

func (h *Holder) isDescribed(g workerapi.Grant) bool {
	return !h.named || h.descriptions[g] != description{}
}

// describe adds the descriptions of a reply whose lists are in place, and drops those that are no longer needed.
func (h *Holder) describe(names []workerapi.Description) {
	for _, d := range names {
		h.descriptions[d.Grant] = description{d.Name, cmp.Or(string(d.Data), "null")}
	}
	for g := range h.descriptions { // unordered: each on its own
		s := h.shards[g.Shard()]
		if h.listed[g] == unlisted && (s == nil || s.grant != g || s.phase == idle) {
			delete(h.descriptions, g)
		}
	}
	for g, in := range h.listed { // unordered: any one will do
		if !h.isDescribed(g) && (in == inRun || in == inPrepare && h.mayPrepare()) {
			h.callSoon()
			break
		}
	}
}
