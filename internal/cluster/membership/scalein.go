package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/data/dataplane"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// With leave_on_shutdown, a graceful shutdown begins with a leave, because the machine will be discarded:
//
//  1. The node waits a moment, and asks who else is shutting down. If no coordinator stays, the whole cluster stops,
//     and the node keeps its vote and its replicas so that any majority can start again.
//  2. It drains, as for an operator, unless min_replicas needs it. A drain never removes the last replica of a shard.
//  3. It has its Raft server removed. The leader refuses that if no live majority would remain.
//
// Where three coordinators stay, step 3 runs beside step 2 and whatever its outcome, since a dead voter would only
// weaken them. Otherwise a node that keeps replicas also keeps its vote, or a single disk could decide the quorum.
//
// The ordinary shutdown follows in any case. A node that restarts with its data_dir joins again.

const callStaying = "staying/1" // nothing → whether the node is neither shutting down nor leaving

const (
	// signalSpread is how long signals may take that are sent to all nodes together.
	signalSpread = time.Second
	enoughVoters = 3 // to survive a failure
	// leaveRetryTimeout is how long a refusal is retried. A spare may still be catching up.
	leaveRetryTimeout = 15 * time.Second
)

func (l *Leaver) serveStaying(context.Context, transport.Peer, []byte) ([]byte, error) {
	return cbor.Marshal(!l.life.Stopping() && !l.life.Leaving())
}

// LeaveAtShutdown leaves the cluster as far as that is possible before ctx ends, and logs the outcome.
func (l *Leaver) LeaveAtShutdown(ctx context.Context, op Operator) {
	_ = wait.For(ctx, signalSpread) // what follows fails if it has ended
	staying := l.stayingMembers(ctx)
	coordinators := count(staying, func(m protocol.MemberRecord) bool { return !m.Info.Server.IsZero() })
	if coordinators == 0 {
		l.log.Warn("this node does not leave the cluster, because no other coordinator is known to stay",
			"hint", "keep its data_dir: the cluster needs it to start again")
		return
	}
	var errVote error
	var removal sync.WaitGroup
	giveUpVote := sync.OnceFunc(func() { removal.Go(func() { errVote = l.removeServer(ctx, op) }) })
	if coordinators >= enoughVoters {
		giveUpVote()
	}
	errState := l.moveState(ctx, op, staying)
	if errState == nil {
		giveUpVote()
		for l.isDraining() && l.hasKeysToMove() && ctx.Err() == nil { // the shutdown hands off those that are left
			_ = wait.For(ctx, pollInterval)
		}
	}
	removal.Wait()
	if errVote != nil {
		l.log.Warn("this node cannot leave the cluster, and may remain a voter", "error", errVote,
			"hint", "start it again, or run drover cluster forget "+string(l.self.Node))
	}
	if errState != nil {
		l.log.Warn("this node cannot leave the cluster, and stops with its replicas", "error", errState,
			"hint", "start it again with its data_dir; if time ran out, raise shutdown_timeout")
	}
	if errVote == nil && errState == nil {
		l.announceDeparture()
	}
}

// stayingMembers returns the other registered members that run, and are not about to stop.
func (l *Leaver) stayingMembers(ctx context.Context) (staying []protocol.MemberRecord) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	members := l.peers.Registered()
	stays := make([]bool, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		if m.Member.Node == l.self.Node || !l.peers.IsUp(m.Member) {
			continue
		}
		calls.Go(func() {
			err := l.calls.Query(ctx, m.Member, callStaying, nil, &stays[i])
			if _, older := errors.AsType[*transport.RemoteError](err); older {
				stays[i] = !m.Draining
			}
		})
	}
	calls.Wait()
	for i, m := range members {
		if stays[i] {
			staying = append(staying, m)
		}
	}
	return staying
}

func (l *Leaver) removeServer(ctx context.Context, op Operator) error {
	if l.life.Leaving() {
		return nil
	}
	err := retry(ctx, func() error { return l.leaveRaft(ctx, op) })
	if err == nil {
		l.life.SetLeaving()
	}
	return err
}

// moveState drains this node, and waits until other nodes have its replicas.
func (l *Leaver) moveState(ctx context.Context, op Operator, staying []protocol.MemberRecord) error {
	hosts := func(t sharding.TypeName) int {
		return count(staying, func(m protocol.MemberRecord) bool { return m.Accepts(t) })
	}
	own := volumeOf(l.peers, l.self)
	for _, t := range l.embedded {
		shards, _ := l.regions.Records(t)
		left := hosts(t)
		for s := range dataplane.Allocated(shards) {
			if s.Copies.Has(own) && s.Copies.Min > 1 && left < int(s.Copies.Min) {
				return fmt.Errorf("type %s has min_replicas = %d, and %d of its hosts stay", t, s.Copies.Min, left)
			}
		}
	}
	hasHost := func(t sharding.TypeName) bool { return hosts(t) > 0 }
	if slices.ContainsFunc(slices.Concat(l.embedded, l.proxies), hasHost) {
		if err := retry(ctx, func() error { return op.Drain(ctx, l.self.Node, true) }); err != nil {
			return err
		}
		l.log.Info("this node leaves once its state is on other nodes", "hint", "drover cluster migrations")
		for (l.hasStateToMove() || !l.isDraining()) && ctx.Err() == nil {
			_ = wait.For(ctx, pollInterval) // the loop ends with the context
		}
	}
	switch needed := l.neededReplicas(); {
	case needed > 0 && ctx.Err() != nil:
		return fmt.Errorf("the replicas of %d shards were not copied in time", needed)
	case needed > 0:
		return fmt.Errorf("no other node can take the replicas of %d shards", needed)
	}
	return nil
}

func count(members []protocol.MemberRecord, matches func(protocol.MemberRecord) bool) (n int) {
	for _, m := range members {
		if matches(m) {
			n++
		}
	}
	return n
}

// retry calls f until it succeeds or ctx ends. It gives up on a refusal after leaveRetryTimeout.
func retry(ctx context.Context, f func() error) error {
	for deadline := time.Now().Add(leaveRetryTimeout); ; {
		err := f()
		refused := rpc.HasKind(err, problem.Conflict) && time.Now().After(deadline)
		if err == nil || refused || wait.For(ctx, pollInterval) != nil {
			return err
		}
	}
}
