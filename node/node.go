// Package node runs a Drover node inside a Go program, so that the program can host its own entities and routees.
//
//	cfg, err := node.LoadConfig("node.toml", os.Args[1:], myKind)
//	n, err := node.New(cfg, node.Options{}, myKind)
//	err = n.Run(ctx)
//
// Make kinds with [github.com/droverhq/drover/durable.New], or with [sharding.NewKind] for entities in memory.
// [LoadConfigWithTypes] declares their types in Go, so that no file is needed. [Node.Run] serves until its context
// ends, and then hands the node's shards to the others.
//
// A [Node] is a [sharding.System]: once [Node.WaitReady] has returned, it reaches the entities on all nodes.
// [Node.Routees] is the entry point for package [router].
//
// # Implementation
//
// This package only wires the components; their logic is in the packages below internal. start.go lists them in the
// order in which they open. Run (run.go) closes them in reverse order, after a graceful shutdown (shutdown.go).
//
//   - internal/cluster/membership: bootstrap, joining, voters, leaving and upgrades
//   - internal/cluster/control: the coordinator and its Raft server
//   - internal/entity/dataplane and internal/entity/routing: entities and routers
//   - internal/api/admin and internal/api/metrics: what the HTTP API serves
//   - internal/net/rpc and internal/net/dispatch: calls and frames from other nodes
//
// Goroutines: the caller of Run waits, and startTasks lists the background tasks. One more serves HTTP, and one runs
// the shutdown. All others belong to the components.
package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/metrics"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/cluster/secrets"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/entity/routing"
	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// Config is what node.toml holds.
type Config = config.Config

// DefaultConfig gives what holds where no file says otherwise: one voter on loopback, without types. A node needs a
// Name besides.
func DefaultConfig() *Config { return config.Default() }

// LoadConfig reads a node.toml, the environment and overrides of the form dotted.key=value. kinds name the entities
// that the program hosts besides the built-in ones.
func LoadConfig(file string, set []string, kinds ...sharding.Kind) (*Config, error) {
	return LoadConfigWithTypes(nil, file, set, kinds...)
}

func kindNames(kinds []sharding.Kind) []string {
	var names []string
	for _, k := range allKinds(kinds) {
		names = append(names, k.Name())
	}
	return names
}

// allKinds adds the built-in kinds to a program's own. One of these takes the place of a built-in kind of the same
// name, since programs may be older than that; the counter has been there from the start.
func allKinds(own []sharding.Kind) (all []sharding.Kind) {
	for _, k := range builtin.Kinds() {
		taken := slices.ContainsFunc(own, func(o sharding.Kind) bool { return o.Name() == k.Name() })
		if !taken || k.Name() == builtin.Counter {
			all = append(all, k)
		}
	}
	return append(all, own...)
}

// Options of a node. The zero value is right outside tests.
type Options struct {
	// Logger defaults to slog.Default. The node never waits for it: one goroutine passes it the lines from a bounded
	// queue, and lines that do not fit are dropped and counted.
	Logger *slog.Logger
	// Faults are the transport's fault points, for tests of whole nodes.
	Faults *transport.Faults
	// FastGossip makes failure detection several times quicker, for tests.
	FastGossip bool
	// Started is called once the node serves HTTP, with the addresses that it has bound.
	Started func(Addresses)
	// Load has a function for each type that declares load.metrics without a load.url, by the type's name.
	Load map[string]LoadFunc
	// leaderTimeout overrides rpc.Client.LeaderTimeout, in tests.
	leaderTimeout time.Duration
	version       string         // that the others are told, in tests; empty: this build's
	resolver      reach.Resolver // of names to listen on and to join; nil: the machine's
	// builtinName gives the name of a built-in strategy by its module's digest, those of earlier releases included;
	// nil: strategies.NameOf.
	builtinName func([32]byte) (string, bool)
	// firstVersion is the version of a cluster that this node creates, in tests. 0: the newest.
	firstVersion uint8
	// bootstrapDelay overrides how long a single node waits before it bootstraps, in tests.
	bootstrapDelay time.Duration
	platform       *platform // nil: the operating system
}

