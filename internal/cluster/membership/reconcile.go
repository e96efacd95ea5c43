package membership

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// coordinateInterval is how often network coordinates are sent to the coordinator. They drift without any event.
const coordinateInterval = 5 * time.Second

// reconciler does the periodic membership work. On every node it persists the cluster ID. On a coordinator it passes
// on who leads Raft. On the leader it also creates the cluster and records each node's Raft server in the log.
type reconciler struct {
	server   sharding.Incarnation
	label    string           // of the cluster
	leaseTTL time.Duration    // of a new cluster
	version  uint8            // likewise
	now      func() time.Time // the cluster's time of day
	dir      *datadir.Dir
	raft     *control.Server
	peers    *peers.Peers
	session  Session
	joiner   *Joiner
	remover  *Remover
	monitor  *Monitor
	log      *slog.Logger
	warnings logging.Limiter
}

func newReconciler(c Config, j *Joiner, r *Remover, m *Monitor) *reconciler {
	return &reconciler{
		server: c.Server, label: c.File.Cluster, leaseTTL: c.File.Sharding.LeaseTTL, dir: c.Dir,
		raft: c.Raft, peers: c.Peers, session: c.Session, joiner: j, remover: r, monitor: m, log: c.Logger,
		version: cmp.Or(c.FirstVersion, protocol.Newest), warnings: logging.Limiter{Every: time.Minute},
		now: c.Now,
	}
}

func (r *reconciler) run(ctx context.Context) {
	tick := sys.NewTicker(pollInterval)
	defer tick.Stop()
	var told time.Time
	quorum := quorumLog{since: time.Now()}
	var versionWarning string
	var zones zoneLog
	var settings leaseTTLs
	var loggedSeeds bool
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-r.joiner.announced:
			r.joiner.adopt(id)
			continue
		case <-tick.C:
		}
		r.monitor.logLeaseTTLDrift(&settings)
		if r.raft == nil {
			continue
		}
		r.monitor.logMissingSeeds(len(r.peers.Registered()), &loggedSeeds)
		r.hintLeader()
		r.peers.TellServers()
		r.monitor.logQuorum(&quorum)
		if time.Since(told) >= coordinateInterval {
			told = time.Now()
			r.peers.TellStatuses()
		}
		var lead, created bool
		var servers []protocol.PutServer
		r.raft.View(func() {
			lead = r.raft.Machine.Leading()
			_, created = r.raft.Machine.State().ClusterID()
			servers = r.raft.Machine.State().Servers()
		})
		switch {
		case lead && !created:
			r.createCluster(ctx)
		case lead:
			r.monitor.logMixedVersions(&versionWarning)
			r.monitor.logZones(&zones)
			r.recordServers(ctx, servers)
		}
	}
}

// hintLeader tells the data plane who leads Raft, so that it finds the coordinator sooner.
func (r *reconciler) hintLeader() {
	_, id, ok := r.raft.Leader()
	if !ok {
		return
	}
	if m, known := r.peers.Running(id); known {
		r.session.LeaderHinted(m.Identity(), r.raft.Term())
	}
}

// createCluster commits the ID and the initial settings of the cluster that this node leads.
//
// Epochs start from the time in ms. A shard changes its owner less often than that, so they exceed those of any cluster
// that this one replaces, which external stores may still compare.
func (r *reconciler) createCluster(ctx context.Context) {
	id := r.dir.Cluster()
	if id.IsZero() {
		id = sharding.NewIncarnation()
	}
	answer, err := r.raft.Request(ctx, coordinator.CreateCluster{Body: protocol.CreateCluster{
		ClusterID: id,
		Label:     r.label,
		Settings:  protocol.Settings{LeaseTTL: r.leaseTTL.Milliseconds()},
		Version:   r.version,
		BaseEpoch: sharding.Epoch(max(r.now().UnixMilli(), 0)),
	}})
	transient := []string{coordinator.CodeNotLeader, coordinator.CodeUnavailable, coordinator.CodeUnknownOutcome,
		coordinator.CodeStaleTerm}
	switch {
	case err != nil || slices.Contains(transient, answer.Code):
		// the next round tries again, here or at the leader
	case answer.Err != "":
		r.log.Warn("the cluster could not be created yet", "reason", answer.Err)
	default:
		r.log.Info("cluster created", "cluster", id)
	}
}

// recordServers records in the log which node runs which Raft server, so that a server can be removed by node name. It
// also removes a node's previous server, whose disk is gone. That one would otherwise keep its vote forever, because a
// node that is up cannot be forgotten.
func (r *reconciler) recordServers(ctx context.Context, known []protocol.PutServer) {
	runs := map[sharding.Incarnation]int{}
	members := slices.DeleteFunc(slices.Clone(r.peers.Registered()), func(m protocol.MemberRecord) bool {
		return m.Info.Server.IsZero() || !r.peers.IsUp(m.Member) || r.peers.LeavesRaft(m.Member)
	})
	for _, m := range members {
		runs[m.Info.Server]++
	}
	for _, m := range members {
		if runs[m.Info.Server] > 1 {
			if ok, _ := r.warnings.Pass(m.Info.Server.String()); ok {
				r.log.Warn("two nodes run one raft server: one of them has a copy of the other's data_dir. "+
					"Stop it, and start it with an empty one",
					"server", m.Info.Server, "of", m.Member)
			}
			continue
		}
		for _, old := range known {
			if old.Member.Node == m.Member.Node && old.Server != m.Info.Server && old.Server != r.server {
				if err := r.remover.removeServer(ctx, old); err != nil {
					r.log.Debug("the former raft server of a node is not removed yet",
						"of", m.Member, "server", old.Server, "error", err)
					return
				}
				r.log.Info("a node's former raft server is removed: it runs another one, from another data_dir",
					"of", m.Member, "server", old.Server)
			}
		}
		body := protocol.PutServer{Server: m.Info.Server, Member: m.Member, Address: m.Info.Address}
		if slices.Contains(known, body) {
			continue
		}
		if answer, err := r.raft.Request(ctx, coordinator.PutServer{Body: body}); err != nil || answer.Err != "" {
			return // the next round tries again
		}
	}
}
