package deploy

import "time"

// Health returns when the service last answered this node, and why it fails now. Both are zero until the outcome of
// the first request to a URL is known. A module that is being loaded counts as working, because calls wait for it.
func (h *Host) Health() (answered time.Time, err error) {
	switch blocked := h.blocked.Load(); {
	case blocked == &errStarting && locationOf(h.fileCode).isModule():
		return time.Now(), nil
	case blocked == &errStarting, blocked == &errLoading:
		return time.Time{}, nil
	case blocked != nil:
		return time.Time{}, *blocked
	}
	return h.batcher.Answered(), h.batcher.Fault()
}
