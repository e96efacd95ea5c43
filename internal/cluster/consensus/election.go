package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/base/iolock"
)

// A vote costs its voter three synchronous writes. On a slow disk they outlast the election timeout, so if a majority
// needs that vote, every election ends before its result. A candidate therefore extends its timeout while it waits for
// its own disk, or for a voter that has just answered its pre-vote. A pre-vote writes nothing, so each one begins with
// the ordinary timeout.

const (
	writesPerVote = 3
	// maxVoteTime is the timeout of Raft's calls. A disk that is slower counts as hanging.
	maxVoteTime = 10 * time.Second
)

// electionTimer adjusts Raft's election timeout.
type electionTimer struct {
	base     time.Duration
	raft     atomic.Pointer[raft.Raft] // nil until it runs
	preVoted sync.Map                  // raft.ServerID → the term of the last pre-vote that it granted
	ownVote  atomic.Int64              // the time that this server last took to store one
	hurried  atomic.Bool               // see SuspectLeader

	mu iolock.Mutex // held to change Raft's configuration
}

// allow makes elections long enough for a vote that takes so long.
func (e *electionTimer) allow(vote time.Duration) {
	timeout := min(2*vote, maxVoteTime)
	e.update(func(c *raft.ReloadableConfig) bool {
		longer := timeout > c.ElectionTimeout
		c.ElectionTimeout = timeout
		return longer
	})
}

func (e *electionTimer) reset() {
	e.update(func(c *raft.ReloadableConfig) bool {
		extended := c.ElectionTimeout != e.base
		c.ElectionTimeout = e.base
		return extended
	})
}

// update applies a change unless it returns false. Raft reviews its running timers only when the heartbeat timeout
// falls, so that is lowered by a nanosecond and restored.
func (e *electionTimer) update(change func(*raft.ReloadableConfig) bool) {
	r := e.raft.Load()
	if r == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := r.ReloadableConfig(); change(&c) {
		for _, c.HeartbeatTimeout = range []time.Duration{e.base - 1, e.base} {
			_ = r.ReloadConfig(c) // refused only below Raft's minimum, where the old timers stay
		}
	}
}

// preVoteGranted extends the timeout in advance, because Raft starts the timer before it stores its own vote.
func (e *electionTimer) preVoteGranted(voter raft.ServerID, term uint64) {
	e.preVoted.Store(voter, term)
	e.allow(time.Duration(e.ownVote.Load()))
}

// awaitVote runs a request for a vote.
func (e *electionTimer) awaitVote(voter raft.ServerID, term uint64, request func() error) error {
	if granted, _ := e.preVoted.LoadAndDelete(voter); granted != term {
		return request()
	}
	began, done := time.Now(), begin(request)
	for {
		select {
		case err := <-done:
			if err != nil { // Raft does not ask again in this election
				e.reset()
			}
			return err
		case <-time.After(e.base / 4):
			if r := e.raft.Load(); r != nil && r.State() == raft.Candidate && r.CurrentTerm() == term {
				e.allow(time.Since(began))
			}
		}
	}
}

// timedVotes tells the timer how long this server takes to store its own vote.
type timedVotes struct {
	raft.StableStore
	timer *electionTimer
}

// Set implements raft.StableStore.
func (s timedVotes) Set(key, value []byte) error {
	began := time.Now()
	err := s.StableStore.Set(key, value)
	s.timer.ownVote.Store(int64(writesPerVote * time.Since(began)))
	return err
}

// Stand starts an election at once if this server is the only voter, since it need not wait for another leader.
func (p *Plane) Stand() {
	servers, err := p.latestServers()
	if voters := votersAfter(servers, change{}); err == nil && len(voters) == 1 && voters[0] == p.cfg.Server {
		p.election.update(func(*raft.ReloadableConfig) bool { return true })
	}
}
