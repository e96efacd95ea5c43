package dataplane

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/entity/withdrawal"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Sender sends frames to members, this node included. An error means that the frame will not arrive. If it
// has a method QueueFull, the frame may be accepted later.
type Sender interface {
	SendControl(to sharding.Member, frame []byte) error
	SendData(to sharding.Member, frame []byte) error
	// ReachData begins to make the connection for data frames, unless there is one: PeerUp follows once it is open.
	ReachData(to sharding.Member)
}

// Proxy knows what the server of a proxy type is doing.
type Proxy interface {
	AnswerIdle(*protocol.AskIdle) *protocol.ShardsIdle
	// Unreleased reports whether the server may still have a key of a shard that has stopped.
	Unreleased(protocol.ShardEpoch) bool
	// Started precedes the start of a shard on this node.
	Started(protocol.ShardEpoch)
	// Waited returns how much of the handoff of a shard that has stopped was only a wait.
	Waited(protocol.ShardEpoch) time.Duration
}

// Type is one type as this node has it.
type Type struct {
	Info protocol.RegionInfo
	Kind sharding.Kind // of a type that this node hosts
	// Store has the state of its entities, where they keep any. Default: this node's memory.
	Store journal.Store
	// Habits of its entities, where they are not to be those of the kind.
	Habits entity.Habits
	// Proxy is set for a proxy type.
	Proxy Proxy
	// Service runs the commands of a kind that builtin.Service has made.
	Service contract.Service
	// ServiceCalls is the number of concurrent calls that Service makes.
	ServiceCalls int
	// ServiceTimeout is that of such a call.
	ServiceTimeout time.Duration
}

// Config opens a Plane.
type Config struct {
	Session     session.Config // Regions is filled in from Types
	Types       []Type
	Sender      Sender
	Pool        *entity.Pool
	Now         func() sharding.Instant
	Wall        func() time.Time // see entity.Config
	AwaitClock  func()           // likewise
	Logger      *slog.Logger
	Tracer      *tracing.Tracer // may be nil
	MaxMessages int             // that wait on the node, in all buffers and mailboxes
	MaxBytes    int             // … and of those
	DeadLetters int             // how many are kept; default 1 000
	// HandOffTimeout is the time after which the leader forces a handoff. It may be zero.
	HandOffTimeout time.Duration
	// The hooks are called by the session's goroutine and must not block.
	OnRegistered func(cluster sharding.Incarnation, term uint64)
	OnRefused    func(protocol.Refusal)
	OnLeader     func(leader sharding.Member, term uint64)
	OnMembers    func([]protocol.MemberRecord) // those of the map, whenever it has advanced; may be nil
	// OnShards takes the changed records of a type before its region does. It may be nil.
	OnShards func(sharding.TypeName, []protocol.ShardRecord)
	// OnWorkers hears which workers an update of the map concerns. It may be nil.
	OnWorkers func(revision uint64, changed, gone []sharding.Incarnation)
	// OnRoute takes the frames of routers and routees, which are valid during the call only. It must not block; nil:
	// they are dropped.
	OnRoute func(from sharding.Member, frame []byte) error
	// Measure fills in what a node knows of its load besides entities and messages. It may be nil.
	Measure     func(*protocol.NodeLoad)
	Disk        Disk        // nil: this node has no store
	Replication Replication // of the shards in that store
	// SendLease sends a frame for another node's HandleLease. It is called only once the leader names lease voters.
	SendLease func(to sharding.Member, frame []byte) error
}

// Plane is a node's data plane.
type Plane struct {
	definitions atomic.Pointer[map[sharding.TypeName]*projection.Set] // of indexes and feeds, as of the map

	lost lostTells

	cfg         Config
	session     *session.Session
	counted     *protocol.StoreCount // the last count of Disk that the session was given; belongs to its goroutine
	inbox       *queue.Queue[sessionItem]
	asks        queue.Asks[protocol.Reply, destination]
	waiters     sync.Pool // of *waiter
	spans       sync.Map  // the open ones of asks and tells, by tracing.Context
	letters     *DeadLetters
	ctx         context.Context
	cancel      context.CancelFunc
	wg          sync.WaitGroup
	drained     chan struct{} // closed by Drained
	noSuccessor sync.Map      // its keys are the types given to MarkNoSuccessor
	// Why this node has no lease, see Withheld. beginning counts the starts that the store is yet to make durable.
	refusal   atomic.Pointer[refusal]
	beginning atomic.Int32
	ticking   atomic.Bool // a tick waits in the inbox
	busy      atomic.Bool // the session has had more than periodic events since the last tick
	leader    atomic.Pointer[sharding.Member]
	active    atomic.Uint32 // the cluster's version of what is written; 0 before the first lease
	held      atomic.Bool   // see Held
	losses    atomic.Pointer[losses]
	// leaderless is the Instant after which the cluster counts as having no leader. It advances with
	// session.Authority.Heard, and is 0 until a leader has been heard from.
	leaderless atomic.Int64
	drops      atomic.Pointer[[]protocol.Drop]
	hosts      atomic.Pointer[map[sharding.TypeName]bool] // types that some member hosts; nil before the first map
	metrics    atomic.Value                               // see Metrics
	counts     Counters
	budget     *queue.Budget // bounds the messages that wait in all buffers and mailboxes
	cache      *entity.Cache
	backlog    backlog
	resets     resets
	short      shortLease

	withdrawals        withdrawal.Set
	waitingWithdrawals atomic.Int32

	linkMu      sync.Mutex        // so that regions hear of a stream's changes in order
	unreachable []sharding.Member // see SetUnreachable
	watches     watches
	refused     logging.Limiter // what others sent and was dropped

	byType  atomic.Pointer[byType] // regions, for each message
	mu      sync.RWMutex
	regions map[sharding.TypeName]*shell
	owned   map[sharding.TypeName][]protocol.ShardEpoch
	linked  map[sharding.Member]bool // those to which a data stream is open
	closed  bool

	previousMap uint64        // the index of the last map that is fully applied; belongs to the session's goroutine
	outdated    chan struct{} // see Routes.Outdated; likewise

	workerTypes     atomic.Pointer[workerTypes]
	routesOfWorkers sync.Map // of *Routes, by type
}

