package consensus

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/base/wait"
)

// A follower looks for its leader at random intervals of one to two heartbeat timeouts. When its node's probes show
// that the leader is down, it looks at once, with half the timeout: Raft allows no less than the leader's lease. If
// heartbeats still arrive, nothing happens, and a pre-vote disturbs nobody.
//
// A voter refuses pre-votes until it has given up on the leader itself. So the first candidates repeat theirs, instead
// of waiting for an election timeout. Voters take turns, so that they do not split the vote.
//
// A leader whose process was paused steps down when it resumes, because it has not heard from its followers. It then
// stands again in the same way. They vote for the leader that they know without waiting for a timeout of their own.

const (
	turnsPerTimeout   = 25 // the time between two voters' turns, as a fraction of the heartbeat timeout
	repeatsPerTimeout = 10
)

// SuspectLeader speeds up the next election. It does not block, and may be called repeatedly.
func (p *Plane) SuspectLeader() {
	if p.election.hurried.Swap(true) {
		return
	}
	go func() {
		defer p.election.hurried.Store(false)
		servers, _ := p.configured.read()
		turn := slices.Index(votersAfter(servers, change{}), p.cfg.Server)
		base, contact := p.election.base, p.raft.LastContact()
		delay := max(time.Until(contact.Add(base/2)), 0) + time.Duration(turn)*base/turnsPerTimeout
		if turn >= 0 && wait.For(p.ctx, delay) == nil && p.raft.LastContact().Equal(contact) {
			p.election.expire()
			_ = wait.For(p.ctx, base/2)
		}
	}()
}

// expire halves the heartbeat timeout until a follower has checked it.
func (e *electionTimer) expire() {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.raft.Load()
	c := r.ReloadableConfig()
	if c.HeartbeatTimeout = e.base / 2; r.State() != raft.Follower || r.ReloadConfig(c) != nil {
		return
	}
	for until := time.Now().Add(e.base / repeatsPerTimeout); r.State() == raft.Follower && time.Now().Before(until); {
		<-time.After(time.Millisecond)
	}
	c.HeartbeatTimeout = e.base
	_ = r.ReloadConfig(c) // it was valid before
}

// repeatsPreVote reports, after a pause, whether to ask again a voter that has refused because it knows a leader. A
// refusal of this server's log or term has no term below the request's.
func (e *electionTimer) repeatsPreVote(q *raft.RequestPreVoteRequest, answer *raft.RequestPreVoteResponse) bool {
	if answer.Granted || answer.Term >= q.Term || !e.hurried.Load() {
		return false
	}
	<-time.After(e.base / repeatsPerTimeout)
	r := e.raft.Load()
	return r.State() == raft.Candidate && r.CurrentTerm() < q.Term
}
