package holder

// A preparation loads a shard while another worker owns it, and is known by that owner's grant. It is never held. It
// lasts while replies list it in prepare, and is then promoted to this worker's own grant of the shard, or stopped.

import (
	"errors"

	"github.com/droverhq/drover/internal/protocol/workerapi"
)

var errNotTaken = errors.New("the handler has returned before it took the shard")

func (h *Holder) mayPrepare() bool { return h.leased && !h.leaving() && !h.quitting() }

// reconcilePreparation promotes or stops a preparation once it is no longer listed.
func (h *Holder) reconcilePreparation(s *shard) {
	isGranted := h.listed[s.wanted] == inRun && s.wanted.Epoch() > s.grant.Epoch()
	switch {
	case !h.mayPrepare() || s.count != h.count:
		h.stop(s)
	case h.listed[s.grant] == inPrepare && s.wanted == s.grant:
	case isGranted && !h.isDescribed(s.wanted): // the next reply decides
	case isGranted && h.startable(s.wanted) == inRun && h.descriptions[s.wanted] == s.description:
		s.phase, s.grant, s.preparation, s.since = starting, s.wanted, false, h.now
		h.out = append(h.out, Promote{s.grant})
	default:
		h.stop(s)
	}
}

func (h *Holder) onPrepared(g workerapi.Grant) {
	s := h.shards[g.Shard()]
	if s != nil && s.grant == g && s.phase == preparing {
		s.phase = prepared
		h.callSoon()
	}
}
