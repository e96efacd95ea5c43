package consensus

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// Raft's VerifyLeader (1.8) also counts non-voters, and responses to requests that were sent before the call. A
// leader that has been replaced can pass it. So the responses to heartbeats are counted here.

// confirmations records which servers have accepted a heartbeat, and how recent it was.
type confirmations struct {
	round atomic.Uint64 // rises with each request for a confirmation

	mu      sync.Mutex
	term    uint64                   // of rounds
	rounds  map[raft.ServerID]uint64 // the round in which the last accepted heartbeat was sent
	changed chan struct{}            // closed when rounds changes; nil if nobody waits
}

// accepted records the response to a heartbeat.
func (c *confirmations) accepted(by raft.ServerID, term, round uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term {
		c.term, c.rounds = term, map[raft.ServerID]uint64{}
	}
	if term < c.term || round <= c.rounds[by] {
		return
	}
	c.rounds[by] = round
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// await returns nil if a majority of the voters has confirmed a round. Otherwise it returns a channel that is closed
// when that may have changed.
func (c *confirmations) await(self sharding.Incarnation, voters []sharding.Incarnation, term, round uint64,
) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	confirmed := 0
	for _, id := range voters {
		if id == self || c.term == term && c.rounds[raft.ServerID(id.String())] >= round {
			confirmed++
		}
	}
	if 2*confirmed > len(voters) {
		return nil
	}
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

// ConfirmLeadership reports whether a majority of the voters still follows this server. It writes nothing.
func (p *Plane) ConfirmLeadership(ctx context.Context) bool {
	term, round := p.raft.CurrentTerm(), p.confirmations.round.Add(1)
	if awaitFuture(ctx, p.raft.VerifyLeader()) != nil { // sends heartbeats at once
		return false
	}
	for {
		servers, err := p.latestServers()
		if err != nil || !p.leadsIn(term) { // a leader without a majority steps down when its lease ends
			return false
		}
		changed := p.confirmations.await(p.cfg.Server, votersAfter(servers, change{}), term, round)
		if changed == nil {
			return true
		}
		select {
		case <-changed:
		case <-time.After(tickEvery):
		case <-ctx.Done():
			return false
		}
	}
}
