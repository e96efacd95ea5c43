package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// UpgradeHint is the next step for a node whose release cannot run in its cluster.
const UpgradeHint = "a rolling upgrade needs v0.10.0 with cluster version 14 active: put this node's previous " +
	"release back, and upgrade to that first; or stop all nodes, the upgraded ones first, back them up, and start " +
	"them all on the new release (docs/operations/upgrade.md)"

// OlderNodesError ends the leader of an outdated cluster in which nodes still run an older release.
type OlderNodesError struct {
	version uint8
	nodes   []string
}

func (e *OlderNodesError) Error() string {
	return fmt.Sprintf("the cluster's version is %d, and an older release is still running on: %s", e.version,
		strings.Join(e.nodes, ", "))
}

// Hint returns the next step.
func (*OlderNodesError) Hint() string { return UpgradeHint }

// wholeUpgrade activates the newest version in a cluster whose version is too old to run under.
//
// That cannot be undone, and would end every node of an older release. If one is running, the operator has begun a
// rolling upgrade by mistake. The leader then exits, which leaves the cluster to the older nodes. It finds them by a
// handshake with each address in the log and in gossip, because gossip alone may not know them yet. A node that
// gossip has as up must answer: until it does or is declared failed, the upgrade waits.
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
	warnings := logging.Limiter{Every: time.Minute}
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
		older, unknown := u.olderNodes(ctx, members)
		if len(older) > 0 {
			u.life.Fail(&OlderNodesError{version, older})
			return
		}
		if ctx.Err() != nil || u.life.Stopping() {
			return
		}
		if unknown != nil {
			ok, _ := warnings.Pass("")
			if ok {
				u.log.Warn("the upgrade waits for a node whose release is unknown", "error", unknown,
					"hint", "stop that node, or repair its connection")
			}
			continue
		}
		u.log.Info("upgrading a cluster that was stopped whole", "from", version, "to", protocol.Newest)
		err := u.raft.Commit(ctx, coordinator.UpgradeWhole{})
		if err != nil && ctx.Err() == nil {
			u.log.Warn("the cluster could not be upgraded yet: trying again", "error", err)
		}
	}
}

// olderNodes returns the sorted names of the nodes that answer with an older release. unknown is the error of a node
// that gossip has as up, and whose handshake has failed for another reason.
func (u *wholeUpgrade) olderNodes(ctx context.Context, registered []protocol.MemberRecord) (
	names []string, unknown error,
) {
	targets := map[transport.Target]bool{} // true: gossip has it as up
	for _, m := range registered {
		targets[transport.Target{Member: sharding.Member{Node: m.Member.Node}, Addr: m.Info.Address}] = false
	}
	for _, m := range u.peers.Others() {
		targets[transport.Target{Member: sharding.Member{Node: m.Name}, Addr: m.Transport}] = true
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for to, up := range targets {
		if to.Member.Node == u.self {
			continue
		}
		wg.Go(func() {
			version, err := u.transport.CommonVersion(ctx, to)
			refusal, refused := errors.AsType[*transport.HandshakeError](err)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case refused && refusal.Reason == transport.ReasonVersion, err == nil && version < protocol.Newest:
				names = append(names, string(to.Member.Node))
			case err != nil && up:
				unknown = fmt.Errorf("node %s: %w", to.Member.Node, err)
			}
		})
	}
	wg.Wait()
	slices.Sort(names)
	return slices.Compact(names), unknown
}
