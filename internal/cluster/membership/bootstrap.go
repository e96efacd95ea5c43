package membership

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callBootstrap = "founding/1" // bootstrap.Message → nothing; between coordinators

const (
	bootstrapTick        = 100 * time.Millisecond
	bootstrapCallTimeout = time.Second
	seedRetryInterval    = time.Second     // after a seed's name could not be resolved
	soughtTTL            = 5 * time.Second // how long a cluster's attempt to reach a server here blocks the bootstrap
)

// bootstrapper runs this coordinator's side of the bootstrap protocol (internal/cluster/bootstrap). It keeps replying
// to other coordinators for as long as the node runs.
type bootstrapper struct {
	self       sharding.Member
	server     sharding.Incarnation
	address    string // of the transport
	seeds      []string
	gossipBind string
	configured int           // raft.bootstrap_expect
	delay      time.Duration // how long a single node waits to be found by a cluster that knows it
	adopt      func(cluster sharding.Incarnation)
	dir        *datadir.Dir
	raft       *control.Server
	peers      *peers.Peers
	gossip     Gossip
	calls      *rpc.Client
	log        *slog.Logger
	now        func() sharding.Instant

	ctx     context.Context // of messages in flight
	cancel  context.CancelFunc
	work    sync.WaitGroup
	decided chan bootstrap.Founding // receives the outcome; without voters, a leader adds this server

	mu       sync.Mutex
	machine  *bootstrap.Machine // nil until expect is known
	expect   int                // how many coordinators bootstrap together
	saved    bootstrapRecord
	open     bool            // to Raft connections: this server has its first entry, or will get it from a leader
	asking   sharding.Member // the sender of the message being handled, which gossip may not know yet
	asker    sharding.Incarnation
	sought   time.Time      // when a cluster last tried to reach another server at this address
	seeker   transport.Peer // the node that tried
	seedErr  error          // why expect is not known yet
	saveErr  error          // why the last promise could not be persisted
	logged   string         // the last wait reason in the log
	loggedAt time.Time
}

// openBootstrapper reads what this server has promised.
func openBootstrapper(
	c Config, g Gossip, delay time.Duration, adopt func(sharding.Incarnation),
) (*bootstrapper, error) {
	b := &bootstrapper{
		self: c.Self, server: c.Server, address: c.Transport.Advertised(), seeds: c.File.Gossip.Join,
		gossipBind: c.File.Gossip.Bind, configured: c.File.Raft.BootstrapExpect, delay: delay, adopt: adopt,
		dir: c.Dir, raft: c.Raft, peers: c.Peers, gossip: g, calls: c.Calls, log: c.Logger, now: c.Session.Now,
		decided: make(chan bootstrap.Founding, 1),
	}
	if err := b.load(); err != nil {
		return nil, err
	}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	if b.raft.HasState() || b.lostLog() {
		b.open = true
		b.resetMachine(0)
	}
	if b.raft.HasState() {
		b.markDone()
	}
	return b, nil
}

func (b *bootstrapper) close() {
	b.mu.Lock() // nothing is sent after this
	b.cancel()
	b.mu.Unlock()
	b.work.Wait()
}

// run takes part in the bootstrap until this node has a cluster. It proposes and promises nothing before it has tried
// every seed: one of them may belong to a cluster, and other new nodes may reply sooner.
func (b *bootstrapper) run(ctx context.Context, met <-chan error) error {
	tick := time.NewTicker(bootstrapTick)
	defer tick.Stop()
	reached := make(chan error, 1)
	reach := func(after time.Duration) {
		b.work.Go(func() {
			select {
			case <-ctx.Done():
			case <-time.After(after):
				reached <- b.probeSeeds(ctx)
			}
		})
	}
	reach(0)
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-met:
			if err != nil {
				return err
			}
		case err := <-reached:
			if err == nil {
				err = b.begin(ctx)
			}
			b.setSeedErr(err)
			if err != nil {
				reach(seedRetryInterval)
			}
		case with := <-b.decided:
			return b.complete(ctx, with)
		case <-tick.C:
			b.tick(time.Since(began))
		}
	}
}

