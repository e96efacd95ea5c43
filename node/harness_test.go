package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/mapframe"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

const (
	patience = 60 * time.Second // of a loaded machine under the race detector
	poll     = 20 * time.Millisecond
)

// The tests that run in real time mostly wait, so more run at once than there are processors, unless the command line
// says otherwise.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	initCompression()
	var err error
	sharedCodeCache, err = os.MkdirTemp("", "drover-code-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(sharedCodeCache)
	m.Run()
}

// sharedCodeCache is the directory of machine code for the nodes that load a built-in strategy.
var sharedCodeCache string

// initCompression uses each of the process's zstd codecs once. They create channels on first use, and a channel that
// is created in a bubble works in no other.
func initCompression() {
	var file bytes.Buffer
	_, err := backup.NewWriter(&file, backup.Head{ID: sharding.NewIncarnation()})
	if err == nil {
		_, err = backup.NewReader(&file)
	}
	update := &protocol.ShardMapUpdate{Members: make([]protocol.MemberRecord, 10_000)}
	frame, errEncode := mapframe.Encode(update)
	_, _ = mapframe.Decode(frame) // it is decompressed, though its members are invalid
	if err = errors.Join(err, errEncode); err != nil {
		panic(err)
	}
}

// ledger is a user's own entity with its own types. It notes under which epoch it acts.
type ledger struct {
	f     *fleet
	node  sharding.NodeID
	total int
}

type entry struct {
	Account string
	Amount  int
	Do      string
}

type receipt struct {
	Node  sharding.NodeID
	Epoch sharding.Epoch
	Total int
}

func (l *ledger) Receive(ctx sharding.Context, e entry) (receipt, error) {
	switch e.Do {
	case "refuse":
		return receipt{}, fmt.Errorf("account %s is closed", ctx.ID())
	case "panic":
		panic("on request")
	case "never":
		ctx.Later()
		return receipt{}, nil
	case "later":
		answer := ctx.Later()
		r := receipt{l.node, ctx.Epoch(), l.total}
		go answer(r, nil)
		return receipt{}, nil
	}
	l.f.note(ctx.Shard(), ctx.Epoch(), l.node)
	l.total += e.Amount
	return receipt{l.node, ctx.Epoch(), l.total}, nil
}

// Stop hangs where a test wants it to, against its context.
func (l *ledger) Stop(sharding.Context) {
	if l.f.hang != nil {
		<-l.f.hang
	}
}

// fleet is the nodes of one test.
type fleet struct {
	t     *testing.T
	dir   string // holds the data directories
	hang  chan struct{}
	alone bool // what is started now joins nobody

	booted sharding.Instant // when the nodes' clock of leases read 0

	more         []sharding.Kind // that nodes have beside the ledger
	storeFS      vfs.FS          // nil: the machine's
	codeCache    string          // empty: each node has its own
	firstVersion uint8           // of the cluster; 0: the newest

	leaderPatience, heartbeat, listen time.Duration // of what is started now
	cooldown                          time.Duration // likewise: see longCooldown
	version                           string        // that it tells the others; empty: this build's
	resolver                          reach.Resolver
	network                           *memnet.Network // nil: one without faults
	builtinName                       func([32]byte) (string, bool)
	wall                              func(machine string) time.Time // nil: the true time
	beforeSync                        func(machine string)           // may be nil

	mu     sync.Mutex
	nodes  map[string]*member
	newest map[sharding.ShardID]sharding.Epoch // begun so far
	who    map[sharding.ShardID]map[sharding.Epoch]sharding.NodeID
}

type member struct {
	*Node
	cfg    *Config
	addr   Addresses
	faults *transport.Faults
	cancel context.CancelFunc
	done   chan struct{}
	err    error
	log    *lockedBuffer
}

// longCooldown is the move_cooldown that suspends periodic rebalances. It counts from the last move, or else from 0 on
// the clock of leases, which therefore starts with the fleet. A long rebalance_interval would also suspend the retries
// of allocations and drains.
const longCooldown = time.Hour

