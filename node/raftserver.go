package node

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/controlplane"
	"github.com/droverhq/drover/internal/datadir"
	"github.com/droverhq/drover/internal/events"
	"github.com/droverhq/drover/internal/loglimit"
	"github.com/droverhq/drover/internal/upgrade"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/founding"
)

// raftServer is what a node with the coordinator role has besides the others.
type raftServer struct {
	plane    *controlplane.Plane  // nil without the role, and so is founder
	machine  *coordinator.Machine // the plane's goroutine's
	updates  mapUpdates           // the plane's goroutine's
	founder  *founder
	history  *events.History
	requests requests
	ripe     upgrade.Ripening
	doubles  loglimit.Limiter              // of warnings that a server or a cluster is there twice
	loss     atomic.Pointer[founding.Wait] // why no leader can come any more; nil: one can
}

func newRaftServer() raftServer {
	return raftServer{
		updates:  mapUpdates{tooLarge: loglimit.Limiter{Every: time.Minute}},
		history:  &events.History{},
		requests: requests{waiting: map[uint64]chan coordinator.Answer{}},
		doubles:  loglimit.Limiter{Every: time.Minute},
	}
}

// openRaftServer opens raft and the coordinator, on a node that has the role.
func (n *Node) openRaftServer(_ context.Context, s *startup) (err error) {
	if !n.isServer {
		return nil
	}
	n.machine = coordinator.New(coordinator.Config{
		Self:              n.self,
		RebalanceInterval: n.cfg.Sharding.RebalanceInterval,
		MoveCooldown:      n.cfg.Sharding.MoveCooldown,
		Settle:            n.cfg.Sharding.Settle,
		HandOffTimeout:    n.cfg.Sharding.HandoffTimeout,
		Seed:              seedOf(n.self),
	})
	n.plane, err = controlplane.Open(controlplane.Config{
		Dir:          n.dir.Path(datadir.RaftDir),
		Server:       n.server,
		Address:      n.transport.Advertised(),
		Stream:       raftStream{n.transport.Raft(), n},
		Admit:        n.admitRaft,
		Machine:      events.Narrate(n.machine, n.history),
		Now:          now,
		Do:           n.do,
		Fatal:        n.fail,
		Logger:       n.log,
		Heartbeat:    n.cfg.Raft.HeartbeatTimeout,
		ConfirmReady: n.confirmReady,
		Answers:      n.answers,
	})
	if err != nil {
		return err
	}
	s.add("raft", n.plane.Close)
	return nil
}

// seedOf makes the coordinator's source of pass seeds differ from process to process; the seeds themselves are in the
// log.
func seedOf(m sharding.Member) uint64 { return binary.BigEndian.Uint64(m.Incarnation[:8]) }

// leads says whether this node's machine leads and has passed its barrier.
func (r *raftServer) leads() (lead bool) {
	if r.plane != nil {
		r.plane.View(func() { lead = r.machine.Leading() })
	}
	return lead
}