// Counters count since the start. They are read while they grow.
type Counters struct {
	Dropped     [8]atomic.Uint64 // directives, by session.DropReason
	DeadLetters atomic.Uint64
	Panics      atomic.Uint64
	BadFrames   atomic.Uint64
	Claims      atomic.Uint64 // notices about a sender's numbers that did not count, see region.DropClaim
	SendErrors  atomic.Uint64
	Suspended   atomic.Uint64 // shards, each time that their lease lapsed or was taken

	_           cpu.CacheLinePad // each message writes here, and reads what lies around
	Asks, Tells atomic.Uint64
	_           cpu.CacheLinePad
}

const (
	tickEvery     = 40 * time.Millisecond
	idleTickEvery = 200 * time.Millisecond // between two ticks of an idle node
	loadEvery     = time.Second
	sweepEvery    = 250 * time.Millisecond
	inboxLimit    = 16 << 10 // items that wait for a region
	inboxBytes    = 16 << 20 // likewise, of their payloads
	// DefaultAskTimeout bounds an Ask whose context has no deadline.
	DefaultAskTimeout = 30 * time.Second
)

// Open starts the machines. Nothing is sent before a leader is known.
func Open(cfg Config) *Plane {
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.DeadLetters <= 0 {
		cfg.DeadLetters = 1000
	}
	for _, t := range cfg.Types {
		cfg.Session.Regions = append(cfg.Session.Regions, t.Info)
	}
	p := &Plane{
		cfg:      cfg,
		session:  session.New(cfg.Session),
		inbox:    queue.New[sessionItem](0),
		letters:  newDeadLetters(cfg.DeadLetters, cfg.Wall),
		budget:   queue.NewBudget(cfg.MaxMessages, cfg.MaxBytes),
		cache:    entity.NewCache(cfg.Now, sys.ReadHeap),
		drained:  make(chan struct{}),
		outdated: make(chan struct{}),
		regions:  make(map[sharding.TypeName]*shell),
		owned:    make(map[sharding.TypeName][]protocol.ShardEpoch),
		linked:   make(map[sharding.Member]bool),
		refused:  logging.Limiter{Every: logEvery},
	}
	p.backlog.queues = make(map[sharding.Member][]delayedReply)
	p.backlog.maxBytes = max(minBacklog, sys.Limit()/8)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.short.init()
	for _, t := range cfg.Types {
		if t.Info.Workers != nil {
			continue
		}
		if s := p.addRegion(t); t.Info.NeedsShortLease() {
			p.short.shells = append(p.short.shells, s)
		}
	}
	p.wg.Go(p.ping)
	p.wg.Add(2)
	go p.runSession()
	go p.tick()
	return p
}

// Close ends everything at once: entities without Stop, and what waits for a region unhandled. Drain comes before, for
// an orderly end.
func (p *Plane) Close() {
	p.backlog.mu.Lock() // no goroutine of the backlog starts after this
	p.cancel()
	p.backlog.mu.Unlock()
	p.mu.Lock()
	p.closed = true
	for _, s := range p.regions {
		s.inbox.Close()
	}
	p.mu.Unlock()
	p.inbox.Close()
	p.wg.Wait()
	p.asks.FailAll()
}

// Budget returns the budget of the messages that wait on this node, in buffers and mailboxes.
func (p *Plane) Budget() *queue.Budget { return p.budget }

// Evicted counts the durable entities that were passivated to free memory.
func (p *Plane) Evicted() uint64 { return p.cache.Evicted() }

// Counters returns the counters.
func (p *Plane) Counters() *Counters { return &p.counts }

// DeadLetters returns the ring of dead letters.
func (p *Plane) DeadLetters() *DeadLetters { return p.letters }