// Addresses are those that a node has bound, host:port.
type Addresses struct{ HTTP, Gossip, Transport string }

// Node is one node. Its methods may be called from any goroutine once Run has called Options.Started.
type Node struct {
	cfg  *Config
	opts Options
	log  *slog.Logger
	logs *logging.Queue // between log and Options.Logger

	identity
	reloader *reload.Watcher // keeps certificates, tokens and keys up to date
	secrets  *secrets.Store

	life     *lifecycle
	ran      atomic.Bool
	deadline time.Time   // of a graceful shutdown; zero without one
	muted    atomic.Bool // Run has returned, and nothing more is logged

	// The connections to other nodes, and what is known about them.
	transport *transport.Transport
	mux       rpc.Mux
	calls     *rpc.Client
	gossip    *gossip.Cluster
	peers     *peers.Peers
	heard     bell // rings whenever the members may have changed

	credentials  atomic.Pointer[pki.Credentials] // nil without [tls]
	certificates certificates

	// What the node does for the cluster.
	hosting
	traces
	strategyParts
	routing    *routing.Service
	raft       *control.Server // nil without the coordinator role
	membership *membership.Membership

	// What it serves to users.
	http    *httpapi.Server
	admin   *admin.Backend
	metrics *metrics.Metrics
}

// strategyParts is what this node needs to call strategies, and to change them.
type strategyParts struct {
	modules    *modules.Store
	runtime    *host.Runtime
	records    *records.Ring
	strategies *swap.Service
	reloads    chan *Config           // has the newest that was given to Reload, until it is taken
	tags       chan map[string]string // likewise
	reloaded   atomic.Pointer[Config] // see reloadedConfig; nil before the first Reload
}

// New makes a node; Run starts it. cfg has been validated by LoadConfig, or is built on DefaultConfig and validated
// here.
func New(cfg *Config, opts Options, kinds ...sharding.Kind) (*Node, error) {
	if cfg == nil {
		return nil, errors.New("node.New needs a configuration: take that of node.LoadConfig or node.DefaultConfig")
	}
	cfg = config.Resolve(cfg, kindNames(kinds))
	if err := cfg.Validate(kindNames(kinds)); err != nil {
		return nil, err
	}
	if err := checkLoadSources(cfg, opts.Load, kindNames(kinds)); err != nil {
		return nil, err
	}
	known, err := kindsByName(kinds)
	if err != nil {
		return nil, err
	}
	if opts.Logger == nil {
		opts.Logger = slog.Default()
	}
	if opts.builtinName == nil {
		opts.builtinName = strategies.NameOf
	}
	if opts.platform == nil {
		opts.platform = osPlatform()
	}
	n := &Node{
		cfg:           cfg,
		opts:          opts,
		life:          newLifecycle(),
		hosting:       hosting{kinds: known, refusals: logging.Limiter{Every: time.Minute}},
		metrics:       metrics.New(cfg.Types),
		strategyParts: strategyParts{reloads: make(chan *Config, 1), tags: make(chan map[string]string, 1)},
	}
	n.logs = logging.NewQueue(opts.Logger.Handler())
	n.log = slog.New(mutableHandler{n.logs, &n.muted})
	n.reloader = reload.NewWatcher(n.log.With("node", cfg.Name))
	n.secrets = secrets.New(cfg, n.log.With("node", cfg.Name))
	n.routing = routing.New(cfg.Name, errNotRunning, opts.platform.now, n.log.With("node", cfg.Name))
	return n, nil
}

// kindsByName gives the entities that this program can host, the built-in ones among them.
func kindsByName(kinds []sharding.Kind) (map[string]sharding.Kind, error) {
	known := map[string]sharding.Kind{}
	for _, k := range allKinds(kinds) {
		if _, twice := known[k.Name()]; twice {
			return nil, fmt.Errorf("the entity kind %q is given twice", k.Name())
		}
		if k.Keeps() && !durablehost.CanHost(k) {
			return nil, fmt.Errorf("the entity kind %q has its own sharding.Keeper: make it with durable.New", k.Name())
		}
		known[k.Name()] = k
	}
	return known, nil
}
