package membership

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// pollInterval is how often the reconciler, a drain and a leave check their progress.
const pollInterval = 200 * time.Millisecond

// Lifecycle is the state of the node between its start and its shutdown.
type Lifecycle interface {
	// Await blocks until the node is ready. It returns false if the node is closing or failed to start.
	Await() bool
	// Closing is closed when the node begins to close its components.
	Closing() <-chan struct{}
	// Stopping reports whether a graceful shutdown has begun.
	Stopping() bool
	// Leaving reports whether SetLeaving was called: the node is out of Raft, and its state is moving away.
	Leaving() bool
	SetLeaving()
	// FinishLeave begins the graceful shutdown of a node that has left.
	FinishLeave()
	// SetStage records what the shutdown waits for.
	SetStage(what string)
	// Fail stops the node with an error.
	Fail(error)
}

// Gossip is the node's gossip agent.
type Gossip interface {
	Addr() string
	Members() []gossip.Member
	Namesakes() []string
	Update(func(*gossip.Info)) error
	Join(context.Context) error
	Meet(ctx context.Context, address string) error
	Confront(address string)
	Forget(sharding.NodeID) error
}

// Transport probes other nodes and identifies this one.
type Transport interface {
	Advertised() string
	SetClusterID(sharding.Incarnation)
	Check(context.Context, transport.Target) error
	CommonVersion(context.Context, transport.Target) (uint8, error)
	DialRaft(ctx context.Context, address string, want sharding.NodeID) (transport.PeerConn, error)
}

// Session is the data plane's session with the leader.
type Session interface {
	Now() sharding.Instant // the clock of Authority
	Authority() session.Authority
	Leader() (m sharding.Member, term uint64)
	LeaderHinted(m sharding.Member, term uint64)
	Registered() (bool, sharding.Revision)
	Withheld() (string, reason.Code)
}

// Regions hosts the node's shards.
type Regions interface {
	Records(sharding.TypeName) (session.Records, sharding.Revision)
	Size(sharding.TypeName) (shards, entities int)
	Budget() *queue.Budget
	Drain(ctx context.Context, handOff bool) error
	MarkNoSuccessor(sharding.TypeName)
	HasTells() bool
	Finishing() bool
}

// Modules holds the strategy modules, which every voter needs.
type Modules interface {
	HasModules() bool
	SendModules(ctx context.Context, to sharding.Member)
}

// Config holds what the services need. Each of them keeps only its own part.
type Config struct {
	Self   sharding.Member
	Server sharding.Incarnation // the ID of this node's Raft server
	File   *config.Config
	// Now returns the cluster's time of day.
	Now func() time.Time
	// FileLeaseTTL returns sharding.lease_ttl as of the last reload.
	FileLeaseTTL func() time.Duration
	// Types are the node's entity types, with their persistence.
	Types []protocol.RegionInfo
	// FastProbes shortens the search for missing coordinators, and BootstrapDelay overrides how long a single node
	// waits before it bootstraps. Both are for tests.
	FastProbes     bool
	BootstrapDelay time.Duration
	// FirstVersion is the version of a cluster that this node creates, for tests. 0: the newest.
	FirstVersion uint8
	// OnDuplicate stops a node that has bootstrapped a second cluster.
	OnDuplicate func(*DuplicateClusterError)

	Dir       *datadir.Dir
	Raft      *control.Server // nil without the coordinator role
	Peers     *peers.Peers
	Calls     *rpc.Client
	Mux       *rpc.Mux
	Transport Transport
	Session   Session
	Regions   Regions
	Modules   Modules
	Life      Lifecycle
	Logger    *slog.Logger
}

// Membership is the set of a node's membership services.
type Membership struct {
	Joiner       *Joiner
	Rediscoverer *Rediscoverer
	Duplicates   *DuplicateDetector
	Voters       *Voters
	Promoter     *Promoter
	Remover      *Remover
	Leaver       *Leaver
	Drainer      *Drainer
	Handover     *Handover
	Upgrader     *Upgrader
	Monitor      *Monitor

	bootstrap  *bootstrapper // nil without the coordinator role
	reconciler *reconciler
	whole      *wholeUpgrade
	gossip     *lateGossip
}

// lateGossip lets the services exist before the gossip agent, whose configuration depends on them.
type lateGossip struct{ Gossip }

// Open reads the node's bootstrap state, creates the services and registers their RPC handlers. SetGossip must be
// called before the node becomes ready.
func Open(c Config) (*Membership, error) {
	g := &lateGossip{}
	m := &Membership{gossip: g}
	m.Rediscoverer = newRediscoverer(c, g)
	m.Joiner = newJoiner(c, g)
	if c.Raft != nil {
		delay := cmp.Or(c.BootstrapDelay, 3*m.Rediscoverer.interval)
		b, err := openBootstrapper(c, g, delay, m.Joiner.adopt)
		if err != nil {
			return nil, err
		}
		m.bootstrap, m.Joiner.bootstrap = b, b
	}
	c.Mux.Handle(callBootstrap, rpc.Decoded(m.bootstrap.serveBootstrap))
	m.Voters = newVoters(c, m.bootstrap)
	m.Duplicates = newDuplicateDetector(c, g, m.bootstrap, m.Voters)
	m.Promoter = newPromoter(c)
	m.Remover = newRemover(c, g)
	m.Leaver = newLeaver(c, g, m.Voters)
	c.Mux.Handle(callStaying, m.Leaver.serveStaying)
	m.Drainer = newDrainer(c)
	c.Mux.Handle(callFinishing, m.Drainer.serveFinishing)
	m.Handover = newHandover(c, m.Voters)
	m.Upgrader = newUpgrader(c, m.Remover)
	m.whole = &wholeUpgrade{
		self: c.Self.Node, raft: c.Raft, peers: c.Peers, transport: c.Transport, life: c.Life, log: c.Logger,
	}
	m.Monitor = newMonitor(c, m.Joiner, m.Voters)
	m.reconciler = newReconciler(c, m.Joiner, m.Remover, m.Monitor)
	return m, nil
}

// SetGossip attaches the gossip agent.
func (m *Membership) SetGossip(g Gossip) { m.gossip.Gossip = g }

// Run does the periodic work until ctx ends.
func (m *Membership) Run(ctx context.Context) {
	var wg sync.WaitGroup
	if m.bootstrap != nil {
		wg.Go(func() { m.Upgrader.run(ctx) })
		wg.Go(func() { m.whole.run(ctx) })
		wg.Go(func() { m.Remover.forgetDeparted(ctx) })
	}
	wg.Go(func() { m.Monitor.run(ctx) })
	m.reconciler.run(ctx)
	wg.Wait()
}

// Close cancels the services' background calls and waits for them.
func (m *Membership) Close() error {
	m.Duplicates.close()
	if m.bootstrap != nil {
		m.bootstrap.close()
	}
	return nil
}
