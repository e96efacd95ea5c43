package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// UpgradeHint is the next step for a node whose release cannot run in its cluster.
const UpgradeHint = "a rolling upgrade needs v0.9.0 with cluster version 13 active: put this node's previous " +
	"release back, and upgrade to that first; or stop all nodes, back them up, and start them all on the new " +
	"release (docs/operations/upgrade.md)"

// olderNodesError ends the leader of an outdated cluster in which nodes still run an older release.
type olderNodesError struct {
	version uint8
	nodes   []string
}

func (e *olderNodesError) Error() string {
	return fmt.Sprintf("the cluster's version is %d, and an older release is still running on: %s", e.version,
		strings.Join(e.nodes, ", "))
}

// Hint returns the next step.
func (*olderNodesError) Hint() string { return UpgradeHint }

// wholeUpgrade activates the newest version in a cluster whose version is too old to run under.
//
// That cannot be undone, and would end every node of an older release. If one is running, the operator has begun a
// rolling upgrade by mistake. The leader then exits, which leaves the cluster to the older nodes. It finds them by a
// handshake with each address in the log and in gossip, because gossip alone may not know them yet.
type wholeUpgrade struct {
	self      sharding.NodeID
	raft      *control.Server
	peers     *peers.Peers
	transport Transport
	life      Lifecycle
	log       *slog.Logger
}

// run returns when ctx ends, or once the cluster's version is recent enough.
func (u *wholeUpgrade) run(ctx context.Context) {
	tick := sys.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var outdated bool
		var version uint8
		var members []protocol.MemberRecord
		u.raft.View(func() {
			s := u.raft.Machine.State()
			outdated, version = u.raft.Machine.Outdated(), s.Version()
			if outdated {
				members = s.Members()
			}
		})
		if version >= protocol.OldestPeer {
			return
		}
		if !outdated {
			continue
		}
		older := u.olderNodes(ctx, members)
		if len(older) > 0 {
			u.life.Fail(&olderNodesError{version, older})
			return
		}
		if ctx.Err() != nil || u.life.Stopping() {
			return
		}
		u.log.Info("upgrading a cluster that was stopped whole", "from", version, "to", protocol.Newest)
		err := u.raft.Commit(ctx, coordinator.UpgradeWhole{})
		if err != nil && ctx.Err() == nil {
			u.log.Warn("the cluster could not be upgraded yet: trying again", "error", err)
		}
	}
}

// olderNodes returns the sorted names of the nodes that answer with an older release.
func (u *wholeUpgrade) olderNodes(ctx context.Context, registered []protocol.MemberRecord) (names []string) {
	targets := map[transport.Target]bool{}
	for _, m := range registered {
		targets[transport.Target{Member: sharding.Member{Node: m.Member.Node}, Addr: m.Info.Address}] = true
	}
	for _, m := range u.peers.Others() {
		targets[transport.Target{Member: sharding.Member{Node: m.Name}, Addr: m.Transport}] = true
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for to := range targets {
		if to.Member.Node == u.self {
			continue
		}
		wg.Go(func() {
			version, err := u.transport.CommonVersion(ctx, to)
			refusal, refused := errors.AsType[*transport.HandshakeError](err)
			if refused && refusal.Reason == transport.ReasonVersion || err == nil && version < protocol.Newest {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, string(to.Member.Node))
			}
		})
	}
	wg.Wait()
	slices.Sort(names)
	return slices.Compact(names)
}
