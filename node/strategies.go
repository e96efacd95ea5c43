package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/dataplane"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/modules"
	"github.com/droverhq/drover/internal/records"
	"github.com/droverhq/drover/internal/swap"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/internal/trust"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/strategies"
)

// openStrategies opens all that strategies need on this node. How they change is internal/swap's.
func (n *Node) openStrategies(ctx context.Context, c *closers) error {
	var err error
	if n.modules, err = modules.Open(n.dir.Path("modules"), strategies.Modules()...); err != nil {
		return err
	}
	n.runtime, err = host.NewRuntime(ctx, host.Options{CacheDir: n.dir.Path("cache"), Logger: n.log})
	if err != nil {
		return err
	}
	c.add("the strategies' runtime", func() error { return n.runtime.Close(context.Background()) })
	n.records = records.Open(records.Config{Dir: n.dir.Path(records.Dir), Logger: n.log})
	c.add("the records of strategy calls", func() error { n.records.Close(); return nil })
	n.strategies, err = swap.New(swap.Config{
		Node:        n.self.Node,
		Server:      n.server,
		File:        n.cfg,
		Reloads:     n.reloads,
		Cluster:     swapCluster{n},
		Log:         swapCluster{n},
		Modules:     n.modules,
		Runtime:     n.runtime,
		Recorder:    n.records,
		BuiltinName: n.opts.builtinName,
		ReleaseFile: n.dir.Path(builtinsFile),
		Patience:    httpapi.SwapTimeout,
		Count:       n.metrics.fileChanged,
		Logger:      n.log,
	})
	if err != nil {
		return err
	}
	c.add("strategies", n.strategies.Close)
	return nil
}

// builtinsFile has, in data_dir, the digests of the built-in strategies of the release that ran here last.
const builtinsFile = "builtins"

// types turns the configured types into regions.
func (n *Node) types(ctx context.Context) ([]dataplane.Type, error) {
	var out []dataplane.Type
	for _, t := range n.cfg.Types {
		spec, err := n.strategies.Start(ctx, t)
		if err != nil {
			return nil, &StrategyError{Type: sharding.TypeName(t.Name), Strategy: t.Strategy, Err: err}
		}
		out = append(out, dataplane.Type{
			Kind: n.kinds[t.Entity],
			Habits: entity.Habits{
				IdleAfter: t.IdleTimeout,
				MaxLive:   t.MaxEntities,
				Remember:  t.Remember,

				ShardIdleAfter: t.ShardIdleTimeout,
			},
			Info: protocol.RegionInfo{
				Type:      sharding.TypeName(t.Name),
				NumShards: uint32(t.Shards),
				Hosts:     t.Role == "" || hasRole(n.cfg.Roles, t.Role),
				Role:      t.Role,
				Place:     t.Place.String(),
				Expect:    uint32(max(n.cfg.Raft.BootstrapExpect, 1)),
				Strategy:  spec,

				Persistence: persistenceOf(t, n.kinds[t.Entity]),
				Standby:     uint8(t.Standby),
			},
		})
	}
	return out, nil
}

// Reload gives a running node another configuration, as SIGHUP does with node.toml. Changes to the strategies of its
// types, to their configurations and limits, are proposed to the cluster in the background; how that ends is in the
// log. Every other key that differs from the node's own needs a restart, which the log says too.
//
// The error says what is wrong with cfg: nothing has changed then. cfg must not be changed afterwards. Reload may be
// called at any time, before the node is ready too; of several configurations that wait the newest counts.
func (n *Node) Reload(cfg *Config) error {
	if cfg == nil {
		return errors.New("node.Reload needs a configuration: take that of node.LoadConfig")
	}
	var kinds []sharding.Kind
	for _, k := range n.kinds { // unordered: names alone
		kinds = append(kinds, k)
	}
	if err := cfg.Validate(kindNames(kinds)); err != nil {
		return err
	}
	n.refiled.Store(int64(cfg.Sharding.LeaseTTL))
	for {
		select {
		case n.reloads <- cfg:
			return nil
		default:
		}
		select {
		case <-n.reloads: // an older one, which nobody has taken yet
		default:
		}
	}
}

// StrategyError says that the strategy that the configuration names for a type cannot be used.
type StrategyError struct {
	Type     sharding.TypeName
	Strategy string // as in the configuration
	Err      error
}

// Error names type and strategy.
func (e *StrategyError) Error() string {
	return fmt.Sprintf("type %q: strategy = %q: %v", e.Type, e.Strategy, e.Err)
}

// Unwrap gives the cause.
func (e *StrategyError) Unwrap() error { return e.Err }

// Hint gives the next step.
func (e *StrategyError) Hint() string {
	if r, ok := errors.AsType[*trust.Refusal](e.Err); ok {
		return r.Hint()
	}
	return "drover strategy check says what a module lacks; builtin:leastshard needs no file"
}

// swapCluster is the cluster and its log as changes of strategy reach them.
type swapCluster struct{ n *Node }

var (
	_ swap.Cluster = swapCluster{}
	_ swap.Log     = swapCluster{}
)

// Stands implements swap.Cluster, as do the following.
func (c swapCluster) Stands() bool { return c.n.await() }

func (c swapCluster) Stopping() bool { return c.n.stopping.Load() }

func (c swapCluster) Registered() bool {
	ok, _ := c.n.data.Registered()
	return ok
}

func (c swapCluster) Filed(t sharding.TypeName, spec protocol.StrategySpec) {
	c.n.data.StrategyFiled(t, spec)
}

func (c swapCluster) AskLeader(ctx context.Context, method string, body []byte) ([]byte, error) {
	out, err := c.n.callLeader(ctx, method, body)
	_, refused := errors.AsType[*transport.RemoteError](err)
	if refused || errors.Is(err, transport.ErrTooLarge) {
		err = &swap.LastingError{Err: err}
	}
	return out, err
}

func (c swapCluster) AskMember(ctx context.Context, to sharding.Member, method string, body []byte) ([]byte, error) {
	return c.n.callMember(ctx, to, method, body)
}

func (c swapCluster) Others() (out []swap.Peer) {
	for _, m := range c.n.peers.Others() {
		out = append(out, swap.Peer{Member: m.Identity(), Server: m.Server})
	}
	return out
}

// Leads implements swap.Log, as do the following.
func (c swapCluster) Leads() error {
	if !c.n.leads() {
		return errNotLeader
	}
	return nil
}

func (c swapCluster) View(f func(*coordinator.Machine)) {
	if c.n.plane != nil {
		c.n.plane.View(func() { f(c.n.machine) })
	}
}

func (c swapCluster) Voters() ([]sharding.Incarnation, error) { return c.n.plane.VoterIDs() }

func (c swapCluster) Order(ctx context.Context, change coordinator.Request) error {
	return c.n.decide(ctx, change)
}

func (c swapCluster) Answer(ev coordinator.Event) {
	if c.n.await() {
		c.n.plane.Post(ev)
	}
}