// newFleet runs its nodes in virtual time if the test is in a bubble, and on real sockets otherwise.
func newFleet(t *testing.T) *fleet {
	if testing.Short() && !bubble.Virtual(t) {
		t.Skip("starts nodes in real time")
	}
	owned(t)
	t.TempDir() // the first one of a test registers that all of them are removed: after the nodes have ended
	f := &fleet{
		t:         t,
		dir:       bubble.TempDir(t),
		heartbeat: 2 * time.Second, // so that who leads does so until it ends or is cut off, on a busy machine too
		cooldown:  longCooldown,
		booted:    bubble.Clock(t)().Add(-time.Minute),
		nodes:     map[string]*member{},
		newest:    map[sharding.ShardID]sharding.Epoch{},
		who:       map[sharding.ShardID]map[sharding.Epoch]sharding.NodeID{},
	}
	t.Cleanup(func() {
		for _, m := range f.all() {
			m.cancel()
		}
		for _, m := range f.all() {
			<-m.done
			if t.Failed() {
				t.Logf("log of %s:\n%s", m.cfg.Name, m.log.tail())
			}
		}
		noLeaks(t)
	})
	return f
}

// newFleetWithBuiltins is for tests that load a built-in strategy, which takes seconds to compile. Their nodes share
// its machine code. Other tests do not, because a node reads its whole cache when it starts.
func newFleetWithBuiltins(t *testing.T) *fleet {
	f := newFleet(t)
	f.codeCache = sharedCodeCache
	return f
}

// codeCacheFor returns the shared cache if a configuration names a built-in strategy, and otherwise "".
func codeCacheFor(c *Config) string {
	if slices.ContainsFunc(c.Types, func(t Type) bool { return strings.HasPrefix(t.Strategy, "builtin:") }) {
		return sharedCodeCache
	}
	return ""
}

// note checks I1 and I2 as the entities see them: nothing of an epoch begins after something of a higher one has, and
// one epoch is one node's.
func (f *fleet) note(s sharding.ShardID, e sharding.Epoch, n sharding.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e < f.newest[s] {
		f.t.Errorf("two live owners: shard %d began under epoch %d on %s after epoch %d", s, e, n, f.newest[s])
	}
	f.newest[s] = max(e, f.newest[s])
	if f.who[s] == nil {
		f.who[s] = map[sharding.Epoch]sharding.NodeID{}
	}
	if other, ok := f.who[s][e]; ok && other != n {
		f.t.Errorf("epoch %d of shard %d is of %s and of %s", e, s, other, n)
	}
	f.who[s][e] = n
}

func (f *fleet) kind() sharding.Kind { return f.kindFor("") }

func (f *fleet) kindFor(n sharding.NodeID) sharding.Kind {
	return sharding.NewKind("ledger", func(sharding.Context) sharding.Entity[entry, receipt] {
		return &ledger{f: f, node: n}
	}, sharding.Options[entry, receipt]{})
}

func (f *fleet) all() []*member {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []*member
	for _, m := range f.nodes {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b *member) int { return strings.Compare(a.cfg.Name, b.cfg.Name) })
	return out
}

const numShards = 12

// smallModule is a strategy that compiles in no time: it homes one shard at a time, on the first candidate, and moves
// nothing.
func smallModule(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("..", "host", "testdata", "attack", name+".wasm"))
	require.NoError(t, err)
	return path
}

// config is that of a quick node.
func (f *fleet) config(name string) *Config {
	dir, err := os.MkdirTemp(f.dir, "")
	require.NoError(f.t, err)
	c := config.Default()
	c.Name, c.DataDir = name, filepath.Join(dir, name)
	c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.ShutdownTimeout = 20 * time.Second
	c.Raft.HeartbeatTimeout = f.heartbeat
	c.Sharding.LeaseTTL, c.Sharding.HandoffTimeout = 3*f.heartbeat, 5*time.Second
	c.Sharding.RebalanceInterval, c.Sharding.Settle = 300*time.Millisecond, 100*time.Millisecond
	c.Sharding.MoveCooldown = f.cooldown
	ty := config.DefaultType()
	ty.Name, ty.Entity, ty.Shards = "ledger", "ledger", numShards
	ty.Strategy, ty.Budget = smallModule(f.t, "well-behaved"), time.Minute
	ty.Persistence, ty.Standby, ty.MinReplicas = config.PersistMemory, 0, 1 // each test says what it needs
	c.Types = []config.Type{ty}
	return c
}

