// Package proxy routes HTTP requests, streams and WebSockets by key to servers that know nothing of Drover. It decides
// no ownership: each key in use is a plain entity (keys.go), and bytes pass only under that entity's lease.
//
//	client → entry node: listener.go, entry.go ⇒ owner: owner.go → server        ⇒ is the transport
//
// The entry node sends a request to the owner in its shard map, with the epoch. The owner refuses it, before it reads
// the body, unless the key is active under that epoch. The entry node then asks the key's entity for its node and
// epoch, and tries again. That ask allocates the shard, waits for a move, and activates the key. A request that may
// have reached a server is never sent again, except that proxy.retry_get lets the owner repeat a GET or HEAD once.
//
// Goroutines: those of net/http for each connection, which a WebSocket replaces with one for each direction
// (socket.go). Each type has two: one checks the server's health, and one ends the exchanges that have lost their
// lease or their owner. Each type has another while it shuts down, each key has one while it stops or is being
// forgotten, and each upload while it reads.
//
// Lock order: awaited.mu, the locks of the entity runtime, Proxy.mu.
package proxy

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/internal/base/keyrule"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// The server receives these.
	headerKey   = "Drover-Key"
	headerEpoch = "Drover-Epoch"
	// These stay between nodes.
	headerType    = "Drover-Type"
	headerFailure = "Drover-Failure"
	headerExpect  = "Drover-Expect" // the client itself has sent Expect

	defaultMaxKeys = 20_000
	dialTimeout    = 2 * time.Second
	// expectTimeout is how long a body waits for a server that ignores Expect.
	expectTimeout = time.Second
	// serverIdleTimeout is below the keep-alive timeout of common servers. A request that meets a closing connection
	// fails, unless proxy.retry_get applies.
	serverIdleTimeout = time.Second
	peerIdleTimeout   = 30 * time.Second
	maxIdleConns      = 256 // to each node, and to the server
	// filesPerConnection keeps clients from taking the descriptors that Raft and the transport need. Each unit of
	// max_connections allows two sockets as an entry node, and two as an owner.
	filesPerConnection = 5
)

// Shards is the data plane.
type Shards interface {
	Ask(context.Context, sharding.TypeName, string, []byte, protocol.Command) ([]byte, error)
	Locate(t sharding.TypeName, id string) *protocol.ShardRecord
}

// Peers is the transport.
type Peers interface {
	Proxy() net.Listener
	DialProxy(context.Context, sharding.Member) (net.Conn, error)
}

// Cluster is how a proxy reaches the other nodes.
type Cluster struct {
	Shards Shards
	Peers  Peers
	// Silent returns the members that do not answer this node's probes.
	Silent func() []sharding.Member
	// Members returns the registered members.
	Members func() []protocol.MemberRecord
	// NoSuccessor reports whether this node shuts down, and no other node can take the shards of a type.
	NoSuccessor func(sharding.TypeName) bool
	// ServerAnswers returns Proxy.Answers of a type on another node. It is false if that is down.
	ServerAnswers func(context.Context, sharding.Member, sharding.TypeName) (bool, error)
}

// Config creates a Proxy.
type Config struct {
	Type           config.Type // validated
	Self           sharding.Member
	Hosts          bool // this node has a server
	HandoffTimeout time.Duration
	Network        reach.Network
	Logger         *slog.Logger
}

// Proxy is one type on one node.
type Proxy struct {
	cfg      Config
	name     sharding.TypeName
	rule     keyrule.Rule
	server   string     // host and port
	ownPaths [][]string // the segments of the server's paths that only the node may call
	maxKeys  int
	cluster  Cluster // set by Serve

	listener          *listener
	toServer, toPeers *http.Transport
	repeats           *http.Transport // to the server, on new connections, since it may have dropped all idle ones
	sockets           atomic.Int64    // WebSockets, including those whose exchange has ended and that are closing
	health            atomic.Pointer[health]
	responded, wrote  atomic.Bool // since the last health check, the server has begun a response, or continued one
	responses         loadmeter.Responses
	shedding          shedding
	stopping          atomic.Bool               // the node shuts down, so streams are closed
	waitsEnd          atomic.Pointer[time.Time] // set at shutdown: when moves stop waiting
	releases          *semaphore.Weighted
	slowestRelease    atomic.Int64 // a time.Duration; 0 before the first call of proxy.release
	blockedWorkers    atomic.Int32 // calls of key.Stop
	lingering         atomic.Int64 // stopping keys whose streams wait for the requests of others
	awaited           awaited
	forgetWorks       atomic.Bool           // probeForget has passed since the last failure
	forgetFailure     atomic.Pointer[error] // of the last call of proxy.forget
	warnings          logging.Limiter

	answered, failedReleases atomic.Uint64
	failures                 [len(failures)]atomic.Uint64

	mu      sync.Mutex
	keys    map[string]*key        // the active ones, until they are released
	local   map[*exchange]struct{} // with the server
	relayed map[*exchange]struct{} // with other nodes
	closed  bool                   // the node shuts down, and waits only for the exchanges that it has

	// copies has the keys that the server has been given and has not released, each with the shard that had it then,
	// and that shard's children. It is empty without proxy.release.
	copies     map[string][]protocol.ShardEpoch
	departures departures
	tenures    map[sharding.ShardID]tenure // the latest of each shard
	// workingPeer is a node whose server answers, or empty. It is nil until the peers have replied. See Unready.
	workingPeer atomic.Pointer[sharding.NodeID]
}

