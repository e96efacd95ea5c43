package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/strategy/registry"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
)

// swapCluster gives the strategy service its view of the cluster and of the replicated log. That service opens early,
// to validate the strategies of node.toml, so the later start steps fill in data, calls and raft.
type swapCluster struct {
	life  *lifecycle
	peers *peers.Peers
	data  *dataplane.Plane
	calls *rpc.Client
	raft  *control.Server // nil without the coordinator role
}

var (
	_ swap.Cluster = (*swapCluster)(nil)
	_ swap.Log     = (*swapCluster)(nil)
)

// Stands implements swap.Cluster, as do the following.
func (c *swapCluster) Stands() bool { return c.life.Await() }

func (c *swapCluster) Stopping() bool { return c.life.Stopping() }

func (c *swapCluster) Registered() bool {
	ok, _ := c.data.Registered()
	return ok && c.life.failed.Err() == nil // a node whose types were refused is about to exit
}

func (c *swapCluster) Activated() bool { return c.data.Activated() }

func (c *swapCluster) Version() uint8 {
	_, version := c.data.Following()
	return version
}

func (c *swapCluster) Filed(ev session.StrategyFiled) { c.data.StrategyFiled(ev) }

func (c *swapCluster) AskLeader(ctx context.Context, method string, body []byte) ([]byte, error) {
	out, err := c.calls.CallLeader(ctx, method, body, swapPolicy(method, body))
	_, refused := errors.AsType[*transport.RemoteError](err)
	if refused || errors.Is(err, transport.ErrTooLarge) {
		err = &swap.LastingError{Err: err}
	}
	return out, err
}

// swapPolicy says how to treat a strategy call whose outcome is unknown. A change names the strategy that it replaces,
// so a retry would be rejected if it was done. It is slow because the leader compiles modules, one at a time.
func swapPolicy(method string, body []byte) rpc.Policy {
	if method == swap.CallStatus {
		return rpc.Read
	}
	policy := rpc.Policy{Check: "drover strategy list", Slow: method == swap.CallPropose || method == swap.CallChoose}
	var p swap.Proposal
	if method == swap.CallPropose && rpc.Unmarshal(body, &p) == nil && p.ShadowExpect != nil {
		policy.Check = fmt.Sprintf("drover strategy shadow %s", p.Type)
	}
	return policy
}

func (c *swapCluster) AskMember(ctx context.Context, to sharding.Member, method string, body []byte) ([]byte, error) {
	return c.calls.Call(ctx, to, method, body)
}

func (c *swapCluster) Others() (out []registry.Peer) {
	for _, m := range c.peers.Others() {
		out = append(out, registry.Peer{Member: m.Identity(), Server: m.Server})
	}
	return out
}

// Leads implements swap.Log, as do the following.
func (c *swapCluster) Leads() error {
	if !c.raft.Leads() {
		return rpc.ErrNotLeader
	}
	return nil
}

func (c *swapCluster) View(f func(*coordinator.Machine)) {
	if c.raft != nil {
		c.raft.View(func() { f(c.raft.Machine) })
	}
}

func (c *swapCluster) Voters() ([]sharding.Incarnation, error) { return c.raft.VoterIDs() }

func (c *swapCluster) Order(ctx context.Context, change coordinator.Request) error {
	return c.raft.Commit(ctx, change)
}

func (c *swapCluster) Answer(ev coordinator.Event) {
	if c.life.Await() {
		c.raft.Post(ev)
	}
}
