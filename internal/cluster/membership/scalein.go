package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With leave_on_shutdown, a graceful shutdown begins with a leave, because the machine will be discarded:
//
//  1. The node waits a moment, and asks who else is shutting down. If no coordinator stays, the whole cluster stops,
//     and the node keeps its vote and its replicas so that any majority can start again. A registered member that
//     is silent may only be cut off, so it is asked again for as long as its answer could change the drain.
//  2. It drains, as for an operator. A drain never removes the last replica of a shard.
//  3. Meanwhile it waits for silent coordinators, and has its Raft server removed. The leader refuses that if no live
//     majority would remain.
//
// If min_replicas needs the node, it drains only its other types, and is expected back. It then keeps its vote if two
// coordinators stay and are a majority, since a single disk would otherwise decide the quorum.
//
// The ordinary shutdown follows in any case. A node that restarts with its data_dir joins again.

const (
	// signalSpread is how long signals may take that are sent to all nodes together.
	signalSpread = time.Second
	enoughVoters = 3 // to survive a failure
	// leaveRetryTimeout is how long a refusal is retried. A spare may still be catching up.
	leaveRetryTimeout = 15 * time.Second
	leaderTimeout     = time.Minute // the same for any other error, such as that there is no leader
)

// ErrReplicasLeft means that a node was to leave, and has stopped while the cluster still depends on its disk.
var ErrReplicasLeft = errors.New("this node cannot leave the cluster, and stops with its replicas")

var errNobodyStays = errors.New("no other coordinator stays")

// LeaveAtShutdown leaves the cluster as far as that is possible before ctx ends. It returns an error if the
// cluster goes on, and still depends on this node's disk.
func (l *Leaver) LeaveAtShutdown(ctx context.Context, op Operator) error {
	_ = wait.For(ctx, signalSpread) // what follows fails if it has ended
	deadline := answerDeadline(ctx)
	a := l.awaitAnswers(ctx, deadline, l.askMembers(ctx), l.canPlanDrain)
	if count(a.staying, isCoordinator) == 0 {
		l.logNobodyStays()
		return nil
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	movable, errState := l.movableTypes(a.self, a.staying)
	var errVote error
	voteDone := make(chan struct{})
	go func(expectedBack bool) {
		defer close(voteDone)
		errVote = l.leaveVoters(ctx, op, deadline, a, expectedBack, giveUp)
	}(errState != nil)
	errDrain := l.drain(ctx, op, movable, errState == nil, voteDone)
	errState = cmp.Or(errState, errDrain, l.checkEmpty(ctx))
	for errState == nil && l.hasKeysToMove() && ctx.Err() == nil { // the shutdown hands off those that are left
		_ = wait.For(ctx, pollInterval)
	}
	<-voteDone
	if errors.Is(context.Cause(ctx), errNobodyStays) {
		l.logNobodyStays()
		return nil
	}
	if errVote != nil {
		l.log.Warn("this node cannot leave the cluster, and may remain a voter", "error", errVote,
			"hint", "start it again, or run drover cluster forget "+string(l.self.Node))
	}
	if errState != nil {
		return replicasLeft(errState)
	}
	if errVote == nil {
		l.announceDeparture()
	}
	return nil
}

// CheckInterrupted returns an error if a shutdown has begun before drover cluster leave has moved this node's replicas.
func (l *Leaver) CheckInterrupted() error {
	if needed := l.neededReplicas(); needed > 0 && l.life.Leaving() {
		return replicasLeft(fmt.Errorf("it was stopped before the replicas of %d shards were copied", needed))
	}
	return nil
}

func replicasLeft(cause error) error {
	return fmt.Errorf("%w: %w; start it again with its data_dir, and if time ran out, raise shutdown_timeout",
		ErrReplicasLeft, cause)
}

func (l *Leaver) logNobodyStays() {
	l.log.Warn("this node does not leave the cluster, because no other coordinator is known to stay",
		"hint", "keep its data_dir: the cluster needs it to start again")
}

// canPlanDrain reports whether no missing answer could change the drain, which is planned only once. The drain also
// needs the leader, and this node's registration, which an outage may have ended.
func (l *Leaver) canPlanDrain(a answers) bool {
	if count(a.staying, isCoordinator) == 0 {
		return a.hasAllCoordinators()
	}
	leader, _ := l.session.Leader()
	isLeader := func(m protocol.MemberRecord) bool { return m.Member == leader }
	if a.self.Member != l.self || slices.ContainsFunc(a.silent, isLeader) {
		return false
	}
	least, errLeast := l.movableTypes(a.self, a.staying)
	most, errMost := l.movableTypes(a.self, slices.Concat(a.staying, a.silent))
	return len(least) == len(most) && (errLeast == nil) == (errMost == nil)
}

// leaveVoters waits for silent coordinators until the deadline, and then has this node's Raft server removed.
func (l *Leaver) leaveVoters(
	ctx context.Context, op Operator, deadline time.Time, a answers, expectedBack bool, giveUp context.CancelCauseFunc,
) error {
	if l.raft != nil {
		a = l.awaitAnswers(ctx, deadline, a, answers.hasAllCoordinators)
	}
	if count(a.staying, isCoordinator) == 0 {
		giveUp(errNobodyStays) // the others have got their signal since
		return nil
	}
	if expectedBack && l.keepsVote(ctx, a) {
		return nil
	}
	return l.removeServer(ctx, op, giveUp)
}

// keepsVote reports whether a node that is expected back remains a voter. A silent coordinator does not count, because
// it may be stopping and keep its vote too, which would cost the quorum.
func (l *Leaver) keepsVote(ctx context.Context, a answers) bool {
	coordinators := count(a.staying, isCoordinator)
	return coordinators < enoughVoters && 2*coordinators > len(l.voters.Get(ctx).Voters)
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
		a := l.askMembers(ctx)
		if count(a.staying, isCoordinator) == 0 && a.hasAllCoordinators() {
			giveUp(errNobodyStays)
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
		for s := range session.Allocated(shards) {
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

// drain waits until other nodes have the replicas of some types. whole says that the whole node drains. It goes on
// until voteDone is closed, because the node could otherwise get replicas again in the meantime.
func (l *Leaver) drain(
	ctx context.Context, op Operator, types []sharding.TypeName, whole bool, voteDone <-chan struct{},
) error {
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
	for decided := false; ; {
		select {
		case <-voteDone:
			decided = true
		default:
		}
		if err := retry(ctx, request); err != nil {
			return err
		}
		if decided && !l.hasStateToMove(types) || wait.For(ctx, pollInterval) != nil {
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
