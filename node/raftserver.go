package node

import (
	"context"
	"encoding/binary"
	"net"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/sharding"
)

// openRaftServer opens Raft and the coordinator, on a node that has the role.
func (n *Node) openRaftServer(_ context.Context, s *startup) (err error) {
	if !n.isServer {
		return nil
	}
	machine := coordinator.New(coordinator.Config{
		Self:              n.self,
		MonitorStrategies: true,
		RebalanceInterval: n.cfg.Sharding.RebalanceInterval,
		MoveCooldown:      n.cfg.Sharding.MoveCooldown,
		CopyBudget:        n.cfg.Sharding.CopyBudget,
		CopyRate:          int64(n.cfg.Migration.Rate),
		Settle:            n.cfg.Sharding.Settle,
		ReplaceAfter:      n.cfg.Migration.ReplaceAfter,
		HandOffTimeout:    n.cfg.Sharding.HandoffTimeout,
		LongLeaseOnly:     !n.cfg.Sharding.FastFailover,
		Seed:              seedOf(n.self),
	})
	n.raft, err = control.Open(control.Config{
		Self:    n.self,
		Machine: machine,
		Raft: consensus.Config{
			Dir:       n.dir.Path(datadir.RaftDir),
			Server:    n.server,
			Address:   n.transport.Advertised(),
			Machine:   events.Narrate(machine, &s.history),
			Now:       n.opts.platform.now,
			Wall:      n.clock.Now,
			Fatal:     n.life.Fail,
			Logger:    n.log,
			Heartbeat: n.cfg.Raft.HeartbeatTimeout,

			SegmentSize: n.opts.platform.segmentSize,
			BeforeWrite: n.opts.platform.beforeSync,
			// Raft runs before the membership services exist, so these wait until the node is ready.
			Admit: func(conn net.Conn, meant bool) bool {
				return n.life.Await() && n.membership.Joiner.AdmitRaft(conn, meant)
			},
			ConfirmReady: func(ctx context.Context, server consensus.Server, index uint64) bool {
				return n.life.Await() && n.membership.Promoter.ConfirmReady(ctx, server, index)
			},
			Answers: func(ctx context.Context, server consensus.Server, index uint64) bool {
				return n.life.Await() && n.membership.Promoter.Responds(ctx, server, index)
			},
		},
		Transport:  n.transport,
		Peers:      n.peers,
		Strategist: n.strategies.Strategist,
		Strategies: n.strategies,
		OnNote:     n.metrics.CountNote,
		Stopping:   n.life.Stopping,
	})
	if err != nil {
		return err
	}
	s.swap.raft = n.raft
	s.empty = !n.raft.HasState()
	s.add("raft", n.raft.Close)
	return nil
}

// seedOf makes the coordinator's source of pass seeds differ from process to process; the seeds themselves are in the
// log.
func seedOf(m sharding.Member) uint64 { return binary.BigEndian.Uint64(m.Incarnation[:8]) }
