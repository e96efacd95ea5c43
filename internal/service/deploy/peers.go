package deploy

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	peersFor     = time.Second // how long the versions of the peers' services are cached
	peersTimeout = time.Second
	startPoll    = 100 * time.Millisecond
)

// peer is another host of the type, whose service is up.
type peer struct {
	member  sharding.Member
	version int
}

type peerCache struct {
	mu    iolock.Mutex
	peers []peer
	at    time.Time
}

// mayHost reports whether a member hosts the type, and its rules let it have the states.
func (h *Host) mayHost(m protocol.MemberRecord) bool {
	return slices.Contains(m.Hosts, h.name) && !slices.Contains(m.Forbidden, h.name)
}

// workingPeers returns the other hosts whose services answer. The caller must not change the list.
func (h *Host) workingPeers() []peer {
	c := &h.peers
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) < peersFor {
		return c.peers
	}
	others := slices.DeleteFunc(h.m.Cluster.Up(), func(m protocol.MemberRecord) bool {
		return m.Member.Node == h.m.Self.Node || !h.mayHost(m)
	})
	ctx, cancel := context.WithTimeout(h.m.life, peersTimeout)
	defer cancel()
	// With Differences, a host replies from memory, and does not call its service.
	statuses, _ := h.m.statuses(ctx, others, statusRequest{Type: h.name, Differences: true})
	c.peers, c.at = nil, time.Now()
	for i, status := range statuses {
		if s := status[h.name]; s.Error == "" && s.Running != nil && s.Running.Version > 0 {
			c.peers = append(c.peers, peer{others[i].Member, s.Running.Version})
		}
	}
	return c.peers
}

// Unready says why the node is not ready, or is empty: its service has never answered, although that of a peer does.
// That stops a rollout at its first node. A later outage, or one of all nodes, leaves the node ready for other work.
func (h *Host) Unready() string {
	if why := h.unready.Load(); why != nil && h.batcher.Answered().IsZero() {
		return *why
	}
	return ""
}

func (h *Host) unanswered() string {
	return "the service of type " + string(h.name) + " has not answered since this node started"
}

// watchStart keeps Unready up to date until the service has answered.
func (h *Host) watchStart(ctx context.Context) {
	for wait.For(ctx, startPoll) == nil {
		if !h.batcher.Answered().IsZero() {
			h.unready.Store(nil)
			return
		}
		members := h.m.Cluster.Up()
		self := slices.IndexFunc(members, func(m protocol.MemberRecord) bool { return m.Member == h.m.Self })
		if self < 0 || h.Starting() { // it does not know its peers yet
			continue
		}
		var why *string
		if h.mayHost(members[self]) && h.Err() == nil {
			peers := h.workingPeers()
			if len(peers) > 0 {
				why = new(h.unanswered() + ", but it answers on node " + string(peers[0].member.Node))
			}
		}
		h.unready.Store(why)
	}
}
