package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader rejects entries while it transfers leadership. The transfer first asks the goroutine that replicates to the
// target to catch up, through a channel with room for one request. If that goroutine is stuck in a call, the transfer
// times out and leaves its request there. A second transfer then blocks on the channel, for ever if the term ends
// first, and the server rejects entries whenever it leads again (hashicorp/raft#696).
//
// So transfers run one at a time, and none goes to a voter whose channel may be full. Each term has new channels.
// Within a term, the goroutine takes a waiting request with a chance of at least one in two before each pipelined send.

// drainSends is the number of pipelined sends after which the channel counts as empty. An idle leader needs about two
// seconds for them.
const drainSends = 30

var errTargetBehind = errors.New("leadership cannot be transferred yet: an earlier transfer to that voter has failed")

// transfers tracks the leadership transfers of this server.
type transfers struct {
	mu       sync.Mutex
	running  bool
	caughtUp bool                  // the running transfer has no request in a channel
	term     uint64                // of pending
	pending  map[raft.ServerID]int // for each voter whose channel may be full, the sends that remain
}

// begin starts a transfer, and returns those of the voters that it may go to.
func (t *transfers) begin(term uint64, voters []raftServer) ([]raftServer, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running {
		return nil, raft.ErrLeadershipTransferInProgress
	}
	ready := slices.DeleteFunc(slices.Clone(voters), func(s raftServer) bool {
		return term == t.term && t.pending[raft.ServerID(s.ID.String())] > 0
	})
	if len(ready) == 0 {
		return nil, errTargetBehind
	}
	t.running, t.caughtUp = true, false
	return ready, nil
}

// end records Raft's answer to a transfer, which went to one of the targets.
func (t *transfers) end(term uint64, targets []raftServer, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running = false
	if t.caughtUp || isRefusal(err) {
		return
	}
	if term != t.term || t.pending == nil {
		t.term, t.pending = term, map[raft.ServerID]int{}
	}
	for _, s := range targets {
		t.pending[raft.ServerID(s.ID.String())] = drainSends
	}
}

// sent counts a pipelined send.
func (t *transfers) sent(to raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending[to] > 0 {
		t.pending[to]--
	}
}

func (t *transfers) targetCaughtUp() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.caughtUp = true
}

// countedPipeline tells transfers of its sends.
type countedPipeline struct {
	raft.AppendPipeline
	to        raft.ServerID
	transfers *transfers
}

func (p countedPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (
	raft.AppendFuture, error,
) {
	p.transfers.sent(p.to)
	return p.AppendPipeline.AppendEntries(q, r)
}

// TimeoutNow implements raft.Transport. It is the last step of a transfer.
func (t addressed) TimeoutNow(id raft.ServerID, a raft.ServerAddress, q *raft.TimeoutNowRequest,
	_ *raft.TimeoutNowResponse) error {
	t.transfers.targetCaughtUp()
	return t.startElection(id, a, q)
}

// startElection waits no longer than a transfer, during which the leader rejects entries.
func (t addressed) startElection(id raft.ServerID, a raft.ServerAddress, q *raft.TimeoutNowRequest) error {
	select {
	case err := <-begin(func() error { // Raft does not read the response
		return t.NetworkTransport.TimeoutNow(id, at(id, a), q, new(raft.TimeoutNowResponse))
	}):
		return err
	case <-time.After(t.election.base):
		return fmt.Errorf("no answer within %s", t.election.base)
	}
}

// TransferLeadership hands leadership to another voter, if there is one that has caught up.
func (p *Plane) TransferLeadership(ctx context.Context) error {
	servers, err := p.latestServers()
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(servers), func(s raftServer) bool {
		return !s.Voter || s.ID == p.cfg.Server
	})
	if len(others) == 0 {
		return errors.New("there is no other voter")
	}
	return p.transfer(ctx, others, true)
}

// transferTo hands leadership to the first of some voters that a transfer may go to.
func (p *Plane) transferTo(voters ...raftServer) error {
	ctx, cancel := context.WithTimeout(p.ctx, 2*p.cfg.Heartbeat)
	defer cancel()
	return p.transfer(ctx, voters, false)
}

// transfer hands leadership to one of the voters. If they are all the others, Raft may pick the most advanced one.
func (p *Plane) transfer(ctx context.Context, voters []raftServer, all bool) error {
	targets, err := p.transfers.begin(p.raft.CurrentTerm(), voters)
	if err != nil {
		return err
	}
	p.handovers.Add(1)
	defer p.handovers.Add(-1)
	var f raft.Future
	if all && len(targets) == len(voters) {
		f = p.raft.LeadershipTransfer()
	} else {
		targets = targets[:1]
		f = p.raft.LeadershipTransferToServer(raft.ServerID(targets[0].ID.String()),
			raft.ServerAddress(targets[0].Address))
	}
	select {
	case err := <-begin(func() error { // the transfer may outlast ctx; see also wait
		err := f.Error()
		p.transfers.end(p.raft.CurrentTerm(), targets, err)
		return err
	}):
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-p.ctx.Done():
		return p.ctx.Err()
	}
}
