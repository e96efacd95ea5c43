package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/base/wait"
)

// A server uses a configuration as soon as it is in its log. The library mishandles two cases in which that entry is
// never committed, and either can leave a healthy majority without a leader for good.
//
// A server never stands for election once its configuration gives it no vote. If nobody else has that entry, the others
// still need its vote, which it refuses because its log is longer. So a server gets such an entry only after the
// commit, for which its acknowledgement does not count anyway. For the same reason, a leader never removes itself.
//
// A leader also uses a configuration that it has failed to append. Only a restart corrects that, so the node ends.
// To make that rare, an empty entry goes first: a disk that already fails or hangs then fails only that one.

// commitPoll is how often a withheld entry is checked for its commit.
const commitPoll = 5 * time.Millisecond

var errUncommitted = errors.New("the configuration in which that server has no vote is not committed yet")

// awaitCommit delays a request while it has an uncommitted configuration in which its receiver has no vote.
func (p *Plane) awaitCommit(to raft.ServerID, q *raft.AppendEntriesRequest) error {
	r := p.inbound.raft.Load()
	if r == nil {
		return nil
	}
	withheld := func(e *raft.Log) bool {
		uncommitted := e.Type == raft.LogConfiguration && e.Index > r.CommitIndex()
		if !uncommitted || votesIn(raft.DecodeConfiguration(e.Data), to) {
			return false
		}
		// A later entry may have promoted the server, and a commit may then need it. The leader's own entry has no
		// successor before its commit, and may be sent before GetConfiguration shows it.
		return e.Term == q.Term || !votesIn(r.GetConfiguration().Configuration(), to)
	}
	for deadline := time.Now().Add(p.cfg.Heartbeat); slices.ContainsFunc(q.Entries, withheld); {
		if time.Now().After(deadline) || wait.For(p.ctx, commitPoll) != nil {
			return errUncommitted
		}
	}
	return nil
}

func votesIn(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

// withholdingPipeline applies awaitCommit to a pipeline.
type withholdingPipeline struct {
	raft.AppendPipeline
	to          raft.ServerID
	awaitCommit func(raft.ServerID, *raft.AppendEntriesRequest) error
}

func (p withholdingPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (
	raft.AppendFuture, error,
) {
	if err := p.awaitCommit(p.to, q); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(q, r)
}

// testAppend appends an empty entry. It does not wait for the commit, which may need the change that follows.
func (p *Plane) testAppend(ctx context.Context) error {
	last := p.raft.LastIndex()
	done := begin(func() error { return awaitFuture(p.ctx, p.raft.Barrier(enqueueTimeout)) })
	for p.raft.LastIndex() == last {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(commitPoll):
		}
	}
	return nil
}

// unwrittenGuard is a log that detects a leader's failure to append a configuration.
type unwrittenGuard struct {
	staleTailGuard
	plane *Plane
}

// StoreLogs implements raft.LogStore. A leader appends a configuration by itself.
func (g unwrittenGuard) StoreLogs(logs []*raft.Log) error {
	err := g.staleTailGuard.StoreLogs(logs)
	r := g.plane.inbound.raft.Load()
	if err != nil && r != nil && r.State() == raft.Leader && logs[0].Type == raft.LogConfiguration {
		g.plane.resignation.until.Store(new(time.Now().Add(time.Hour))) // it must not stand while the node shuts down
		g.fatal(fmt.Errorf("a change of the raft servers cannot be written, and raft cannot continue from there: %w; "+
			"no data is lost: check the disk of data_dir, and start the node again", err))
	}
	return err
}
