package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const (
	refusalCheckInterval = 500 * time.Millisecond
	refusalTimeout       = 10 * time.Second // for nodes that do not reply, once another has refused
)

// Joiner makes this node a member of a cluster, and ties it to that cluster's ID.
type Joiner struct {
	seeds     []string
	dir       *datadir.Dir
	raft      *control.Server
	bootstrap *bootstrapper // nil without the coordinator role
	peers     *peers.Peers
	gossip    Gossip
	transport Transport
	session   Session
	life      Lifecycle
	log       *slog.Logger

	announced chan sharding.Incarnation // a cluster ID from the coordinator, for the reconciler to persist
	adopting  iolock.Mutex              // serializes adopt

	rejections atomic.Pointer[[]string] // from the last round of FindRefusal
}

func newJoiner(c Config, g Gossip) *Joiner {
	return &Joiner{
		seeds: c.File.Gossip.Join, dir: c.Dir, raft: c.Raft, peers: c.Peers, gossip: g, transport: c.Transport,
		session: c.Session, life: c.Life, log: c.Logger, announced: make(chan sharding.Incarnation, 1),
	}
}

// Bootstrapping reports whether this coordinator has yet to decide between bootstrapping a cluster and joining one.
func (j *Joiner) Bootstrapping() bool { return j.bootstrap != nil && !j.bootstrap.isOpen() }

// Join joins an existing cluster or bootstraps a new one. It stops the node if neither is possible.
func (j *Joiner) Join(ctx context.Context) {
	if err := j.joinOrBootstrap(ctx); err != nil && ctx.Err() == nil {
		j.life.Fail(err)
	}
}

func (j *Joiner) joinOrBootstrap(ctx context.Context) error {
	if !j.Bootstrapping() {
		if j.raft != nil && !j.raft.HasState() {
			j.log.Warn("this server's raft log is gone, though it belonged to a cluster: it waits to be added again",
				"cluster", j.dir.Cluster())
		}
		return j.gossip.Join(ctx)
	}
	met := make(chan error, 1)
	joining, stop := context.WithCancel(ctx)
	defer stop()
	j.bootstrap.work.Go(func() { met <- j.gossip.Join(joining) })
	err := j.bootstrap.run(ctx, met)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// Registered is called when the coordinator has registered this node, which confirms the cluster ID. The reconciler
// persists the ID, because the caller must not wait for the disk.
func (j *Joiner) Registered(id sharding.Incarnation) {
	if j.dir.Cluster() == id {
		return
	}
	select {
	case j.announced <- id:
	default: // already pending
	}
}

// adopt persists the cluster ID and announces it. The node then belongs to that cluster permanently.
func (j *Joiner) adopt(id sharding.Incarnation) {
	j.adopting.Lock()
	defer j.adopting.Unlock()
	known := j.dir.Cluster() == id
	if err := j.dir.SetCluster(id); err != nil {
		j.life.Fail(err)
		return
	}
	j.transport.SetClusterID(id)
	if err := j.gossip.Update(func(i *gossip.Info) { i.ClusterID, i.Expect, i.Waits = id, 0, false }); err != nil {
		j.log.Warn("cannot announce the cluster ID yet", "error", err)
	}
	if j.bootstrap != nil {
		j.bootstrap.joined(id)
	}
	if !known {
		j.log.Info("joined", "cluster", id)
	}
}

// AdmitRaft decides whether to accept a Raft connection; meant says that it is addressed to this server. Handshakes
// keep clusters apart once both sides have a cluster ID. A server without one adopts that of the first connection
// addressed to it. While it is bootstrapping it accepts none.
func (j *Joiner) AdmitRaft(conn net.Conn, meant bool) bool {
	c, ok := conn.(transport.PeerConn)
	if !ok {
		return false
	}
	peer := c.Peer()
	if !meant {
		j.bootstrap.noteSought(peer)
		return false
	}
	if !j.bootstrap.isOpen() {
		return false
	}
	if j.dir.Cluster().IsZero() {
		if peer.ClusterID.IsZero() {
			return false // the peer is still bootstrapping, and will retry
		}
		j.adopt(peer.ClusterID)
	}
	return peer.ClusterID.IsZero() || peer.ClusterID == j.dir.Cluster()
}

// Refusal describes a node whose handshake with this one fails because their configurations differ.
type Refusal struct {
	Node    sharding.NodeID
	Address string // of its transport
	Err     error
}

// FindRefusal probes the nodes found through the seeds until one accepts this node, the coordinator registers it, or
// ctx ends; then it returns nil. If they refuse it because of its configuration, waiting cannot help, and it returns
// one of the refusals. It returns none while a certificate is being rejected: that may be the peer's fault, and
// either side can reload its files.
func (j *Joiner) FindRefusal(ctx context.Context) *Refusal {
	tick := time.NewTicker(refusalCheckInterval)
	defer tick.Stop()
	defer j.rejections.Store(nil)
	logged := logging.Limiter{Every: time.Minute}
	var since time.Time
	for {
		if ok, _ := j.session.Registered(); ok {
			return nil
		}
		var refused *Refusal
		var rejections []string
		silent := 0
		for _, m := range j.peers.Others() {
			if m.Transport == "" {
				continue
			}
			try, cancel := context.WithTimeout(ctx, refusalTimeout/2)
			err := j.transport.Check(try, transport.Target{Member: m.Identity(), Addr: m.Transport})
			cancel()
			h, isRefusal := errors.AsType[*transport.HandshakeError](err)
			switch {
			case err == nil:
				return nil
			case isRefusal && h.Reason == transport.ReasonTLS:
				rejections = append(rejections, fmt.Sprintf("cannot connect to node %q: %v", m.Name, h.Err))
				if ok, _ := logged.Pass(string(m.Name)); ok {
					j.log.Warn("a certificate was rejected; retrying", "peer", m.Name, "error", err)
				}
			case isRefusal && h.Misfit():
				refused = &Refusal{Node: m.Name, Address: m.Transport, Err: err}
			default:
				silent++
			}
		}
		j.rejections.Store(&rejections)
		if len(rejections) > 0 {
			refused = nil
		}
		if refused == nil {
			since = time.Time{}
		} else if since.IsZero() {
			since = time.Now()
		}
		if refused != nil && (silent == 0 || time.Since(since) > refusalTimeout) {
			return refused
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Warnings names the rejected certificates that keep this node from joining.
func (j *Joiner) Warnings() []string {
	if rejections := j.rejections.Load(); rejections != nil {
		return *rejections
	}
	return nil
}

// WaitReason explains why this node has not bootstrapped a cluster yet. Text is empty if it belongs to a cluster, or
// no obstacle is known.
func (j *Joiner) WaitReason() bootstrap.Wait {
	if j.bootstrap == nil || !j.dir.Cluster().IsZero() {
		return bootstrap.Wait{}
	}
	j.bootstrap.mu.Lock()
	defer j.bootstrap.mu.Unlock()
	return j.bootstrap.waitReason()
}
