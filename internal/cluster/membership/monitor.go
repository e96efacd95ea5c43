package membership

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/sharding"
)

const monitorInterval = time.Second

// Monitor diagnoses the cluster from this node's point of view: why there is no leader, which members the leader
// cannot reach, and which releases and settings differ. It only reports, in the log and through the admin API.
type Monitor struct {
	self         sharding.Member
	server       sharding.Incarnation
	seeds        []string
	fileLeaseTTL func() time.Duration
	address      string // at which other nodes reach this one
	dir          *datadir.Dir
	raft         *control.Server
	joiner       *Joiner
	voters       *Voters
	peers        *peers.Peers
	session      Session
	life         Lifecycle
	log          *slog.Logger
	warnings     logging.Limiter

	connectivity connectivity
	loss         atomic.Pointer[bootstrap.Wait] // why no leader can ever be elected; nil if one can
}

func newMonitor(c Config, j *Joiner, v *Voters) *Monitor {
	return &Monitor{
		self: c.Self, server: c.Server, seeds: c.File.Gossip.Join, fileLeaseTTL: c.FileLeaseTTL, dir: c.Dir,
		raft: c.Raft, joiner: j, voters: v, peers: c.Peers, session: c.Session, life: c.Life, log: c.Logger,
		warnings: logging.Limiter{Every: time.Minute}, address: c.Transport.Advertised(),
	}
}

// run updates the diagnosis until ctx ends.
func (mon *Monitor) run(ctx context.Context) {
	tick := sys.NewTicker(monitorInterval)
	defer tick.Stop()
	for {
		for _, text := range mon.connectivity.Note(mon.observe()) {
			mon.log.Warn(text, "hint", partitionHint)
		}
		var other followedLeader
		if !mon.voters.HasLeader() {
			other = mon.askWhoLeads(ctx)
		}
		mon.connectivity.SetOther(other)
		mon.checkLostVoters(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (mon *Monitor) observe() observation {
	s := observation{
		At:         time.Now(),
		Self:       mon.self,
		Members:    mon.peers.Members(),
		Registered: mon.peers.Registered(),
	}
	if power := mon.session.Authority(); power.Leads(mon.session.Now()) {
		s.Leader = power.Leader
	}
	return s
}

// askWhoLeads asks the other Raft servers which leader they follow.
func (mon *Monitor) askWhoLeads(ctx context.Context) (out followedLeader) {
	mon.voters.askServers(ctx, func(from sharding.NodeID, e VoterSet) bool {
		if e.Leader == "" || e.Leader == mon.self.Node {
			return false
		}
		out = followedLeader{Leader: e.Leader, By: from}
		return true
	})
	return out
}

// checkLostVoters determines, while there is no leader, whether one can still be elected. A voter that has lost its
// disk comes back as a new Raft server without a vote. If most voters have, nobody can tell what they had committed.
// Only an operator knows whether the disks are gone for good, so the node reports it and does nothing.
func (mon *Monitor) checkLostVoters(ctx context.Context) {
	if mon.joiner.Bootstrapping() || mon.voters.HasLeader() ||
		mon.connectivity.LeaderlessFor(time.Now()) < leaderlessGrace {
		mon.loss.Store(nil)
		return
	}
	var newest VoterSet
	if mon.raft != nil {
		newest, _ = mon.voters.local() // on an error the other servers may know
	}
	mon.voters.askServers(ctx, func(_ sharding.NodeID, e VoterSet) bool {
		if e.newerThan(newest) {
			newest = e
		}
		return false
	})
	lost := newest.lost(mon.peers.Members())
	if len(lost) == 0 {
		mon.loss.Store(nil)
		return
	}
	w := bootstrap.Wait{
		Text: "no leader can be elected: too many voters have restarted without their original data_dir: " +
			bootstrap.Quoted(lost),
		Hint: "if such a data_dir still exists, start its node with it; if not, make a new cluster: stop all nodes, " +
			"move each data_dir away, and start them again (docs/operations/recovery.md, " +
			"\"A majority is gone for good\")",
		Stuck: true,
	}
	mon.loss.Store(&w)
	if ok, _ := mon.warnings.Pass(w.Text); ok {
		mon.log.Warn(w.Text, "hint", w.Hint)
	}
}

// logMixedVersions logs on the leader when nodes start or stop running different releases. last is the previous
// warning.
func (mon *Monitor) logMixedVersions(last *string) {
	now := strings.Join(mon.mixedVersions(), "")
	if now == *last {
		return
	}
	if now == "" {
		mon.log.Info("all nodes run one version again: rebalancing goes on")
	} else {
		mon.log.Warn(now, "hint", "upgrade the rest; drover cluster members shows who runs what")
	}
	*last = now
}

// logMissingSeeds warns, once, if a coordinator that others have joined would bootstrap again without its disk. A
// cluster on loopback, such as that of drover dev, has no disk to lose separately.
func (mon *Monitor) logMissingSeeds(members int, logged *bool) {
	if *logged || len(mon.seeds) > 0 || members < 2 || isLoopback(mon.address) {
		return
	}
	*logged = true
	mon.log.Warn("this node has no gossip.join, so it may bootstrap a second cluster if it loses its data_dir",
		"hint", "list the other nodes in its gossip.join")
}

// leaseTTLs is the lease TTL of the cluster and that of this node's file.
type leaseTTLs struct{ cluster, file time.Duration }

// logLeaseTTLDrift warns, once per pair of values, that the node's file has a different lease TTL than the cluster.
func (mon *Monitor) logLeaseTTLDrift(last *leaseTTLs) {
	ttl, filed := mon.session.Authority().TTL, mon.fileLeaseTTL()
	if ttl == 0 || *last == (leaseTTLs{ttl, filed}) {
		return
	}
	*last = leaseTTLs{ttl, filed}
	if ttl != filed {
		mon.log.Warn("sharding.lease_ttl in this node's file differs from the cluster's, which applies",
			"file", filed.String(), "cluster", ttl.String(),
			"hint", "change the file, or the cluster: drover cluster set lease_ttl "+filed.String())
	}
}
