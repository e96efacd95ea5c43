package consensus

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/placement/coordinator"
)

// An unhealthy leader transfers its role. The fault may defeat the transfer, too: if large packets are dropped, no
// successor can catch up, while heartbeats still keep everybody from holding an election. Raft has no call to step
// down. So the leader then stops sending entries, heartbeats and requests for votes for a while. It still votes.
//
// Raft begins a transfer only between two writes, so a stalled disk delays it by seconds. If that is too long, the
// leader first sends the transfer's last message itself. That only starts an election, which is always safe.

var errResigned = errors.New("this server has given up leadership because its node is unhealthy")

type resignation struct {
	until atomic.Pointer[time.Time]
	urged atomic.Uint64 // the last term in which a successor was asked directly
}

func (r *resignation) err() error {
	if until := r.until.Load(); until != nil && time.Now().Before(*until) {
		return errResigned
	}
	return nil
}

type resigningPipeline struct {
	raft.AppendPipeline
	resignation *resignation
}

func (p resigningPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (
	raft.AppendFuture, error,
) {
	if err := p.resignation.err(); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(q, r)
}

// resign does nothing unless one of the successors votes.
func (p *Plane) resign(c coordinator.TransferLeadership) {
	term := p.raft.CurrentTerm()
	servers, err := p.latestServers()
	if err != nil || !p.leadsIn(term) {
		return
	}
	successors := slices.DeleteFunc(slices.Clone(servers), func(s raftServer) bool {
		return !s.Voter || s.ID == p.cfg.Server || len(c.To) > 0 && !slices.Contains(c.To, s.ID)
	})
	// An election that needs the vote of a slow server may time out again and again.
	majority := 2*len(successors) > len(votersAfter(servers, change{}))
	if len(successors) == 0 || c.Optional && !majority {
		return
	}
	slices.SortStableFunc(successors, func(a, b raftServer) int {
		return slices.Index(c.To, a.ID) - slices.Index(c.To, b.ID)
	})
	p.cfg.Logger.Warn("this node gives up leadership", "reason", c.Why, "to", successors[0].Address)
	if c.Urgent {
		urged := p.urgeElection(term, successors[0])
		if urged {
			return
		}
	}
	if err := p.transferTo(successors...); err != nil && p.leadsIn(term) && majority {
		p.cfg.Logger.Warn("the transfer of leadership has failed, so this node forces an election", "error", err)
		p.resignation.until.Store(new(time.Now().Add(abstainFor * p.cfg.Heartbeat)))
	}
}

// urgeElection has a voter stand for election now, and reports whether it does. It tries once in a term.
func (p *Plane) urgeElection(term uint64, to raftServer) bool {
	if p.handovers.Load() > 0 {
		return false
	}
	last := p.resignation.urged.Swap(term)
	if last == term {
		return false
	}
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(p.transport.self)}
	id, address := raft.ServerID(to.ID.String()), raft.ServerAddress(to.Address)
	return p.transport.startElection(id, address, &raft.TimeoutNowRequest{RPCHeader: header}) == nil
}
