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

// seats gives the configuration that raft goes by, which may not be committed yet.
func (p *Plane) seats() ([]seat, error) {
	f := p.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, err
	}
	return seatsOf(f.Configuration())
}

// steward is the goroutine that keeps raft's configuration in step with membership, while this server leads.
func (p *Plane) steward() {
	defer p.wg.Done()
	tick := sys.NewTicker(stewardWait)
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
				p.sayUnchanged(err)
			}
			if !changed || err != nil {
				break
			}
		}
	}
}

// repeatAfter is how often the same trouble is told.
const repeatAfter = time.Minute

// sayUnchanged logs why a change was not made: a loss of leadership on the way is none of anybody's business, and the
// rest not each half second.
func (p *Plane) sayUnchanged(err error) {
	level := slog.LevelWarn
	for _, passing := range []error{errOutdated, raft.ErrLeadershipTransferInProgress, raft.ErrLeadershipLost,
		raft.ErrNotLeader, raft.ErrRaftShutdown} {
		if errors.Is(err, passing) {
			level = slog.LevelDebug
		}
	}
	if level == slog.LevelWarn {
		if err.Error() == p.said && time.Since(p.saidAt) < repeatAfter {
			return
		}
		p.said, p.saidAt = err.Error(), time.Now()
	}
	p.cfg.Logger.Log(p.ctx, level, "raft membership could not be changed: trying again", "error", err)
}

// adjust makes one change of raft's configuration, if one is due.
func (p *Plane) adjust(ctx context.Context) (bool, error) {
	done, err := p.takeTurn(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	if p.Fault() != nil { // a change that does not get into the log would count in raft's memory all the same
		return false, nil
	}
	seats, known, index, err := p.look()
	if err != nil {
		return false, err
	}
	c := planChange(seats, known, p.cfg.Server, p.cfg.VoterGrace)
	if c.Op == noChange {
		return false, p.handOverIfExcluded(seats, known)
	}
	if c.Op == demoteVoter || c.Op == removeServer {
		if err := checkQuorum(seats, p.probe(ctx, seats, known), c); err != nil {
			return false, err
		}
	}
	if c.Op == addVoter && isSpare(seats, c.ID) && !p.stillReady(known, c.ID) {
		return false, nil
	}
	return true, p.change(ctx, c, index)
}

// handOverIfExcluded ends the leadership of a server that should not vote. A transfer interrupts the log, so it makes
// one attempt in repeatAfter. The caller has the turn.
func (p *Plane) handOverIfExcluded(seats []seat, known []Server) error {
	successors := planSuccessors(seats, known, p.cfg.Server)
	if successors == nil || time.Since(p.excludedAt) < repeatAfter {
		return nil
	}
	p.excludedAt = time.Now()
	p.cfg.Logger.Info("this node does not match raft.voters: it hands leadership over")
	return p.transferTo(successors...)
}

func isSpare(seats []seat, id sharding.Incarnation) bool {
	for _, s := range seats {
		if s.ID == id {
			return !s.Voter
		}
	}
	return false
}

// readyFor is how long a server counts as ready once it was: the log grows on, and who has just been found to keep up
// keeps up.
const readyFor = 5 * time.Second

func (p *Plane) ready(s Server) bool {
	if time.Since(p.readyAt[s.ID]) < readyFor {
		return true
	}
	ok := p.askReady(s)
	if ok {
		p.readyAt[s.ID] = time.Now()
	}
	return ok
}

// stillReady asks a spare once more, right before it gets its vote: its node may have begun to end.
func (p *Plane) stillReady(known []Server, id sharding.Incarnation) bool {
	delete(p.readyAt, id)
	return slices.ContainsFunc(known, func(s Server) bool { return s.ID == id && s.Ready && p.ready(s) })
}

func (p *Plane) askReady(s Server) bool {
	ctx, cancel := context.WithTimeout(p.ctx, 2*time.Second)
	defer cancel()
	return p.cfg.ConfirmReady(ctx, s, p.raft.CommitIndex())
}
