package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// ErrNotLeading means that this server is not the leader, so another one must do the work.
var ErrNotLeading = errors.New("this raft server does not lead")

// ErrInDoubt means that leadership ended while a change was being proposed. The change may still commit.
var ErrInDoubt = errors.New("it may have been done")

// Remove takes a server out of raft's configuration: leave and forget. It works only on the leader. Asked to
// remove itself, that tries to transfer leadership and returns ErrNotLeading. A removal that would leave no quorum is a
// QuorumError, and changes nothing. A retry after any other error is harmless.
func (p *Plane) Remove(ctx context.Context, id sharding.Incarnation) error {
	done, err := p.lockConfiguration(ctx)
	if err != nil {
		return err
	}
	defer done()
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := p.Fault(); err != nil { // see adjust
			return fmt.Errorf("raft server %s cannot be removed: %w", id, err)
		}
		servers, known, index, err := p.readMembership()
		if errors.Is(err, errOutdated) {
			return fmt.Errorf("%w: %w", ErrNotLeading, err)
		} else if err != nil {
			return err
		}
		live := p.probe(ctx, servers, known)
		c, err := planRemoval(servers, known, id, live)
		if err != nil || c.Op == noChange {
			return err
		}
		successors := slices.DeleteFunc(stayingVoters(servers, known, id),
			func(s raftServer) bool { return !live[s.ID] })
		if id == p.cfg.Server && len(successors) > 0 {
			if err := p.transferTo(successors...); err == nil {
				return ErrNotLeading
			}
		}
		if id == p.cfg.Server && c.Op == removeServer { // see uncommitted.go
			return fmt.Errorf("%w: no other voter has taken over yet", ErrNotLeading)
		}
		if err := p.change(ctx, c, index); errors.Is(err, errOutdated) {
			continue
		} else if err != nil || c.Op == removeServer {
			return err
		}
	}
}

// stayingVoters returns the voters that may lead after one that leaves. Two that leave would otherwise hand leadership
// to each other, and neither would be removed.
func stayingVoters(servers []raftServer, known []Server, leaving sharding.Incarnation) []raftServer {
	byID := byServer(known)
	return slices.DeleteFunc(slices.Clone(servers), func(s raftServer) bool {
		k := byID[s.ID]
		return !s.Voter || s.ID == leaving || !k.Up || k.Ending || k.Leaving
	})
}

// lockConfiguration waits until no other goroutine changes raft's configuration, because a plan is valid only for the
// configuration that it was made for. done releases the lock.
func (p *Plane) lockConfiguration(ctx context.Context) (done func(), err error) {
	select {
	case p.configLock <- struct{}{}:
		return func() { <-p.configLock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// readMembership returns raft's newest committed configuration, its index, and the known servers with Ready filled in.
// It adds the configured servers that membership does not know to known, as down.
func (p *Plane) readMembership() (servers []raftServer, known []Server, index uint64, err error) {
	servers, index = p.configured.read()
	if index == 0 {
		return nil, nil, 0, fmt.Errorf("%w: none is committed yet", errOutdated)
	}
	// Raft refuses a change that was planned for an old configuration. Nobody would refuse the finding that no change
	// is due. A new leader has an old configuration here until it has applied its predecessor's entries.
	if latest, err := p.latestServers(); err != nil {
		return nil, nil, 0, err
	} else if !slices.Equal(servers, latest) {
		return nil, nil, 0, fmt.Errorf("%w: the newest one is not applied yet", errOutdated)
	}
	p.mu.Lock()
	known = append([]Server(nil), p.known...)
	p.mu.Unlock()
	for i := range known {
		known[i].Ready = known[i].Up && !known[i].Ending && isSpare(servers, known[i].ID) && p.isReady(known[i])
	}
	return servers, append(known, p.absent.update(servers, known, p.cfg.Server, p.raft.CurrentTerm())...), index, nil
}

// absent records since when servers of raft's configuration have been missing from membership, in one term. Gossip
// forgets nodes that are gone, and a node that has just started has never heard of them. Without this record, their
// servers would stay in the configuration forever.
type absent struct {
	term  uint64
	since map[sharding.Incarnation]time.Time
}

func (a *absent) update(servers []raftServer, known []Server, self sharding.Incarnation, term uint64) (out []Server) {
	has := func(id sharding.Incarnation) bool {
		return slices.ContainsFunc(known, func(k Server) bool { return k.ID == id })
	}
	if a.term != term || !has(self) { // membership has not told of anybody yet
		a.term, a.since = term, map[sharding.Incarnation]time.Time{}
	}
	if !has(self) {
		return nil
	}
	for _, s := range servers {
		if has(s.ID) {
			delete(a.since, s.ID)
			continue
		}
		if _, ok := a.since[s.ID]; !ok {
			a.since[s.ID] = time.Now()
		}
		out = append(out, Server{ID: s.ID, Gone: time.Since(a.since[s.ID])})
	}
	return out
}

// probeTimeout is how long a server may take to answer before it counts as dead.
const probeTimeout = 3 * time.Second

// probe returns the configured servers that are live: membership has them as up, they answer now, and they have the
// committed log. A voter that lags may have a disk that hangs, and before v0.9.0 it would not vote for a server that
// it does not know as a voter.
func (p *Plane) probe(ctx context.Context, servers []raftServer, known []Server) map[sharding.Incarnation]bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	live, committed := map[sharding.Incarnation]bool{p.cfg.Server: true}, p.raft.CommitIndex()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range servers {
		for _, k := range known {
			if k.ID != s.ID || k.ID == p.cfg.Server || !k.Up || !k.Registered {
				continue
			}
			wg.Go(func() {
				if p.cfg.Answers(ctx, k, committed) {
					mu.Lock()
					live[k.ID] = true
					mu.Unlock()
				}
			})
		}
	}
	wg.Wait()
	return live
}

// change makes one change of raft's configuration, of which index is the present one.
func (p *Plane) change(ctx context.Context, c change, index uint64) error {
	id, addr := raft.ServerID(c.ID.String()), raft.ServerAddress(c.Address)
	err := p.testAppend(ctx)
	proposed := err == nil
	switch {
	case !proposed:
	case c.Op == addNonvoter:
		err = awaitFuture(ctx, p.raft.AddNonvoter(id, addr, index, enqueueTimeout))
	case c.Op == addVoter:
		err = awaitFuture(ctx, p.raft.AddVoter(id, addr, index, enqueueTimeout))
	case c.Op == demoteVoter:
		err = awaitFuture(ctx, p.raft.DemoteVoter(id, index, enqueueTimeout))
	default:
		err = awaitFuture(ctx, p.raft.RemoveServer(id, index, enqueueTimeout))
	}
	if proposed && (errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrRaftShutdown) ||
		ctx.Err() != nil) {
		err = fmt.Errorf("%w: %w", ErrInDoubt, err)
	}
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		err = fmt.Errorf("%w: %w", ErrNotLeading, err)
	}
	if isOutdated(err) {
		err = fmt.Errorf("%w: %w", errOutdated, err)
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w", c.Op, id, err)
	}
	p.cfg.Logger.Info("raft membership changed", "change", c.Op.String(), "server", c.ID, "address", c.Address)
	return nil
}
