// Package node is a Drover node: it puts the parts together and owns their life. A program that hosts entities of its
// own embeds it:
//
//	cfg, err := node.LoadConfig("node.toml", os.Args[1:], myKind)
//	n, err := node.New(cfg, node.Options{}, myKind)
//	err = n.Run(ctx)
//
// The parts know nothing of one another: what one tells another goes through this package. start.go lists them in the
// order in which they open; life.go closes them in the reverse order, after a drain (shutdown.go). What is known of
// the other nodes is in internal/peers, and changes of strategy are in internal/swap.
//
// What is added has its place:
//   - A part with a start and an end has a file with its step, which start names.
//   - A call between nodes has a file with what travels and the function that answers it, which callTable names.
//   - A view over HTTP has its route and its form in internal/httpapi, and here a file with its method of api.
//   - What is done again and again beside the parts has a function that ends with its context. startWatches names it.
//
// Goroutines: Run's caller waits. Those that startWatches starts watch and join; the others belong to the parts.
package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/boottime"
	"github.com/droverhq/drover/internal/builtin"
	"github.com/droverhq/drover/internal/cluster"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/loglimit"
	"github.com/droverhq/drover/internal/modules"
	"github.com/droverhq/drover/internal/outlook"
	"github.com/droverhq/drover/internal/peers"
	"github.com/droverhq/drover/internal/reach"
	"github.com/droverhq/drover/internal/records"
	"github.com/droverhq/drover/internal/swap"
	"github.com/droverhq/drover/internal/transport"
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
	Logger *slog.Logger // default: slog.Default
	// Faults are the transport's fault points, for tests of whole nodes.
	Faults *transport.Faults
	// FastGossip makes failure detection several times quicker, for tests.
	FastGossip bool
	// Started is called once the node serves HTTP, with the addresses that it has bound.
	Started func(Addresses)
	// leaderPatience is how long a leader is looked for, and has to answer any call but a swap; 0: leaderPatience.
	leaderPatience time.Duration
	version        string         // that the others are told, in tests; empty: this build's
	resolver       reach.Resolver // of names to listen on and to join; nil: the machine's
	// builtinName gives the name of a built-in strategy by its module's digest, those of earlier releases included;
	// nil: strategies.NameOf.
	builtinName func([32]byte) (string, bool)
	// listen is how long a lone node waits for the word of a cluster that knows it; 0: a few looks of that one.
	listen time.Duration
}

// Addresses are those that a node has bound, host:port.
type Addresses struct{ HTTP, Gossip, Transport string }

// Node is one node. Its methods may be called from any goroutine once Run has called Options.Started.
type Node struct {
	cfg  *Config
	opts Options
	log  *slog.Logger

	identity // who it is
	life     // between its start and its end

	// What connects it to the others, and what it knows of them.
	transport *transport.Transport
	cluster   *cluster.Cluster
	peers     *peers.Peers
	outlook   outlook.Outlook
	heard     bell // rings with each word on members
	badFrames loglimit.Limiter
	served    map[string]answer // the calls that it answers, by name

	// What it does for the cluster.
	hosting
	routing
	raftServer
	strategyParts

	// What it tells its users.
	http    *httpapi.Server
	metrics *metrics
	done    atomic.Uint64 // index in the log of the newest change that an operator has been told of as done
	listing sync.Mutex    // see inTurn
}

// strategyParts is what this node needs to call strategies, and to change them.
type strategyParts struct {
	modules    *modules.Store
	runtime    *host.Runtime
	records    *records.Ring
	strategies *swap.Service
	reloads    chan *Config // has the newest that was given to Reload, until it is taken
	refiled    atomic.Int64 // lease_ttl of the file as it was read last; 0: the configuration's
}

// New makes a node; Run starts it. cfg has been validated by LoadConfig, or is built on DefaultConfig and validated
// here.
func New(cfg *Config, opts Options, kinds ...sharding.Kind) (*Node, error) {
	if cfg == nil {
		return nil, errors.New("node.New needs a configuration: take that of node.LoadConfig or node.DefaultConfig")
	}
	cfg = config.Resolve(cfg)
	if err := cfg.Validate(kindNames(kinds)); err != nil {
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
	n := &Node{
		cfg:           cfg,
		opts:          opts,
		identity:      identity{named: make(chan sharding.Incarnation, 1)},
		life:          newLife(),
		badFrames:     loglimit.Limiter{Every: time.Second},
		hosting:       hosting{kinds: known, refusals: loglimit.Limiter{Every: time.Minute}},
		raftServer:    newRaftServer(),
		strategyParts: strategyParts{reloads: make(chan *Config, 1)},
	}
	n.log = slog.New(endable{opts.Logger.Handler(), &n.silent})
	n.hub = n.newHub(n.log.With("node", cfg.Name))
	n.served = n.callTable()
	return n, nil
}

// kindsByName gives the entities that this program can host, the built-in ones among them.
func kindsByName(kinds []sharding.Kind) (map[string]sharding.Kind, error) {
	known := map[string]sharding.Kind{}
	for _, k := range allKinds(kinds) {
		if _, twice := known[k.Name()]; twice {
			return nil, fmt.Errorf("the entity kind %q is given twice", k.Name())
		}
		known[k.Name()] = k
	}
	return known, nil
}

// now is the node's clock for leases.
func now() sharding.Instant { return boottime.Now() }
