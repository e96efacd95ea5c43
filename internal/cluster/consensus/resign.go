package consensus

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding/coordinator"
)

// An unhealthy leader transfers its role. The fault may defeat the transfer, too: if large packets are dropped, no
// successor can catch up, while heartbeats still keep everybody from holding an election. Raft has no call to step
// down. So the leader then stops sending entries, heartbeats and requests for votes for a while. It still votes.

var errResigned = errors.New("this server has given up leadership because its node is unhealthy")

type resignation struct {
	until atomic.Pointer[time.Time]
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
	seats, err := p.seats()
	if err != nil || !p.leadsIn(term) {
		return
	}
	for _, id := range c.To {
		i := slices.IndexFunc(seats, func(s seat) bool { return s.ID == id && s.Voter })
		if i < 0 {
			continue
		}
		p.cfg.Logger.Warn("this node gives up leadership", "reason", c.Why, "to", seats[i].Address)
		// With two voters, the other one cannot win unless its log is complete.
		if err := p.transferTo(seats[i]); err != nil && p.leadsIn(term) && len(votersAfter(seats, change{})) > 2 {
			p.cfg.Logger.Warn("the transfer of leadership has failed, so this node forces an election", "error", err)
			p.resignation.until.Store(new(time.Now().Add(abstainFor * p.cfg.Heartbeat)))
		}
		return
	}
}

func (p *Plane) transferTo(s seat) error {
	ctx, cancel := context.WithTimeout(p.ctx, 2*p.cfg.Heartbeat)
	defer cancel()
	p.handovers.Add(1)
	defer p.handovers.Add(-1)
	return wait(ctx, p.raft.LeadershipTransferToServer(raft.ServerID(s.ID.String()), raft.ServerAddress(s.Address)))
}
