package node

import (
	"context"

	"github.com/droverhq/drover/internal/net/dispatch"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
)

// openTransport begins to take connections. What they bring waits until all parts stand.
func (n *Node) openTransport(ctx context.Context, s *startup) error {
	at, err := n.listener(ctx, "transport.bind", n.cfg.Transport.Bind, n.cfg.Transport.Advertise)
	if err != nil {
		return err
	}
	tc := transport.Config{
		Self:         n.self,
		Label:        n.cfg.Cluster,
		ClusterID:    n.dir.Cluster(),
		Roles:        n.cfg.Roles,
		Versions:     transport.Versions{Oldest: protocol.OldestPeer, Newest: protocol.Newest},
		Bind:         at.bind,
		Advertise:    at.told,
		InsecureBind: n.cfg.Transport.InsecureBind,
		Network:      n.opts.platform.network,
		Keys:         n.secrets.Keys(),
		Logger:       n.log,
		Faults:       n.opts.Faults,
		TLS:          n.credentials.Load(),
		CheckLabel:   n.confirmCluster,
		OnStranger: func(address string) {
			if isClosed(n.life.ready) { // gossip is open
				n.membership.Duplicates.DialedForeign(address)
			}
		},
	}
	s.dispatcher = dispatch.New(n.life, n.peers, &n.mux, n.log)
	if n.transport, err = transport.New(tc, s.dispatcher); err != nil {
		return err
	}
	s.add("the transport", n.transport.Close)
	return n.secrets.FollowKeys(n.transport.SetKeys)
}

// TLSError says that the files that [tls] names cannot be used: one cannot be read, they do not fit together, or they
// are not this node's.
type TLSError struct{ Err error }

// Error names the key of node.toml.
func (e *TLSError) Error() string { return e.Err.Error() }

// Unwrap gives the cause.
func (e *TLSError) Unwrap() error { return e.Err }

// Hint gives the next step.
func (e *TLSError) Hint() string {
	return "drover config check reports this without starting a node; docs/operations/security.md says how " +
		"certificates are made"
}