// begin starts the protocol once it is known how many coordinators take part, and announces that number.
func (b *bootstrapper) begin(ctx context.Context) error {
	expect, err := b.expected(ctx)
	if err != nil {
		return err
	}
	if expect > 0 {
		if err := b.gossip.Update(func(i *gossip.Info) { i.Expect = expect }); err != nil {
			b.log.Warn("cannot yet announce that this node is waiting to bootstrap", "error", err)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.resetMachine(expect)
	b.open = expect == 0 // it has nothing to decide
	return nil
}

// expected returns how many coordinators bootstrap together. 0 means that this node waits to be added to a cluster. An
// error explains why the number is not known yet.
func (b *bootstrapper) expected(ctx context.Context) (int, error) {
	if b.configured > 1 {
		return b.configured, nil
	}
	if len(b.seeds) == 0 {
		return 1, nil
	}
	resolve := func(host string) ([]net.IP, error) { return lookUp(ctx, host) }
	return countSeeds(b.seeds, b.localAddresses(), resolve)
}

func (b *bootstrapper) setSeedErr(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seedErr = err
}

// tick tells the machine which coordinators gossip sees, and that time has passed.
func (b *bootstrapper) tick(passed time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if id := b.dir.Cluster(); !id.IsZero() && !b.saved.Decided {
		b.decide(bootstrap.Founding{Cluster: id}) // a coordinator has registered this node
		return
	}
	b.step(bootstrap.Saw{Others: b.coordinators()})
	if b.expect != 1 || passed >= b.delay && !b.isSought() {
		b.step(bootstrap.Ticked{})
	}
	b.logWait(passed)
}

// coordinators lists the other coordinators for the machine; the caller holds mu. It omits those that only wait to be
// added, and those that left without ever having a cluster.
func (b *bootstrapper) coordinators() (out []bootstrap.Seen) {
	for _, m := range b.gossip.Members() { // those that a join has just found are among them
		if m.Name == b.self.Node || m.Server.IsZero() {
			continue
		}
		if m.ClusterID.IsZero() && (m.Expect == 0 || m.Status == gossip.Left) {
			continue
		}
		out = append(out, bootstrap.Seen{
			Server: m.Server, Name: m.Name, Up: m.Status == gossip.Up, Cluster: m.ClusterID, Expect: m.Expect,
		})
	}
	return out
}

// complete makes this node part of the cluster that was decided. The order matters: the cluster ID is persisted and in
// the handshakes before Raft has its first entry, and Raft connections are accepted only after that, because a server
// that has voted can no longer bootstrap.
func (b *bootstrapper) complete(ctx context.Context, with bootstrap.Founding) error {
	if len(with.Voters) > 0 {
		b.adopt(with.Cluster)
		if b.dir.Cluster() != with.Cluster {
			return nil // adopt has failed the node
		}
	}
	if with.Has(b.server) {
		var voters []consensus.Server
		var names []sharding.NodeID
		for _, v := range with.Voters {
			voters = append(voters, consensus.Server{ID: v.Server, Address: v.Address})
			names = append(names, v.Name)
		}
		if err := b.raft.Bootstrap(ctx, voters...); err != nil && !errors.Is(err, consensus.ErrHasState) {
			return err
		}
		b.log.Info("cluster bootstrapped", "cluster", with.Cluster, "voters", names)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if with.Has(b.server) {
		b.markDone()
	}
	b.open = true
	return nil
}

// resetMachine creates the machine from the persisted state; the caller holds mu.
func (b *bootstrapper) resetMachine(expect int) {
	b.expect = expect
	b.machine = bootstrap.New(bootstrap.Config{
		Self:   bootstrap.Voter{Server: b.server, Name: b.self.Node, Address: b.address},
		Expect: expect,
		NewID:  sharding.NewIncarnation,
	}, b.saved.State, b.dir.Cluster())
}

// step feeds an event to the machine and executes its commands; the caller holds mu.
func (b *bootstrapper) step(ev bootstrap.Event) {
	if b.machine == nil || b.ctx.Err() != nil {
		return
	}
	for _, c := range b.machine.Step(b.now(), ev) {
		switch c := c.(type) {
		case bootstrap.Save:
			if b.saveErr = b.save(bootstrapRecord{State: c.State}); b.saveErr != nil {
				b.resetMachine(b.expect) // from what was written before
				return
			}
		case bootstrap.Send:
			b.send(c)
		case bootstrap.Found:
			b.decide(c.Founding)
		case bootstrap.Join:
			b.decide(bootstrap.Founding{Cluster: c.Cluster})
		}
	}
}

func (b *bootstrapper) decide(with bootstrap.Founding) {
	select {
	case b.decided <- with:
	default: // already decided
	}
}

// send sends a message asynchronously. It may be lost: the machine repeats whatever needs a reply.
func (b *bootstrapper) send(s bootstrap.Send) {
	to, known := b.asking, b.asker == s.To
	if m, met := b.peers.Running(s.To); met {
		to, known = m.Identity(), true
	}
	body, err := cbor.Marshal(s.Message)
	if err != nil || !known {
		return // gossip will tell where it is
	}
	b.work.Go(func() {
		ctx, cancel := context.WithTimeout(b.ctx, bootstrapCallTimeout)
		defer cancel()
		_, _ = b.calls.Call(ctx, to, callBootstrap, body)
	})
}

// serveBootstrap handles a message from another coordinator. b is nil without the coordinator role.
func (b *bootstrapper) serveBootstrap(_ context.Context, from transport.Peer, m bootstrap.Message) ([]byte, error) {
	if b == nil || !from.Coordinator || m.From.Name != from.Member.Node {
		return nil, errors.New("only coordinators bootstrap a cluster, each in its own name")
	}
	b.receive(from, m)
	return nil, nil
}

func (b *bootstrapper) receive(from transport.Peer, m bootstrap.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asker, b.asking = m.From.Server, from.Member
	b.step(bootstrap.Received{Message: m})
	b.asker, b.asking = sharding.Incarnation{}, sharding.Member{}
}

// joined tells the machine that this server now belongs to a cluster.
func (b *bootstrapper) joined(id sharding.Incarnation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.step(bootstrap.Belonged{Cluster: id})
}

// noteSought records that a cluster tried to reach another Raft server at this address.
func (b *bootstrapper) noteSought(peer transport.Peer) {
	if peer.ClusterID.IsZero() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sought, b.seeker = time.Now(), peer
}

// isSought reports whether a cluster expects another Raft server at this single node's address; the caller holds mu.
func (b *bootstrapper) isSought() bool { return b.expect == 1 && time.Since(b.sought) <= soughtTTL }

func (b *bootstrapper) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open
}

// bootstrappedAlone reports whether this server was the only initial voter of its cluster.
func (b *bootstrapper) bootstrappedAlone() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.saved.Decided && len(b.saved.Founding.Voters) == 1 && b.saved.Founding.Has(b.server)
}

// nameVoters fills in the node names of the voters. While the log is empty, the voters are the initial ones.
func (b *bootstrapper) nameVoters(e *VoterSet, servers map[sharding.Incarnation]sharding.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.saved.Decided && b.saved.Founding.Cluster == b.dir.Cluster() {
		for _, v := range b.saved.Founding.Voters {
			servers[v.Server] = v.Name
			if !b.raft.HasState() {
				e.Voters = append(e.Voters, v.Server)
			}
		}
	}
	for _, v := range e.Voters {
		e.Names = append(e.Names, servers[v])
	}
}
