package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/data/dataplane"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// With leave_on_shutdown, a graceful shutdown begins with a leave, because the machine will be discarded:
//
//  1. The node waits a moment, and asks who else is shutting down. If no coordinator stays, the whole cluster stops,
//     and the node keeps its vote and its replicas so that any majority can start again. A registered member that
//     is silent may only be cut off, so it is asked again.
//  2. It has its Raft server removed. The leader refuses that if no live majority would remain.
//  3. Meanwhile it drains, as for an operator. A drain never removes the last replica of a shard.
//
// If min_replicas needs the node, it drains only its other types, and is expected back. It then keeps its vote if two
// coordinators stay and are a majority, since a single disk would otherwise decide the quorum.
//
// The ordinary shutdown follows in any case. A node that restarts with its data_dir joins again.

const callStaying = "staying/1" // nothing → whether the node is neither shutting down nor leaving

const (
	// signalSpread is how long signals may take that are sent to all nodes together.
	signalSpread = time.Second
	enoughVoters = 3 // to survive a failure
	// leaveRetryTimeout is how long a refusal is retried. A spare may still be catching up.
	leaveRetryTimeout = 15 * time.Second
	leaderTimeout     = time.Minute // the same for any other error, such as that there is no leader
)

var errNobodyStays = errors.New("no other coordinator stays")

func (l *Leaver) serveStaying(context.Context, transport.Peer, []byte) ([]byte, error) {
	return cbor.Marshal(!l.life.Stopping() && !l.life.Leaving())
}

