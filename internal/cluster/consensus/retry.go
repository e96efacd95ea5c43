package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// When a follower refuses entries because its disk is full, or cannot be reached, raft backs off: after half a minute
// it retries only every ten seconds. A follower that has recovered would get nothing meanwhile, and the loss of
// another voter would stop the cluster for that long. So such a failure is hidden from raft. The same entries are
// resent at a fixed interval, until the follower accepts them or asks for others.

// appendRetrier resends AppendEntries requests that have failed.
type appendRetrier struct {
	ctx context.Context // the plane's
	// shouldRetry reports whether this server still replicates to that server in that term.
	shouldRetry func(to raft.ServerID, term uint64) bool
}

// sendWithRetry calls send, which sends q and reads the response into r, until there is an outcome that raft should
// see.
func (i appendRetrier) sendWithRetry(
	to raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse, send func() error,
) error {
	for {
		err := send()
		isDone := err == nil && (r.Success || r.NoRetryBackoff || r.Term > q.Term)
		if isDone || isHeartbeat(q) || !i.shouldRetry(to, q.Term) {
			return err
		}
		select {
		case <-i.ctx.Done():
			return err
		case <-time.After(retryEvery):
		}
		if !i.shouldRetry(to, q.Term) { // it was removed meanwhile, and must get nothing when it returns
			return err
		}
		*r = raft.AppendEntriesResponse{}
	}
}

// isHeartbeat reports whether q is a heartbeat, by the test that raft's transport uses. Heartbeats have their own
// interval.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return len(q.Entries) == 0 && q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && q.LeaderCommitIndex == 0
}

// replicates reports whether this server leads in that term, and the other is in raft's configuration. It returns
// false during a leadership transfer, because raft then needs an answer from the goroutine that would be retrying.
func (p *Plane) replicates(to raft.ServerID, term uint64) bool {
	return p.log.live.Load() && // before that raft is not there yet
		p.handovers.Load() == 0 &&
		p.raft.State() == raft.Leader && p.raft.CurrentTerm() == term && p.configured.has(to)
}
