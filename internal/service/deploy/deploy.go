// Package deploy decides which code the service types of a cluster run, and changes it.
//
// Each type has a record in the replicated state (protocol.ServiceRecord). Until its first swap, every node runs the
// code in its node.toml. A node that hosts the type reads the record from the leader before it runs any code, and then
// once a second (follow.go).
//
// A change is made by the node that receives the request (change.go):
//
//  1. It reads the record, and has every host that is up check and load the new code (load.go).
//  2. It derives the next record from their replies (plan.go, pure), and has one host try the code on some stored
//     states (check.go).
//  3. The leader commits that with compare-and-set (leader.go). A failure up to here changes nothing.
//  4. It has the hosts read the record, and collects their status (status.go).
//
// Hosts send their counts of failed turns with each read, and the leader rolls new code back if they are too high
// (probation.go, pure). shadow.go and compare.go run a shadow. peers.go and relay.go protect a rollout of services
// that run beside their nodes.
//
// Goroutines: Run has five for each hosted type, and one on a Raft server. Each shadow has one, as has an automatic
// rollback. Close waits for the latter two.
package deploy

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Cluster is the cluster as this node reaches it.
type Cluster interface {
	// Registered reports whether a leader has acknowledged this process.
	Registered() bool
	// LeaseTTL is how long this node serves its shards without contact with the leader.
	LeaseTTL() time.Duration
	// Up lists the registered members that are up, including this node.
	Up() []protocol.MemberRecord
	// AskLeader calls the leader, and waits out an election. It repeats only CallRead.
	AskLeader(ctx context.Context, method string, body []byte) ([]byte, error)
	// AskMember calls a member, which may be this node.
	AskMember(ctx context.Context, to sharding.Member, method string, body []byte) ([]byte, error)
	// CountStates reads all states of a type in the cluster.
	CountStates(context.Context, sharding.TypeName) (StateCounts, error)
	// SampleStates reads up to n states of a type in the cluster.
	SampleStates(ctx context.Context, t sharding.TypeName, n int) (States, error)

	// Leads returns nil on the leader, and elsewhere the error that has the caller ask another node.
	Leads() error
	// View runs f while no entry is applied. It does nothing unless this node is a Raft server.
	View(f func(*coordinator.Machine))
	// Order commits a request on the leader.
	Order(ctx context.Context, change coordinator.Request) error
}

// Modules is this node's module store. Both methods refuse a module that the type's signing_keys do not allow.
type Modules interface {
	KeepServiceModule(
		ctx context.Context, t sharding.TypeName, wasm []byte, signatures []trust.Signature,
	) (digest.Digest, error)
	// ServiceModule fetches a module that this node lacks, from the given member first, and stores it.
	ServiceModule(ctx context.Context, t sharding.TypeName, d digest.Digest, from sharding.Member) ([]byte, error)
}

// Config makes a Manager.
type Config struct {
	Self     sharding.Member
	Server   bool                // this node is a Raft server
	Types    []sharding.TypeName // the services in node.toml, whether or not this node hosts them
	Cluster  Cluster
	Modules  Modules
	Reloader *reload.Watcher  // of the secret files; may be nil
	Network  reach.Network    // nil: the machine's
	Now      func() time.Time // the cluster's time; nil: the machine's
	Logger   *slog.Logger
	// Entries reads a page of an entity's collection.
	Entries func(context.Context, spec.EntriesRequest) (spec.EntriesView, error)
}

// Manager is a node's part in deployments. Every node has one. It is safe for concurrent use once Run has begun.
type Manager struct {
	Config
	hosts  map[sharding.TypeName]*Host // not changed once the node serves
	relays chan struct{}               // one element for each call of callRelay in flight

	life  context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup

	mu         sync.Mutex
	probations map[sharding.TypeName]*probationState // on the leader
	known      map[sharding.TypeName]bool            // services, to be listed even if no host replies
}