// hasty lets leaders and leases end sooner, of what is configured from now on. It is for tests that wait for just that,
// because a busy machine ends them too.
func (f *fleet) hasty() { f.heartbeat = 500 * time.Millisecond }

// rebalancePeriodically turns on the periodic rebalances of what is configured from now on. Without them, a shard
// stays where the test has put it, even after a join, and a strategy or its shadow gets no calls on an idle cluster.
func (f *fleet) rebalancePeriodically() { f.cooldown = 100 * time.Millisecond }

// start starts a node and waits until it serves HTTP. Without other addresses it joins the nodes that are there.
func (f *fleet) start(c *Config) *member {
	f.t.Helper()
	m, err := f.tryStart(c)
	require.NoError(f.t, err)
	return m
}

func (f *fleet) tryStart(c *Config) (*member, error) {
	if len(c.Gossip.Join) == 0 && !f.alone {
		for _, m := range f.all() {
			if m.cfg.Name != c.Name {
				c.Gossip.Join = append(c.Gossip.Join, m.addr.Gossip)
			}
		}
	}
	m := &member{cfg: c, faults: transport.NewFaults(1), done: make(chan struct{}), log: &lockedBuffer{}}
	started := make(chan Addresses, 1)
	opts := Options{
		Logger:         slog.New(slog.NewTextHandler(m.log, nil)),
		Faults:         m.faults,
		FastGossip:     true,
		leaderTimeout:  f.leaderPatience,
		bootstrapDelay: f.listen,
		version:        f.version,
		firstVersion:   f.firstVersion,
		resolver:       f.resolver,
		builtinName:    f.builtinName,
		platform:       f.platform(c.Name),
		Started:        func(a Addresses) { started <- a },
	}
	opts.platform.codeCache = cmp.Or(f.codeCache, codeCacheFor(c))
	n, err := New(c, opts, append([]sharding.Kind{f.kindFor(sharding.NodeID(c.Name))}, f.more...)...)
	if err != nil {
		return nil, err
	}
	m.Node, m.log.queue = n, n.logs
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	go func() { defer close(m.done); m.err = n.Run(ctx) }()
	select {
	case m.addr = <-started:
	case <-m.done:
		cancel()
		return nil, m.err
	}
	f.mu.Lock()
	f.nodes[c.Name] = m
	f.mu.Unlock()
	return m, nil
}

// runOn runs a subtest for a kind of persistence, in virtual time unless it needs a database server.
func runOn(t *testing.T, persistence string, f func(*testing.T)) {
	t.Helper()
	if persistence == string(config.PersistPostgres) {
		t.Run(persistence, f)
	} else {
		bubble.Run(t, persistence, f)
	}
}

// platform returns the platform of a new process.
func (f *fleet) platform(machine string) *platform {
	p := osPlatform()
	p.network = bubble.Network(f.t, machine)
	clock := bubble.Clock(f.t)
	p.now = func() sharding.Instant { return clock() - f.booted }
	p.storeFS, p.codeCache = f.storeFS, f.codeCache
	if bubble.Virtual(f.t) {
		// Each virtual second would read a dozen files of the kernel, and each node would allocate a whole segment.
		p.machine, p.segmentSize = sys.MachineIn(fstest.MapFS{}), 1<<20
		if p.storeFS == nil {
			p.storeFS = noPreallocation{vfs.Default}
		}
	}
	if f.wall != nil {
		p.wall = func() time.Time { return f.wall(machine) }
	}
	if f.beforeSync != nil {
		p.beforeSync = func() { f.beforeSync(machine) }
	}
	if f.network != nil {
		p.network = f.network.Host(machine)
	}
	return p
}