// LeaveAtShutdown leaves the cluster as far as that is possible before ctx ends, and logs the outcome.
func (l *Leaver) LeaveAtShutdown(ctx context.Context, op Operator) {
	_ = wait.For(ctx, signalSpread) // what follows fails if it has ended
	self, staying := l.awaitAnswers(ctx)
	coordinators := count(staying, isCoordinator)
	if coordinators == 0 {
		l.logNobodyStays()
		return
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	movable, errState := l.movableTypes(self, staying)
	var errVote error
	var removal sync.WaitGroup
	if errState == nil || coordinators >= enoughVoters || 2*coordinators <= len(l.voters.Get(ctx).Voters) {
		removal.Go(func() { errVote = l.removeServer(ctx, op, giveUp) })
	}
	errDrain := l.drain(ctx, op, movable, errState == nil)
	errState = cmp.Or(errState, errDrain, l.checkEmpty(ctx))
	for errState == nil && l.hasKeysToMove() && ctx.Err() == nil { // the shutdown hands off those that are left
		_ = wait.For(ctx, pollInterval)
	}
	removal.Wait()
	if errors.Is(context.Cause(ctx), errNobodyStays) {
		l.logNobodyStays()
		return
	}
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

func (l *Leaver) logNobodyStays() {
	l.log.Warn("this node does not leave the cluster, because no other coordinator is known to stay",
		"hint", "keep its data_dir: the cluster needs it to start again")
}

// awaitAnswers returns this node's registration and the members that stay. A leave is planned only once, so it waits
// while a member is silent or this node has yet to register again, but for at most half of the remaining time.
func (l *Leaver) awaitAnswers(ctx context.Context) (protocol.MemberRecord, []protocol.MemberRecord) {
	limit := leaderTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	for began, first := time.Now(), true; ; first = false {
		staying, silent := l.askMembers(ctx)
		self := l.record()
		complete := len(silent) == 0 && (self.Member == l.self || !slices.ContainsFunc(staying, isCoordinator))
		if complete || time.Since(began) > limit {
			return self, staying
		}
		if first {
			l.log.Info("this node waits to learn which nodes stay", "silent", len(silent), "timeout", limit)
		}
		if wait.For(ctx, pollInterval) != nil {
			return self, staying
		}
	}
}

// askMembers returns the other registered members that are not about to stop, and those that may run but are silent.
func (l *Leaver) askMembers(ctx context.Context) (staying, silent []protocol.MemberRecord) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	members := l.peers.Registered()
	stays, answered := make([]bool, len(members)), make([]bool, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		if m.Member.Node == l.self.Node || !l.peers.IsUp(m.Member) {
			continue
		}
		calls.Go(func() {
			err := l.calls.Query(ctx, m.Member, callStaying, nil, &stays[i])
			_, older := errors.AsType[*transport.RemoteError](err)
			if older {
				stays[i] = !m.Draining
			}
			answered[i] = err == nil || older
		})
	}
	calls.Wait()
	for i, m := range members {
		if stays[i] {
			staying = append(staying, m)
		} else if !answered[i] && l.mayRun(m.Member) {
			silent = append(silent, m)
		}
	}
	return staying, silent
}

// mayRun reports whether gossip knows another member, and has not seen it stop gracefully.
func (l *Leaver) mayRun(m sharding.Member) bool {
	now, known := l.peers.Named(m.Node)
	return m.Node != l.self.Node && known && (now.Status == gossip.Up || now.Status == gossip.Failed)
}

func (l *Leaver) removeServer(ctx context.Context, op Operator, giveUp context.CancelCauseFunc) error {
	if l.life.Leaving() {
		return nil
	}
	err := retry(ctx, func() error {
		err := l.leaveRaft(ctx, op)
		if err == nil {
			return nil
		}
		staying, silent := l.askMembers(ctx)
		if count(staying, isCoordinator)+count(silent, isCoordinator) == 0 {
			giveUp(errNobodyStays) // the others have got their signal since
		}
		return err
	})
	if err == nil {
		l.life.SetLeaving()
	}
	return err
}

// movableTypes returns the types of this node that others can take. The error names one that min_replicas holds here.
func (l *Leaver) movableTypes(self protocol.MemberRecord, staying []protocol.MemberRecord) (
	movable []sharding.TypeName, err error,
) {
	for _, t := range slices.Concat(l.embedded, l.proxies) {
		hosts, least := count(staying, func(m protocol.MemberRecord) bool { return m.Accepts(t) }), 1
		shards, _ := l.regions.Records(t)
		for s := range dataplane.Allocated(shards) {
			if s.Copies.Has(self.Info.Store) {
				least = max(least, int(s.Copies.Min))
			}
		}
		switch {
		case hosts >= least && slices.Contains(self.Hosts, t):
			movable = append(movable, t)
		case hosts < least && least > 1:
			err = fmt.Errorf("type %s has min_replicas = %d, and %d of its hosts stay", t, least, hosts)
		}
	}
	return movable, err
}

// record returns this node's registration, which is zero while it has none.
func (l *Leaver) record() protocol.MemberRecord {
	for _, m := range l.peers.Registered() {
		if m.Member == l.self {
			return m
		}
	}
	return protocol.MemberRecord{}
}

// drain waits until other nodes have the replicas of some types. whole says that the whole node drains.
func (l *Leaver) drain(ctx context.Context, op Operator, types []sharding.TypeName, whole bool) error {
	request := func() error { // again after a lost lease, which ends a drain
		self := l.record()
		for _, t := range types {
			if self.Drains(t) && (self.Draining || !whole) {
				continue
			}
			if whole {
				return op.Drain(ctx, l.self.Node, true)
			}
			if err := op.DrainType(ctx, l.self.Node, t, true); err != nil {
				return err
			}
		}
		return nil
	}
	if len(types) > 0 {
		l.log.Info("this node leaves once its state is on other nodes", "hint", "drover cluster migrations")
	}
	for {
		if err := retry(ctx, request); err != nil {
			return err
		}
		if !l.hasStateToMove(types) || wait.For(ctx, pollInterval) != nil {
			return nil
		}
	}
}

// checkEmpty returns an error if a shard still depends on this node's disk.
func (l *Leaver) checkEmpty(ctx context.Context) error {
	switch needed := l.neededReplicas(); {
	case needed > 0 && ctx.Err() != nil:
		return fmt.Errorf("the replicas of %d shards were not copied in time", needed)
	case needed > 0:
		return fmt.Errorf("no other node can take the replicas of %d shards", needed)
	}
	return nil
}

func isCoordinator(m protocol.MemberRecord) bool { return !m.Info.Server.IsZero() }

func count(members []protocol.MemberRecord, matches func(protocol.MemberRecord) bool) (n int) {
	for _, m := range members {
		if matches(m) {
			n++
		}
	}
	return n
}

// retry calls f until it succeeds, its error has lasted too long, or ctx ends.
func retry(ctx context.Context, f func() error) error {
	for began := time.Now(); ; {
		err, limit := f(), leaderTimeout
		if rpc.HasKind(err, problem.Conflict) {
			limit = leaveRetryTimeout
		}
		if err == nil || time.Since(began) > limit || wait.For(ctx, pollInterval) != nil {
			return err
		}
	}
}
