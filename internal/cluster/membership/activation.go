package membership

import (
	"fmt"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// versionState is the leader's view of the cluster version.
type versionState struct {
	Active    uint8
	Activated int64 // ms since 1970; 0: the cluster began with it
	Next      uint8 // 0: none
	Behind    []metadata.Behind
	Silent    bool                   // all nodes in Behind are registered, and merely unresponsive
	Free      []sharding.Incarnation // Raft servers to remove before Next is activated
}

// activationTimer measures how long every node has supported the next version. A new leader starts from zero. The zero
// value is ready for concurrent use.
type activationTimer struct {
	mu     sync.Mutex
	next   uint8
	since  time.Time
	behind int    // how many nodes delay it
	said   string // the last result of News
}

// Reset restarts the timer when this node stops leading.
func (r *activationTimer) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next, r.since, r.behind, r.said = 0, time.Time{}, 0, ""
}

// Observe reports whether the next version is due, which it is once every node has supported it for after; 0 means
// never. A node that is briefly unresponsive delays the activation, but does not restart the timer.
func (r *activationTimer) Observe(at versionState, now time.Time, after time.Duration) (due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = len(at.Behind)
	if at.Next == 0 || r.behind > 0 && !at.Silent {
		r.next = 0
	}
	if at.Next == 0 || r.behind > 0 {
		return false
	}
	if r.next != at.Next {
		r.next, r.since = at.Next, now
	}
	return after > 0 && now.Sub(r.since) >= after
}

// Behind is how many nodes hold up the next version.
func (r *activationTimer) Behind() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.behind
}

// Due is when the version is activated without a request; zero: it is not.
func (r *activationTimer) Due(at versionState, after time.Duration) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.due(at, after)
}

func (r *activationTimer) due(at versionState, after time.Duration) time.Time {
	if after == 0 || at.Next == 0 || r.next != at.Next || len(at.Behind) > 0 {
		return time.Time{}
	}
	return r.since.Add(after)
}

// News describes the state of the next version, if that has changed since the last call.
func (r *activationTimer) News(at versionState, after time.Duration) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := ""
	switch {
	case at.Next == 0:
	case len(at.Behind) > 0:
		text = metadata.WaitsFor(at.Next, at.Behind)
	default:
		when := "it is activated by drover cluster upgrade --activate alone"
		if due := r.due(at, after); !due.IsZero() {
			when = fmt.Sprintf("it is activated at %s, or by drover cluster upgrade --activate",
				due.UTC().Format(time.RFC3339))
		}
		text = fmt.Sprintf("all nodes read version %d: %s; until then the older release can be installed again",
			at.Next, when)
	}
	if text == r.said {
		return ""
	}
	r.said = text
	return text
}

// removableServers returns the Raft servers that can be removed without loss: they have no vote, no registered member
// runs them, and gossip lists their nodes as having left, or not at all.
func removableServers(servers, voters []sharding.Incarnation, members []protocol.MemberRecord,
	ended map[sharding.Member]bool, known []gossip.Member) map[sharding.Incarnation]bool {
	free := map[sharding.Incarnation]bool{}
	for _, id := range servers {
		free[id] = true
	}
	for _, id := range voters {
		delete(free, id)
	}
	for _, m := range members {
		if !ended[m.Member] {
			delete(free, m.Info.Server)
		}
	}
	for _, m := range known {
		if m.Status != gossip.Left {
			delete(free, m.Server)
		}
	}
	return free
}
