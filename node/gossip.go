package node

import (
	"context"

	"github.com/droverhq/drover/internal/cluster/gossip"
)

const gossipSnapshot = "gossip.snapshot"

// openGossip begins to tell the others of this node, and to hear of them.
func (n *Node) openGossip(ctx context.Context, s *startup) error {
	at, err := n.listener(ctx, "gossip.bind", n.cfg.Gossip.Bind, n.cfg.Gossip.Advertise)
	if err != nil {
		return err
	}
	info := gossip.Info{
		Incarnation: n.self.Incarnation,
		ClusterID:   n.dir.Cluster(),
		Transport:   n.transport.Advertised(),
		HTTP:        s.httpAddress,
		Roles:       n.cfg.Roles,
		Zone:        n.cfg.Zone,
		Version:     n.version(),
		Tags:        n.cfg.Tags,
	}
	if n.isServer {
		info.Server = n.server
		info.Waits = n.membership.Joiner.Bootstrapping()
	}
	n.gossip, err = gossip.Open(gossip.Config{
		Name:       n.self.Node,
		Bind:       at.bind,
		Advertise:  at.told,
		Resolver:   n.opts.resolver,
		Network:    n.opts.platform.network,
		Keys:       n.secrets.Keys(),
		Join:       n.cfg.Gossip.Join,
		Info:       info,
		Logger:     n.log,
		OnChange:   func(all []gossip.Member) { n.peers.HearGossip(all); n.heard.ring() },
		OnStranger: n.membership.Duplicates.MetForeign,
		Fast:       n.opts.FastGossip,
		Snapshot:   n.dir.Path(gossipSnapshot),
		Remember:   n.dir.Path("members.json"),
	})
	if err != nil {
		return err
	}
	n.membership.SetGossip(n.gossip)
	s.add("gossip", n.gossip.Close)
	return n.secrets.FollowKeys(n.gossip.SetKeys)
}
