package node

import (
	"context"
	"net"

	"github.com/droverhq/drover/internal/buildinfo"
	"github.com/droverhq/drover/internal/dataplane"
	"github.com/droverhq/drover/internal/journal/embedded"
	"github.com/droverhq/drover/internal/machine"
	"github.com/droverhq/drover/internal/peers"
	"github.com/droverhq/drover/internal/pki"
)

// startup is what one step of the start leaves for the next ones. A part says in its step how it ends.
type startup struct {
	*closers
	credentials *pki.Credentials // nil without [tls]
	types       []dataplane.Type
	http        net.Listener
	httpAddress string          // that the others are told
	store       *embedded.Store // of entities on this node's disk; nil: no type needs one
}

// start opens the parts, each after those that it needs. To add a part, write its step in a file of its own and name
// it here.
func (n *Node) start(ctx context.Context, c *closers) error {
	machine.FollowLimit(n.log)
	s := &startup{closers: c}
	for _, step := range []func(context.Context, *startup) error{
		n.loadCredentials, // first: a data_dir would be given to a name that was a mistake
		n.openDataDir,
		n.openStrategyParts,
		n.openTransport,
		n.openRouters, // before others can know of this node
		n.listenHTTP,
		n.openRaftServer,
		n.openFounder,
		n.openStores,
		n.openDataPlane,
		n.openBackups,
		n.openGossip,
	} {
		if err := step(ctx, s); err != nil {
			return err
		}
	}
	n.serves.Store(true)
	close(n.ready)                        // what has come in until now is taken up
	n.transport.OnData(n.data.HandleData) // from now on messages do not pass through this package
	c.add("messages of other nodes", func() error { n.transport.OnData(nil); return nil })
	n.tellParts()
	if n.plane != nil {
		n.plane.Stand()
	}
	n.serveHTTP(s)
	n.startWatches(ctx, s)

	addr := Addresses{
		HTTP:      s.http.Addr().String(),
		Gossip:    n.cluster.Addr(),
		Transport: n.transport.Addr().String(),
	}
	n.log.Info("node started", "version", buildinfo.Version(), "incarnation", n.self.Incarnation,
		"http", addr.HTTP, "gossip", addr.Gossip, "transport", addr.Transport)
	if n.opts.Started != nil {
		n.opts.Started(addr)
	}
	return nil
}

// openStrategyParts opens what strategies need, and judges those of node.toml.
func (n *Node) openStrategyParts(ctx context.Context, s *startup) (err error) {
	if err = n.openStrategies(ctx, s.closers); err == nil {
		s.types, err = n.types(ctx)
	}
	return err
}

// startWatches starts what runs beside the parts, each with a goroutine of its own. All but the first end as soon as
// the node is told to; that one sees to the cluster until the parts are taken down.
func (n *Node) startWatches(ctx context.Context, s *startup) {
	s.run(context.WithoutCancel(ctx), "the watch over the cluster's creation", n.watch)
	if n.isServer {
		s.run(ctx, "the look-out for coordinators that are away", n.lookOut)
	}
	s.run(ctx, "the watch over strategies' files", n.strategies.WatchFiles)
	s.run(ctx, "the joining of others", n.join)
	if len(n.cfg.Gossip.Join) > 0 {
		s.run(ctx, "the word of those that were joined", n.checkAccepted)
	}
}

// tellParts has the parts told of the peers from now on.
func (n *Node) tellParts() {
	a := peers.Audience{
		Transport:  n.transport,
		Regions:    n.data,
		Routers:    n.hub,
		Coordinate: n.cluster.Coordinate,
	}
	if n.plane != nil {
		a.Coordinator = n.plane
	}
	n.peers.TellTo(a)
}
