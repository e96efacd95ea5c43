package consensus

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/sharding"
)

// latestServers returns the configuration that raft uses, which may not be committed yet.
func (p *Plane) latestServers() ([]raftServer, error) {
	f := p.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, err
	}
	return serversOf(f.Configuration())
}

// reconcile is the reconciler goroutine. While this server leads, it adapts raft's configuration to membership.
func (p *Plane) reconcile() {
	defer p.wg.Done()
	tick := sys.NewTicker(reconcileEvery)
	defer tick.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.kick:
		case <-tick.C:
		}
		if _, _, known := p.Leader(); known { // an election after a transfer has no pre-vote
			p.election.reset()
		}
		for p.raft.State() == raft.Leader && p.ctx.Err() == nil {
			changed, err := p.adjust(p.ctx)
			if err != nil && p.ctx.Err() == nil {
				p.logFailedChange(err)
			}
			if !changed || err != nil {
				break
			}
		}
	}
}

// repeatEvery is the interval at which a warning or a leadership transfer is repeated.
const repeatEvery = time.Minute

// logFailedChange logs why a change failed. A change of leadership is logged only at debug level, and the same warning
// only once in repeatEvery.
func (p *Plane) logFailedChange(err error) {
	level := slog.LevelWarn
	for _, passing := range []error{errOutdated, raft.ErrLeadershipTransferInProgress, raft.ErrLeadershipLost,
		raft.ErrNotLeader, raft.ErrRaftShutdown} {
		if errors.Is(err, passing) {
			level = slog.LevelDebug
		}
	}
	if level == slog.LevelWarn {
		if err.Error() == p.lastWarning && time.Since(p.warnedAt) < repeatEvery {
			return
		}
		p.lastWarning, p.warnedAt = err.Error(), time.Now()
	}
	p.cfg.Logger.Log(p.ctx, level, "raft membership could not be changed: trying again", "error", err)
}

// adjust makes one change of raft's configuration, if one is due.
func (p *Plane) adjust(ctx context.Context) (bool, error) {
	done, err := p.lockConfiguration(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	if p.Fault() != nil { // a change that does not get into the log would count in raft's memory all the same
		return false, nil
	}
	servers, known, index, err := p.readMembership()
	if err != nil {
		return false, err
	}
	c := planChange(servers, known, p.cfg.Server, p.cfg.VoterGrace)
	if c.Op == noChange {
		return false, p.handOverIfExcluded(servers, known)
	}
	if c.Op == demoteVoter || c.Op == removeServer {
		if err := checkQuorum(servers, p.probe(ctx, servers, known), c); err != nil {
			return false, err
		}
	}
	if c.Op == addVoter && isSpare(servers, c.ID) && !p.stillReady(known, c.ID) {
		return false, nil
	}
	return true, p.change(ctx, c, index)
}

// handOverIfExcluded ends the leadership of a server that should not vote. A transfer interrupts the log, so it makes
// one attempt in repeatEvery. The caller holds configLock.
func (p *Plane) handOverIfExcluded(servers []raftServer, known []Server) error {
	successors := planSuccessors(servers, known, p.cfg.Server)
	if successors == nil || time.Since(p.excludedAt) < repeatEvery {
		return nil
	}
	p.excludedAt = time.Now()
	p.cfg.Logger.Info("this node does not match raft.voters: it hands leadership over")
	return p.transferTo(successors...)
}

func isSpare(servers []raftServer, id sharding.Incarnation) bool {
	for _, s := range servers {
		if s.ID == id {
			return !s.Voter
		}
	}
	return false
}

// readyFor is how long a server that was found ready counts as ready. The log keeps growing, but a server that has
// just caught up is likely to keep up.
const readyFor = 5 * time.Second

func (p *Plane) isReady(s Server) bool {
	if time.Since(p.readyAt[s.ID]) < readyFor {
		return true
	}
	ok := p.askReady(s)
	if ok {
		p.readyAt[s.ID] = time.Now()
	}
	return ok
}

// stillReady asks a spare again right before its promotion, because its node may have begun to stop.
func (p *Plane) stillReady(known []Server, id sharding.Incarnation) bool {
	delete(p.readyAt, id)
	return slices.ContainsFunc(known, func(s Server) bool { return s.ID == id && s.Ready && p.isReady(s) })
}

func (p *Plane) askReady(s Server) bool {
	ctx, cancel := context.WithTimeout(p.ctx, 2*time.Second)
	defer cancel()
	return p.cfg.ConfirmReady(ctx, s, p.raft.CommitIndex())
}