// New returns a manager without types. See AddHost.
func New(cfg Config) *Manager {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	m := &Manager{
		Config:     cfg,
		relays:     make(chan struct{}, maxRelays),
		hosts:      map[sharding.TypeName]*Host{},
		probations: map[sharding.TypeName]*probationState{},
		known:      map[sharding.TypeName]bool{},
	}
	for _, t := range cfg.Types {
		m.known[t] = true
	}
	m.life, m.stop = context.WithCancel(context.Background())
	return m
}

// Run follows the replicated state until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, h := range m.hosts {
		wg.Go(func() { h.run(ctx) })
		wg.Go(func() { h.sampleStats(ctx) })
		wg.Go(func() { h.watchStart(ctx) })
		wg.Go(func() { h.watchUnreadable(ctx) })
		wg.Go(func() { h.watchCode(ctx) })
	}
	if m.Server {
		wg.Go(func() { m.replicateModules(ctx) })
	}
	wg.Wait()
}

// Close stops the shadows and releases all code.
func (m *Manager) Close() error {
	m.mu.Lock()
	m.stop()
	m.mu.Unlock()
	m.tasks.Wait()
	for _, h := range m.hosts {
		h.close()
	}
	return nil
}

// spawn starts a goroutine that Close waits for, unless Close has begun.
func (m *Manager) spawn(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.life.Err() == nil {
		m.tasks.Go(f)
	}
}

// The calls between nodes. Their names and CBOR bodies are part of the wire protocol.
const (
	CallRead     = "service.read/1"     // readRequest → readReply; to the leader
	callCommit   = "service.commit/1"   // protocol.SetService → nothing; to the leader
	callPrepare  = "service.prepare/1"  // prepareRequest → prepared
	callSync     = "service.sync/1"     // type → nothing
	callStatus   = "service.status/1"   // statusRequest → []hostStatus
	callRelay    = "service.relay/1"    // relayRequest → relayReply
	callCommands = "service.commands/1" // type → batcher.Commands
	callHistory  = "service.history/1"  // type → history
	callCheck    = "service.check/1"    // prepareRequest → findings
)

// Handlers returns the handlers of the calls between nodes, by method.
func (m *Manager) Handlers() map[string]func(context.Context, []byte) ([]byte, error) {
	return map[string]func(context.Context, []byte) ([]byte, error){
		CallRead:     handler(m.serveRead),
		callCommit:   handler(m.serveCommit),
		callPrepare:  handler(m.servePrepare),
		callSync:     handler(m.serveSync),
		callStatus:   handler(m.serveStatus),
		callRelay:    m.serveRelay,
		callCommands: handler(m.serveCommands),
		callHistory:  handler(m.serveHistory),
		callCheck:    handler(m.serveCheck),
	}
}

func handler[Q, R any](serve func(context.Context, Q) (R, error)) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		var request Q
		if err := cbor.Unmarshal(body, &request); err != nil {
			return nil, fmt.Errorf("decode a request about a service: %w", err)
		}
		reply, err := serve(ctx, request)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(reply)
	}
}

// ask calls a member, or the leader if to is zero.
func ask[R any](ctx context.Context, c Cluster, to sharding.Member, method string, request any) (reply R, err error) {
	body, err := cbor.Marshal(request)
	if err != nil {
		return reply, err
	}
	if to.IsZero() {
		body, err = c.AskLeader(ctx, method, body)
	} else {
		body, err = c.AskMember(ctx, to, method, body)
	}
	if err == nil {
		err = cbor.Unmarshal(body, &reply)
	}
	return reply, err
}

// askAll calls the members at once.
func askAll[R any](
	ctx context.Context, c Cluster, members []protocol.MemberRecord, method string, request any,
) ([]R, []error) {
	replies, errs := make([]R, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { replies[i], errs[i] = ask[R](ctx, c, m.Member, method, request) })
	}
	wg.Wait()
	return replies, errs
}
