// Package swap changes the strategies of a cluster's types. The package holds all that a node does for that, and
// reaches the cluster through two small interfaces, Cluster and Log.
//
// The life of a change:
//
//  1. A change comes in at any node, in one of three ways. Swap, Promote, Rollback and EndShadow take requests, from
//     the command line or by HTTP (request.go, choice.go). WatchFiles sees changes of a module's file and of node.toml
//     (files.go, reload.go, filechange.go). Start takes what the files say when the node starts (start.go,
//     first.go). Only the keys that differ from the node's previous files count (previous.go).
//  2. That node proposes the change (propose.go): it judges whether node.toml trusts the module (package registry),
//     admits the module, which examines and compiles it, keeps it, rehearses it (gate.go), and asks the leader.
//  3. The leader decides (decide.go): it judges and admits the module too, spreads it over a majority of the voters
//     (spread.go), checks that no shard leaves its Require (terms.go), and orders one entry in the replicated log. A
//     step that fails leaves the old strategy in force.
//  4. Every raft server that applies the entry prepares the strategy (prepare.go), so that the next leader has it
//     ready. A server that lacks the module gets it from another node.
//
// status.go tells what is in force, with what the leader has seen of it; drift.go tells which nodes' files name
// something else; wire.go has the calls between nodes.
//
// Goroutines: the caller of WatchFiles owns what is known of the files. A few short ones spread modules, and look for
// signatures that this node lacks; Close waits for the latter, and for the strategist.
package swap

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/registry"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/sharding"
)

// Cluster is the cluster as any node reaches it.
type Cluster interface {
	registry.Cluster
	// Stopping says that the node hands off its shards: it proposes nothing any more.
	Stopping() bool
	// Registered says that the leader knows this node, and what its files say.
	Registered() bool
	// Activated says that the newest cluster version is active, so no node can return to an earlier release.
	Activated() bool
	// Version returns the active cluster version, or 0 until this node's first lease.
	Version() uint8
	// Filed tells the leader what this node's files say of a type's strategy.
	Filed(session.StrategyFiled)
	// AskLeader makes a call to the node that leads, which may be this one, and waits out an election. A failure that
	// the same call would meet again is a *LastingError, or a *problem.Error that says so by its kind.
	AskLeader(ctx context.Context, method string, body []byte) ([]byte, error)
}

// Log is the replicated log, as a raft server has it. On other nodes it is empty, and never led.
type Log interface {
	// Leads is nil where this node leads, else the error that tells the caller to ask another node.
	Leads() error
	// View runs f while no entry is applied. Without a log f is not run.
	View(f func(*coordinator.Machine))
	// Voters lists the servers whose votes count now.
	Voters() ([]sharding.Incarnation, error)
	// Order has the leader put a change into the log, and waits until it is applied. The error is the leader's refusal.
	Order(ctx context.Context, change coordinator.Request) error
	// Answer hands a strategy's answer to the coordinator that asked.
	Answer(coordinator.Event)
}

// LastingError is the failure of a call that would fail in the same way again.
type LastingError struct{ Err error }

// Error gives the cause's words.
func (e *LastingError) Error() string { return e.Err.Error() }

// Unwrap gives the cause.
func (e *LastingError) Unwrap() error { return e.Err }

// Config makes a Service. Every field is needed.
type Config struct {
	Node     sharding.NodeID
	Server   sharding.Incarnation // this node's, as Log.Voters names it
	File     *config.Config       // the node's, as it was read at the start
	Reloads  <-chan *config.Config
	Previous *datadir.PreviousConfig
	// Histories returns what the files of the running nodes have said.
	Histories func(context.Context) []datadir.History
	Cluster   Cluster
	Log       Log

	Registry    *registry.Registry
	Runtime     *host.Runtime
	Recorder    host.Recorder
	BuiltinName func([32]byte) (string, bool) // of this release's built-in modules, and of earlier ones'
	ReleaseFile string                        // notes which built-in strategies this node has run last

	Patience time.Duration // for a change that comes from a file
	Count    func(t sharding.TypeName, o FileOutcome)
	Refuse   func(config.Type, *problem.Error) // ends the node, whose file cannot create this type
	Logger   *slog.Logger
}

// Service is a node's part in changes of strategy. Its methods may be called from any goroutine.
type Service struct {
	// Strategist runs the strategies. The node hands it the coordinator's questions.
	Strategist *runner.Strategist
	// Rehearse must be set before the first change. If it is nil, changes are not rehearsed.
	Rehearse Rehearser

	cfg      Config
	cluster  Cluster
	raft     Log
	registry *registry.Registry
	modules  *modules.Store
	log      *slog.Logger

	forbidden logging.Limiter // bounds what is said of strategies that may not run here

	files    files                         // Start's, then WatchFiles'
	reloaded atomic.Pointer[config.Config] // Config.File with the keys that the last reload has applied
	named    sync.Map                      // type → the digest.Digest that this node's files name

	undeclared sync.Map // policyKey → the text of the finding unknown-metric

	looks   sync.WaitGroup // for signatures, beside the coordinator's goroutine
	looking context.Context
	stop    context.CancelFunc
}

// New makes the service; Close ends it. Start comes next, once for each type.
func New(cfg Config) *Service {
	s := &Service{
		cfg:      cfg,
		cluster:  cfg.Cluster,
		raft:     cfg.Log,
		registry: cfg.Registry,
		modules:  cfg.Registry.Store(),
		log:      cfg.Logger,
	}
	s.forbidden.Every = time.Minute
	s.files.s = s
	s.reloaded.Store(cfg.File)
	s.looking, s.stop = context.WithCancel(context.Background())
	s.Strategist = runner.New(runner.Config{
		Runtime:  cfg.Runtime,
		Modules:  s.modules,
		Fetch:    s.registry.FetchStrategy,
		Allowed:  s.allowed,
		Recorder: cfg.Recorder,
		Post:     cfg.Log.Answer,
		Logger:   cfg.Logger,
	})
	return s
}

// Registry returns the registry of this node.
func (s *Service) Registry() *registry.Registry { return s.registry }

// Close waits for what still runs.
func (s *Service) Close() error {
	s.stop()
	s.looks.Wait()
	return s.Strategist.Close()
}

// warn tells what is odd about a type's strategy, short of a refusal.
func (s *Service) warn(t sharding.TypeName, source string, findings []host.Finding) {
	for _, f := range findings {
		s.log.Warn("strategy warning: "+f.Message, "type", t, "strategy", source, "rule", f.Rule, "fix", f.Fix)
	}
}

// digestText is a digest for people; empty: there is none.
func digestText(d digest.Digest) string {
	if d == (digest.Digest{}) {
		return ""
	}
	return d.String()
}