// New binds the listener of a type. Clients are answered after Serve.
func New(ctx context.Context, cfg Config) (*Proxy, error) {
	t := &cfg.Type
	rule, errRule := keyrule.Parse(t.Proxy.Key)
	server, errServer := url.Parse(t.URL)
	release, errRelease := url.Parse(t.Proxy.Release)
	forget, errForget := url.Parse(t.Proxy.Forget)
	if err := cmp.Or(errRule, errServer, errRelease, errForget); err != nil {
		return nil, fmt.Errorf("type %s: %w", t.Name, err)
	}
	bound, err := cfg.Network.Listen(ctx, t.Proxy.Listen)
	if err != nil {
		return nil, fmt.Errorf("type.%s.proxy.listen: %w: choose a free port", t.Name, err)
	}
	if limit := sys.MaxOpenFiles() / filesPerConnection; limit < t.Proxy.MaxConnections {
		cfg.Logger.Warn("proxy.max_connections is lowered to fit the limit on open files", "type", t.Name,
			"connections", limit, "hint", "raise ulimit -n or LimitNOFILE")
		t.Proxy.MaxConnections = limit
	}
	p := &Proxy{
		cfg: cfg, name: sharding.TypeName(t.Name), rule: rule, server: server.Host,
		maxKeys:  cmp.Or(t.MaxEntities, defaultMaxKeys),
		listener: &listener{Listener: bound, limit: int64(t.Proxy.MaxConnections), idleTimeout: t.Proxy.IdleTimeout},
		warnings: logging.Limiter{Every: time.Minute}, releases: semaphore.NewWeighted(maxReleases),
		keys: map[string]*key{}, local: map[*exchange]struct{}{}, relayed: map[*exchange]struct{}{},
		copies: map[string][]protocol.ShardEpoch{},
		departures: departures{
			unreleased: map[sharding.ShardID]sharding.Epoch{}, waited: map[sharding.ShardID]handoffWait{},
		},
	}
	for _, path := range []string{release.Path, forget.Path, config.ProxiedLoadPath(t)} {
		if path != "" {
			p.ownPaths = append(p.ownPaths, resolvedSegments(path))
		}
	}
	p.health.Store(&health{})
	p.toServer = newTransport(serverIdleTimeout, cfg.Network.Dial)
	p.toServer.ExpectContinueTimeout = expectTimeout
	p.repeats = newTransport(0, cfg.Network.Dial)
	p.repeats.DisableKeepAlives, p.repeats.Proxy = true, nil
	p.toPeers = newTransport(peerIdleTimeout, func(ctx context.Context, _ string) (net.Conn, error) {
		return p.cluster.Peers.DialProxy(ctx, exchangeOf(ctx).to.Owner)
	})
	return p, nil
}

// Close releases the listener's address and the idle connections.
func (p *Proxy) Close() error {
	p.listener.Close() // a Server may have closed it
	p.toServer.CloseIdleConnections()
	p.toPeers.CloseIdleConnections()
	return nil
}

// Stats are the metrics of a proxy.
type Stats struct {
	Clients        int               // open connections to the listener
	Server         int               // open requests and streams to the server
	Requests       map[string]uint64 // of this node's clients, by outcome
	FailedReleases uint64
}

// Failed returns the number of valid requests that no server has answered.
func (s Stats) Failed() (n uint64) {
	for _, f := range failures {
		if f.status >= http.StatusInternalServerError {
			n += s.Requests[f.code]
		}
	}
	return n
}

// Stats returns the current metrics.
func (p *Proxy) Stats() Stats {
	requests := map[string]uint64{"answered": p.answered.Load()}
	for f := range failures {
		requests[failures[f].code] = p.failures[f].Load()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return Stats{int(p.listener.open.Load()), len(p.local), requests, p.failedReleases.Load()}
}

// Warnings returns the faults of the type's configuration that show only in use.
func (p *Proxy) Warnings() (warnings []string) {
	if err := p.forgetFailure.Load(); err != nil {
		warnings = append(warnings, fmt.Sprintf("type %s: %s: %v", p.name, forgetFails, *err))
	}
	if p.hasTooFewShards() {
		warnings = append(warnings, fmt.Sprintf("type %s: %v", p.name, errFewShards))
	}
	return warnings
}

// warn logs a rate-limited warning.
func (p *Proxy) warn(text string, err error) {
	ok, hidden := p.warnings.Pass(text)
	if ok {
		p.cfg.Logger.Warn(text, "type", p.name, "error", err, "repeated", hidden)
	}
}
