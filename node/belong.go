package node

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/cluster"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// adopt makes the cluster's ID this node's own, for good.
func (n *Node) adopt(id sharding.Incarnation) {
	n.adopting.Lock()
	defer n.adopting.Unlock()
	known := n.dir.Cluster() == id
	if err := n.dir.SetCluster(id); err != nil {
		n.fail(err)
		return
	}
	n.transport.SetClusterID(id)
	if err := n.cluster.Update(func(i *cluster.Info) { i.ClusterID, i.Expect, i.Waits = id, 0, false }); err != nil {
		n.log.Warn("the cluster's ID is not told to the others yet", "error", err)
	}
	n.founder.belong(id)
	if !known {
		n.log.Info("joined", "cluster", id)
	}
}

// createCluster gives the cluster that this node leads its ID and its first settings.
func (n *Node) createCluster(ctx context.Context) {
	id := n.dir.Cluster()
	if id.IsZero() {
		id = sharding.NewIncarnation()
	}
	answer, err := n.request(ctx, coordinator.CreateCluster{Body: protocol.CreateCluster{
		ClusterID: id,
		Label:     n.cfg.Cluster,
		Settings:  protocol.Settings{LeaseTTL: n.cfg.Sharding.LeaseTTL.Milliseconds()},
		Version:   n.firstVersion(),
	}})
	passing := []string{coordinator.CodeNotLeader, coordinator.CodeUnavailable, coordinator.CodeUnknownOutcome,
		coordinator.CodeStaleTerm}
	switch {
	case err != nil || slices.Contains(passing, answer.Code):
		// the next round tries again, here or at the leader
	case answer.Err != "":
		n.log.Warn("the cluster could not be created yet", "reason", answer.Err)
	default:
		n.log.Info("cluster created", "cluster", id)
	}
}

// firstVersion is the one that a new cluster begins with. Types that keep state need a newer one than the oldest, and
// whoever founds the cluster reads it. Without such a type the first release may still join.
func (n *Node) firstVersion() uint8 {
	for _, t := range n.cfg.Types {
		if persistenceOf(t, n.kinds[t.Entity]) != "" {
			return min(protocol.VersionOfDelivery, max(protocol.Newest, protocol.VersionOfStores))
		}
	}
	return protocol.OldestVersion
}

// admitRaft judges a raft connection to this node. Handshakes keep clusters apart as soon as both sides belong to
// one. A server without a cluster belongs to that of the first connection that means it, and takes entries of no
// other; while it still decides on a founding it takes none at all.
func (n *Node) admitRaft(conn net.Conn, meant bool) bool {
	c, ok := conn.(transport.PeerConn)
	if !ok || !n.await() {
		return false
	}
	peer := c.Peer()
	if !meant {
		n.founder.seek(peer)
		return false
	}
	if !n.founder.isOpen() {
		return false
	}
	if n.dir.Cluster().IsZero() {
		if peer.ClusterID.IsZero() {
			return false // it founds one at this moment, and will be back
		}
		n.adopt(peer.ClusterID)
	}
	return peer.ClusterID.IsZero() || peer.ClusterID == n.dir.Cluster()
}

// seek notes that a cluster seeks another raft server at this address.
func (f *founder) seek(peer transport.Peer) {
	if peer.ClusterID.IsZero() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sought, f.seeker = time.Now(), peer
}
