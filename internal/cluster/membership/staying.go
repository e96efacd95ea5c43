package membership

// Before a node leaves at shutdown, it learns here which other members stay.

import (
	"context"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callStaying = "staying/1" // nothing → whether the node is neither shutting down nor leaving

func (l *Leaver) serveStaying(context.Context, transport.Peer, []byte) ([]byte, error) {
	return cbor.Marshal(!l.life.Stopping() && !l.life.Leaving())
}

// answers is the result of one round of queries.
type answers struct {
	self    protocol.MemberRecord   // this node's registration, or zero
	staying []protocol.MemberRecord // the members that are not about to stop
	silent  []protocol.MemberRecord // those that may run, but did not answer
}

func (a answers) hasAllCoordinators() bool { return count(a.silent, isCoordinator) == 0 }

// answerDeadline is when the wait for silent members ends. At least half of the remaining time is left for the leave.
func answerDeadline(ctx context.Context) time.Time {
	limit := leaderTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return time.Now().Add(limit)
}

// awaitAnswers asks again until the answers are enough or the deadline has passed, and returns the last ones.
func (l *Leaver) awaitAnswers(ctx context.Context, deadline time.Time, a answers, enough func(answers) bool) answers {
	for first := true; !enough(a) && time.Now().Before(deadline); first = false {
		if first {
			l.log.Info("this node waits to learn which nodes stay", "silent", len(a.silent),
				"timeout", time.Until(deadline).Round(time.Second))
		}
		if wait.For(ctx, pollInterval) != nil {
			break
		}
		a = l.askMembers(ctx)
	}
	return a
}

// askMembers asks the other registered members once.
func (l *Leaver) askMembers(ctx context.Context) answers {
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
			answered[i] = err == nil
		})
	}
	calls.Wait()
	a := answers{self: l.record()}
	for i, m := range members {
		if stays[i] {
			a.staying = append(a.staying, m)
		} else if !answered[i] && l.mayRun(m.Member) {
			a.silent = append(a.silent, m)
		}
	}
	return a
}

// mayRun reports whether gossip knows another member, and has not seen it stop gracefully.
func (l *Leaver) mayRun(m sharding.Member) bool {
	now, known := l.peers.Named(m.Node)
	return m.Node != l.self.Node && known && (now.Status == gossip.Up || now.Status == gossip.Failed)
}
