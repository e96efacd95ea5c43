package node

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/proxy"
	"github.com/droverhq/drover/sharding"
)

// openProxies binds the listeners of the proxy types, and gives them their kind. A program's own kind of that name
// takes precedence.
func (n *Node) openProxies(ctx context.Context, s *startup) error {
	n.proxies = map[string]*proxy.Proxy{}
	n.mux.Handle(callServerAnswers, rpc.Decoded(n.serveServerAnswers))
	for i, t := range n.cfg.Types {
		if _, compiled := n.kinds[t.Entity]; compiled || t.Entity != config.EntityProxy {
			continue
		}
		region := &s.types[i]
		p, err := proxy.New(ctx, proxy.Config{
			Type: t, Self: n.self, Hosts: region.Info.Hosts, HandoffTimeout: n.cfg.Sharding.HandoffTimeout,
			Network: n.opts.platform.network, Logger: n.log,
		})
		if err != nil {
			return err
		}
		s.add("the listener of a proxy", p.Close)
		n.proxies[t.Name] = p
		region.Kind, region.Habits, region.Info.ExternalState = p.Kind(), p.Habits(), true
		region.Proxy, region.Info.KeepFor = p, uint32(t.Proxy.KeepFor.Milliseconds())
	}
	return nil
}

// serveProxies begins to answer their clients.
func (n *Node) serveProxies(s *startup) {
	cluster := proxy.Cluster{
		Shards: n.data, Peers: n.transport, Silent: s.prober.Silent, Members: n.peers.Registered,
		NoSuccessor: n.data.NoSuccessor, ServerAnswers: n.askServerAnswers,
	}
	n.proxyServer = proxy.Serve(n.proxies, cluster, n.life.Fail)
	s.add("proxied connections", n.proxyServer.Close)
}

const callServerAnswers = "server-answers/1" // the name of a proxy type → whether its server answers the node

func (n *Node) serveServerAnswers(_ context.Context, _ transport.Peer, t sharding.TypeName) ([]byte, error) {
	p := n.proxies[string(t)]
	return cbor.Marshal(p != nil && p.Answers())
}

func (n *Node) askServerAnswers(ctx context.Context, m sharding.Member, t sharding.TypeName) (answers bool, _ error) {
	if !n.peers.IsUp(m) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	err := n.calls.Query(ctx, m, callServerAnswers, t, &answers)
	return answers, err
}

// waitingShards counts the waiting moves of the types that this node drains.
func (n *Node) waitingShards() (v spec.WaitingView) {
	members := n.peers.Registered()
	for name, p := range n.proxies {
		drains := func(m protocol.MemberRecord) bool { return m.Member == n.self && m.Drains(sharding.TypeName(name)) }
		if !slices.ContainsFunc(members, drains) {
			continue
		}
		shards, longest := p.Waiting()
		v.Shards, v.SecondsLeft = v.Shards+shards, max(v.SecondsLeft, uint64(math.Ceil(longest.Seconds())))
	}
	return v
}

// proxyWarnings says why this node does not serve the keys of a proxy type.
func (n *Node) proxyWarnings() (warnings []string) {
	for _, t := range n.cfg.Types {
		p := n.proxies[t.Name]
		if p == nil {
			continue
		}
		// Validation cannot tell that others have joined a node without gossip.join.
		if config.MayServeOldCopies(n.cfg, &t) && len(n.peers.Registered()) > 1 {
			warnings = append(warnings, fmt.Sprintf("type %s can serve old copies of keys that return from other "+
				"nodes: %s", t.Name, config.OldCopiesHint))
		}
		if _, err := p.Health(); err != nil {
			warnings = append(warnings, fmt.Sprintf("the server of type %s fails its health check: %v", t.Name, err))
		}
		warnings = append(warnings, p.Warnings()...)
	}
	return warnings
}