// noPreallocation ignores Pebble's hints to reserve space, for which a file system in memory would clear every page.
type noPreallocation struct{ vfs.FS }

func (fs noPreallocation) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return unreservedFile{f}, nil
}

type unreservedFile struct{ vfs.File }

func (unreservedFile) Preallocate(_, _ int64) error { return nil }

// stop ends a node as SIGTERM does, and gives Run's error.
func (f *fleet) stop(m *member) error {
	m.cancel()
	f.awaitEnd(m)
	f.mu.Lock()
	delete(f.nodes, m.cfg.Name)
	f.mu.Unlock()
	return m.err
}

func (f *fleet) awaitEnd(m *member) {
	f.t.Helper()
	select {
	case <-m.done:
	case <-time.After(patience):
		f.t.Fatalf("%s does not end:\n%s", m.cfg.Name, m.log.tail())
	}
}

// settled waits until the running nodes have converged, so that a test can read from any of them. Each is ready, holds
// a lease and knows the cluster's version. All follow the same leader, and have the same members and types. A version
// that awaits its activation is not waited for, and neither are moves and replicas.
func (f *fleet) settled() {
	f.t.Helper()
	all := f.all()
	require.EventuallyWithT(f.t, func(t *assert.CollectT) {
		at := slices.IndexFunc(all, func(m *member) bool { return m.raft != nil && m.raft.Leads() })
		require.GreaterOrEqual(t, at, 0, "no node leads")
		leader := all[at]
		want := leader.clusterView()
		want.Leader = leader.self
		leader.raft.View(func() { want.Version = leader.raft.Machine.State().Version() })
		for _, r := range want.Members {
			running := slices.ContainsFunc(all, func(m *member) bool { return m.self == r.Member })
			require.True(t, running, "%v is a member, but does not run", r.Member)
		}
		require.Len(t, want.Members, len(all), "the members")
		for _, m := range all {
			require.Equal(t, want, m.clusterView(), "what node %s knows", m.cfg.Name)
			ready := m.admin.Ready()
			require.True(t, ready.Ready, "node %s is not ready: %+v", m.cfg.Name, ready)
		}
	}, patience, poll)
}

// clusterView is what all nodes of a settled cluster agree on.
type clusterView struct {
	Leader  sharding.Member
	Term    uint64
	Version uint8 // 0 until the node's first lease
	Members []protocol.MemberRecord
	Types   []sharding.TypeName
}

func (m *member) clusterView() clusterView {
	v := clusterView{Members: m.data.Members(), Types: m.data.Types()}
	v.Leader, v.Term = m.data.Leader()
	_, v.Version = m.data.Following()
	return v
}

func (f *fleet) leader() *member {
	f.t.Helper()
	var found *member
	require.Eventually(f.t, func() bool {
		for _, m := range f.all() {
			if m.raft.Leads() {
				found = m
				return true
			}
		}
		return false
	}, patience, poll, "no node leads")
	return found
}

func (m *member) region() sharding.Region[entry, receipt] {
	return sharding.RegionOf[entry, receipt](m.Node, "ledger", func(e entry) string { return e.Account },
		sharding.Options[entry, receipt]{})
}

// add asks until it is answered, as a client may after ErrUnavailable.
func (m *member) add(t *testing.T, account string, amount int) receipt {
	t.Helper()
	var r receipt
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		var err error
		r, err = m.region().Ask(ctx, entry{Account: account, Amount: amount})
		assert.NoError(t, err, "account %q through node %s", account, m.cfg.Name)
	}, patience, poll)
	return r
}

// refused asks until the node says that a message was surely not begun, and gives its words. On a busy machine they may
// come after the asker has given up, and nobody knows then.
func (m *member) refused(t *testing.T, e entry) string {
	t.Helper()
	var mu sync.Mutex // assert.Eventually leaves its last look behind
	var told error
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		_, err := m.region().Ask(ctx, e)
		mu.Lock()
		defer mu.Unlock()
		told = err
		assert.ErrorIs(t, err, sharding.ErrUnavailable)
	}, patience, poll)
	mu.Lock()
	defer mu.Unlock()
	return told.Error()
}

