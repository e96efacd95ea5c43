package node

import (
	"context"

	"github.com/droverhq/drover/internal/cluster/probe"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres"
)

// openClock creates the time of day that the components use instead of the platform's.
func (n *Node) openClock(context.Context, *startup) error {
	n.clock = probe.NewClock(n.opts.platform.wall, n.opts.platform.now, n.log)
	return nil
}

// openProber connects the health probes to this node's links, disk, services and database.
func (n *Node) openProber(_ context.Context, s *startup) error {
	cfg := probe.Config{
		Self: n.self, Peers: n.peers, Session: n.data, Send: n.transport.Send, Unreachable: n.data.SetUnreachable,
		Now: n.opts.platform.now, Clock: n.clock, BeforeSync: n.opts.platform.beforeSync,
	}
	if n.copies != nil {
		cfg.Dir, cfg.DiskFault = n.dir.Path(pebblestore.DirName), n.copies.Unfit
	} else if n.isServer {
		cfg.Dir = n.cfg.DataDir
	}
	if n.raft != nil {
		cfg.LogFault, cfg.SuspectLeader = n.raft.Fault, n.raft.SuspectLeader
	}
	for _, t := range s.types {
		if h := n.services[string(t.Info.Type)]; h != nil {
			cfg.Dependencies = append(cfg.Dependencies,
				probe.Dependency{Type: t.Info.Type, Fault: protocol.FaultService, Health: h.Health})
		}
		if p := n.proxies[string(t.Info.Type)]; p != nil && t.Info.Hosts {
			cfg.Dependencies = append(cfg.Dependencies,
				probe.Dependency{Type: t.Info.Type, Fault: protocol.FaultService, Health: p.Health})
		}
		if database, is := t.Store.(*postgres.Store); is {
			cfg.Dependencies = append(cfg.Dependencies,
				probe.Dependency{Type: t.Info.Type, Fault: protocol.FaultDatabase, Health: database.Health})
		}
	}
	s.prober = probe.New(cfg)
	return nil
}
