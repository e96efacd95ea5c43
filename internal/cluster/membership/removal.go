package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Remover takes nodes and their Raft servers out of the cluster. Its methods are called on the leader.
type Remover struct {
	self   sharding.Member
	raft   *control.Server
	peers  *peers.Peers
	gossip Gossip
	log    *slog.Logger
}

func newRemover(c Config, g Gossip) *Remover {
	return &Remover{self: c.Self, raft: c.Raft, peers: c.Peers, gossip: g, log: c.Logger}
}

// Forget waits up to forgetTimeout for a node that has just stopped to count as dead, and for its lease to expire.
const forgetTimeout, forgetPoll = 20 * time.Second, 100 * time.Millisecond

// Forget removes a dead node: its regions, its Raft server and its name.
func (r *Remover) Forget(ctx context.Context, name sharding.NodeID) error {
	waiting, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()
	servers := r.ServersOf(name)
	m, seen := r.peers.Named(name)
	for seen && m.Status == gossip.Up && slices.Contains(r.peers.Broken(), m.Identity()) && waiting.Err() == nil {
		_ = wait.For(waiting, forgetPoll)
		m, seen = r.peers.Named(name)
	}
	if seen && m.Status == gossip.Up {
		return &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("node %q is up", name),
			Hint: "only a dead node is forgotten, and one that has just died shows as failed after some seconds; " +
				"a live one leaves: drover cluster leave --address <its HTTP address>",
		}
	}
	r.raft.View(func() { seen = seen || r.raft.Machine.State().IsTypeUser(name) }) // gossip may have expired it
	if name == r.self.Node || !seen && len(servers) == 0 {
		return &problem.Error{Kind: problem.UnknownNode, Detail: fmt.Sprintf("there is no node %q to forget", name)}
	}
	a, err := r.raft.Request(ctx, coordinator.ForgetNode{Node: name})
	for err == nil && a.Code == coordinator.CodeRefused && waiting.Err() == nil { // it may still hold its lease
		_ = wait.For(waiting, forgetPoll)
		if now, _ := r.peers.Named(name); now.Identity() != m.Identity() { // it has restarted
			break
		}
		a, err = r.raft.Request(ctx, coordinator.ForgetNode{Node: name})
	}
	if err != nil {
		return err
	}
	if a.Code != coordinator.CodeUnknownNode { // it may never have had a region
		if err := control.ErrorOf(a); err != nil {
			return err
		}
	}
	for _, s := range servers {
		if err := r.removeServer(ctx, s); err != nil {
			return rpc.Partial(err)
		}
	}
	return r.gossip.Forget(name)
}

// Release removes the Raft server of a node that is leaving and is still up.
func (r *Remover) Release(ctx context.Context, name sharding.NodeID) (err error) {
	servers := r.ServersOf(name)
	if len(servers) == 0 {
		return &problem.Error{
			Kind: problem.Unavailable,
			Detail: fmt.Sprintf("the coordinator does not know the raft server of node %q yet, and so cannot "+
				"remove it", name),
			Hint: "try again once the node is ready: GET /readyz",
		}
	}
	var leaving []sharding.Member
	for _, s := range servers {
		leaving = append(leaving, s.Member)
	}
	r.peers.SetLeaving(leaving, true) // otherwise consensus would add it again
	defer func() {
		if err != nil {
			r.peers.SetLeaving(leaving, false)
		}
	}()
	for _, s := range servers {
		if err := r.removeServer(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// ServersOf lists the Raft servers of a node: those in the log, and the one that it registered with, which reaches the
// log a moment later.
func (r *Remover) ServersOf(name sharding.NodeID) (servers []protocol.PutServer) {
	r.raft.View(func() {
		servers = slices.DeleteFunc(r.raft.Machine.State().Servers(),
			func(s protocol.PutServer) bool { return s.Member.Node != name })
	})
	for _, m := range r.peers.Registered() {
		if m.Member.Node != name || m.Info.Server.IsZero() {
			continue
		}
		isNoted := func(s protocol.PutServer) bool { return s.Server == m.Info.Server }
		if !slices.ContainsFunc(servers, isNoted) {
			servers = append(servers, protocol.PutServer{Server: m.Info.Server, Member: m.Member,
				Address: m.Info.Address})
		}
	}
	return servers
}

// removeServer removes a server from the Raft configuration and from the replicated state.
func (r *Remover) removeServer(ctx context.Context, s protocol.PutServer) error {
	err := r.raft.Remove(ctx, s.Server)
	if quorum, ok := errors.AsType[*consensus.QuorumError](err); ok {
		return r.quorumError(s.Member.Node, quorum)
	}
	switch {
	case errors.Is(err, consensus.ErrInDoubt):
		return &problem.Error{Kind: problem.UnknownOutcome, Detail: err.Error()}
	case errors.Is(err, consensus.ErrNotLeading):
		return rpc.ErrNotLeader
	case err != nil:
		return &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
	}
	return rpc.Partial(r.raft.Commit(ctx, coordinator.RemoveServer{Body: protocol.RemoveServer{Server: s.Server}}))
}

// quorumError explains why a server cannot be removed, and what to do first.
func (r *Remover) quorumError(name sharding.NodeID, e *consensus.QuorumError) error {
	if e.Voters == 0 {
		return &problem.Error{
			Kind: problem.Conflict,
			Detail: fmt.Sprintf("node %q cannot be removed: it is the only voter, and no other coordinator is "+
				"ready to vote in its place", name),
			Hint: "start another node with the role coordinator first; to stop the whole cluster, send each node " +
				"SIGTERM",
		}
	}
	named := map[sharding.Incarnation]string{}
	r.raft.View(func() {
		for _, s := range r.raft.Machine.State().Servers() {
			named[s.Server] = string(s.Member.Node)
		}
	})
	var silent, first []string
	for _, id := range e.Silent {
		name := named[id]
		if name == "" {
			name = "of server " + id.String()
		} else {
			first = append(first, "drover cluster forget "+name)
		}
		silent = append(silent, name)
	}
	slices.Sort(silent)
	slices.Sort(first)
	return &problem.Error{
		Kind: problem.Conflict,
		Detail: fmt.Sprintf("node %q cannot be removed: without it only %d of %d voters answer, which is not a "+
			"majority; behind or unreachable: %s",
			name, e.Voters-len(e.Silent), e.Voters, strings.Join(silent, ", ")),
		Hint: "restart the unreachable nodes, or first forget those that will not return: " + strings.Join(first,
			"; "),
	}
}