func accountOn(shard sharding.ShardID) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("account-", i); sharding.ShardOf(id, numShards) == shard {
			return id
		}
	}
}

// home gives a shard's record, as a node's map has it.
func (m *member) home(s sharding.ShardID) protocol.ShardRecord { return m.data.Record("ledger", s) }

// lockedBuffer takes a node's log, and keeps its end.
type lockedBuffer struct {
	mu    sync.Mutex
	b     bytes.Buffer
	queue *logging.Queue // of the node, if any
	// blocked, if set, delays each write until it is closed.
	blocked atomic.Pointer[chan struct{}]
}

// flush waits for the lines that the node has logged so far.
func (l *lockedBuffer) flush() {
	if l.queue != nil {
		l.queue.Flush(patience)
	}
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	if blocked := l.blocked.Load(); blocked != nil {
		<-*blocked
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) tail() string {
	l.flush()
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.b.Bytes()
	return string(b[max(0, len(b)-6000):])
}

func (l *lockedBuffer) contains(s string) bool {
	l.flush()
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Contains(l.b.Bytes(), []byte(s))
}

// owned marks what the test starts from here on as its own: goroutines inherit the labels of those that start them.
func owned(t *testing.T) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("test", topLevel(t))))
}

func topLevel(t *testing.T) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// noLeaks waits until no goroutine of Drover or of what it stands on is left of those that the test started, whatever
// others do beside it.
func noLeaks(t *testing.T) {
	t.Helper()
	var mu sync.Mutex // assert.Eventually leaves its last look behind
	var told string
	ok := assert.Eventually(t, func() bool {
		left := leftBy(topLevel(t))
		mu.Lock()
		defer mu.Unlock()
		told = left
		return left == ""
	}, patience, 50*time.Millisecond, "the test has leaked goroutines")
	if !ok {
		mu.Lock()
		defer mu.Unlock()
		t.Logf("goroutines left:\n%s", told[:min(len(told), 8000)])
	}
}

// leftBy gives the stacks of a test's goroutines that still run.
func leftBy(test string) string {
	var all bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&all, 1); err != nil {
		return err.Error()
	}
	left := ""
	for g := range strings.SplitSeq(all.String(), "\n\n") {
		if !strings.Contains(g, fmt.Sprintf(`"test":%q`, test)) || strings.Contains(g, "testing.tRunner") ||
			strings.Contains(g, "node.noLeaks") {
			continue
		}
		// raft 1.8 never answers a transfer of leadership that is still in its queue when it ends: whoever waits for it
		// stays.
		if strings.Contains(g, "raft.(*deferError).Error") && strings.Contains(g, "consensus.wait.func1") {
			continue
		}
		if strings.Contains(g, "droverhq/drover") || strings.Contains(g, "hashicorp/") ||
			strings.Contains(g, "google.golang.org/grpc") {
			left += g + "\n\n"
		}
	}
	return left
}

// The check for leaks sees those of its test, from whatever depth they were started, and no others.
func TestLeaksAreSeen(t *testing.T) {
	t.Parallel()
	owned(t)
	end, started := make(chan struct{}), make(chan struct{})
	go func() { go func() { close(started); <-end }() }()
	<-started
	require.Contains(t, leftBy(topLevel(t)), "TestLeaksAreSeen")
	require.Empty(t, leftBy("TestOther"))
	close(end)
	noLeaks(t)
}

// errorAs requires that err has an error of type E in its chain, and returns that.
func errorAs[E error](t *testing.T, err error) (found E) {
	t.Helper()
	require.ErrorAs(t, err, &found)
	return found
}

// scrape gets a node's metrics over HTTP.
func scrape(t *testing.T, address string) string {
	t.Helper()
	r, err := bubble.Client(t).Get("http://" + address + "/metrics")
	require.NoError(t, err)
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, r.StatusCode)
	return string(b)
}
