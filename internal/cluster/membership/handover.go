package membership

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callYield = "yield/1" // nothing → VoterSet; to the leader, from a node that is shutting down

const (
	yieldTimeout       = 5 * time.Second // the longest that a shutdown waits for a successor
	yieldRetryInterval = 100 * time.Millisecond
)

// Handover passes on a coordinator's vote and leadership during a graceful shutdown.
//
// If a coordinator without a vote is up, it takes the vote before this node exits, so that machines can be replaced
// one at a time. Otherwise this node keeps its vote, and a restart needs no further step.
type Handover struct {
	self   sharding.Member
	server sharding.Incarnation
	raft   *control.Server
	voters *Voters
	peers  *peers.Peers
	calls  *rpc.Client
	life   Lifecycle
	log    *slog.Logger
	leaves bool // leave_on_shutdown is set
}

func newHandover(c Config, v *Voters) *Handover {
	h := &Handover{
		self: c.Self, server: c.Server, raft: c.Raft, voters: v, peers: c.Peers, calls: c.Calls, life: c.Life,
		log: c.Logger, leaves: c.File.LeaveOnShutdown,
	}
	c.Mux.Handle(callYield, h.serveYield)
	return h
}

// Announce tells the leader in the background that this node is shutting down. A non-voter is then no longer promoted,
// and a voter's successor is promoted during the drain. stop cancels the call and waits for it.
func (h *Handover) Announce(ctx context.Context) (stop func()) {
	done := make(chan struct{})
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	go func() {
		defer close(done)
		if _, err := h.askYield(ctx); err != nil {
			h.log.Debug("cannot notify the leader that this node is shutting down", "error", err)
		}
	}()
	return func() { cancel(); <-done }
}

// Yield asks the leader for a successor if there may be one, and transfers leadership if this node has it. It returns
// the resulting voters, as far as they are known. deadline is that of the shutdown.
func (h *Handover) Yield(ctx context.Context, deadline time.Time) []sharding.Incarnation {
	voters, err := h.raft.VoterIDs()
	if err != nil {
		h.log.Debug("the voters are not known", "error", err)
	}
	bounded, cancel := context.WithTimeout(ctx, min(yieldTimeout, time.Until(deadline)/2))
	defer cancel()
	ask := func() {
		h.life.SetStage("a coordinator to replace it as a voter")
		left, err := h.askYield(bounded)
		if err != nil {
			h.log.Info("no coordinator has replaced this node as a voter yet; the leader will arrange it", "reason",
				err)
			return
		}
		voters = left
	}
	leads := h.raft.Leads()
	// An even number shows that Announce has had a successor promoted, and that this node's vote is not removed yet.
	halfway := !leads && len(voters) > 2 && len(voters)%2 == 0 && slices.Contains(voters, h.server)
	if h.hasSpare(voters) || halfway {
		ask()
	}
	if leads {
		h.life.SetStage("the handover of leadership")
		if err := h.raft.TransferLeadership(ctx); err != nil {
			h.log.Info("leadership is not handed over", "reason", err)
		} else if len(voters)%2 == 0 || h.hasSpare(voters) {
			ask() // a leader promotes its successor but keeps its own vote, which the next leader removes
		}
	}
	return voters
}

// hasSpare reports whether this node votes and a coordinator without a vote is up.
func (h *Handover) hasSpare(voters []sharding.Incarnation) bool {
	return slices.Contains(voters, h.server) && slices.ContainsFunc(h.peers.Others(), func(m gossip.Member) bool {
		return !m.Server.IsZero() && !slices.Contains(voters, m.Server)
	})
}

// askYield calls the Raft leader, retrying across elections, and returns the resulting voters. It does not ask the
// data plane who leads, because that may already have stopped.
func (h *Handover) askYield(ctx context.Context) ([]sharding.Incarnation, error) {
	for {
		var body []byte
		err := rpc.ErrNotLeader
		_, id, ok := h.raft.Leader()
		if leader, known := h.peers.Running(id); ok && known {
			body, err = h.calls.Call(ctx, leader.Identity(), callYield, nil)
		}
		if _, gone := errors.AsType[*transport.UnavailableError](err); !gone && !errors.Is(err, rpc.ErrNotLeader) {
			var e VoterSet
			if err == nil {
				err = rpc.Unmarshal(body, &e)
			}
			return e.Voters, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(yieldRetryInterval):
		}
	}
}

// serveYield promotes a successor for the caller, on the leader.
func (h *Handover) serveYield(ctx context.Context, from transport.Peer, _ []byte) ([]byte, error) {
	if h.raft == nil {
		return nil, rpc.ErrNotLeader
	}
	of := from.Member
	h.peers.SetEnding(of)
	var server sharding.Incarnation
	if m, known := h.peers.Named(of.Node); known && m.Identity() == of {
		server = m.Server
	}
	err := h.raft.Relieve(ctx, server)
	if errors.Is(err, consensus.ErrNotLeading) {
		return nil, rpc.ErrNotLeader
	} else if err != nil {
		return nil, err
	}
	return h.voters.serve(ctx, from, nil)
}

// LogQuorum logs what this node's shutdown means for the quorum.
func (h *Handover) LogQuorum(voters []sharding.Incarnation) {
	if len(voters) == 0 || h.voters.isAlone() {
		return
	}
	votes := slices.Contains(voters, h.server)
	others := slices.DeleteFunc(slices.Clone(voters), func(id sharding.Incarnation) bool { return id == h.server })
	text, hint := quorumReport(h.self.Node, len(voters), h.peers.CountUp(others), votes)
	if h.leaves {
		hint = strings.TrimSuffix(hint, "; "+discardHint)
	}
	h.log.Info(text, "hint", hint)
}
