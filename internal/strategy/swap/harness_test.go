package swap

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/registry"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

const (
	patience = 30 * time.Second
	poll     = 5 * time.Millisecond
)

// cacheDir holds what is compiled, for all tests: each module once.
var cacheDir string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "swap")
	if err != nil {
		panic(err)
	}
	cacheDir = dir
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// town is a cluster without a network and without raft: calls are function calls, and entries commit at once. Its
// coordinator is the real one, and so are stores, strategists and files. The first node leads; every node votes.
type town struct {
	t         *testing.T
	upgrading atomic.Bool         // the newest cluster version is not active
	refuses   atomic.Bool         // the leader takes no proposal
	region    protocol.RegionInfo // that each node registers, without what its strategy file adds
	offers    bool                // further nodes register only what they offer

	mu      sync.Mutex // guards all below
	history []offered
	nodes   []*resident
	machine *coordinator.Machine
	index   uint64
	answers map[uint64]coordinator.Answer
	away    map[sharding.NodeID]bool
}

// offered is a registration that follows a node's start, with the number of the strategy that it met.
type offered struct {
	offer session.Offer
	seq   uint64
}

// resident is one node of a town.
type resident struct {
	*Service
	town    *town
	self    sharding.Member
	server  sharding.Incarnation
	reloads chan *config.Config
	log     logBuffer

	mu     sync.Mutex
	counts map[FileOutcome]int
}

func newTown(t *testing.T) *town {
	return &town{
		t:       t,
		region:  protocol.RegionInfo{Type: "ledger", NumShards: 8, Hosts: true},
		machine: coordinator.New(coordinator.Config{Self: sharding.Member{Node: "a"}}),
		answers: map[uint64]coordinator.Answer{},
		away:    map[sharding.NodeID]bool{},
	}
}

// file gives a configuration with one type, ledger.
func file(strategy string) *config.Config {
	c := config.Default()
	entry := config.DefaultType()
	entry.Name, entry.Strategy = "ledger", strategy
	c.Types = []config.Type{entry}
	return c
}

// add starts a node. The first one makes the cluster, which takes its strategy.
func (w *town) add(name sharding.NodeID, cfg *config.Config) *resident {
	w.t.Helper()
	r, err := w.tryAdd(name, cfg)
	require.NoError(w.t, err)
	return r
}

func (w *town) tryAdd(name sharding.NodeID, cfg *config.Config) (*resident, error) {
	w.t.Helper()
	dir := w.t.TempDir()
	var builtins [][]byte
	for _, name := range strategies.Names() {
		wasm, _, _ := strategies.Builtin(name)
		builtins = append(builtins, wasm)
	}
	store, err := modules.Open(filepath.Join(dir, "modules"), modules.SetOf(builtins...))
	require.NoError(w.t, err)
	rt, err := host.NewRuntime(context.Background(), host.Options{CacheDir: cacheDir})
	require.NoError(w.t, err)
	n := byte(len(w.all()) + 1)
	r := &resident{
		town:    w,
		self:    sharding.Member{Node: name, Incarnation: sharding.Incarnation{n}},
		server:  sharding.Incarnation{n, n},
		reloads: make(chan *config.Config, 1),
		counts:  map[FileOutcome]int{},
	}
	log := slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	shared, err := registry.New(registry.Config{
		Node: name, Types: cfg.Types, Store: store, Cluster: r, BuiltinName: strategies.NameOf, Logger: log,
	})
	require.NoError(w.t, err)
	previous, err := datadir.OpenPreviousConfig(dir, time.Now, log)
	require.NoError(w.t, err)
	r.Service = New(Config{
		Node:        name,
		Server:      r.server,
		File:        cfg,
		Reloads:     r.reloads,
		Cluster:     r,
		Log:         r,
		Registry:    shared,
		Runtime:     rt,
		BuiltinName: strategies.NameOf,
		ReleaseFile: filepath.Join(dir, "builtins"),
		Histories:   func(context.Context) []datadir.History { return nil },
		Previous:    previous,
		Patience:    patience,
		Count:       r.count,
		Refuse:      func(config.Type, *problem.Error) { log.Error("the node ends") },
		Logger:      log,
	})
	w.t.Cleanup(func() {
		assert.NoError(w.t, r.Close())
		assert.NoError(w.t, rt.Close(context.Background()))
		// A voter beyond the majority may still be storing a module.
		assert.Eventually(w.t, func() bool { return os.RemoveAll(dir) == nil }, time.Minute, time.Millisecond)
	})
	spec, err := r.Start(w.t.Context(), cfg.Types[0])
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes = append(w.nodes, r)
	if n == 1 {
		w.found()
	}
	filed := session.StrategyFiled{Strategy: spec, Findings: PolicyOf(cfg.Types[0])}
	filed.TypeOffer = r.files.types[0].typeOffer()
	if w.offers {
		filed.TypeOffer = r.Offer(w.region)
	}
	if filed.Offer != session.Undecided {
		r.register(filed)
	}
	return r, nil
}

// found makes the cluster, whose first node leads.
func (w *town) found() {
	version := uint8(protocol.Version)
	if w.upgrading.Load() {
		version--
	}
	w.step(coordinator.Elected{Term: 1})
	w.step(coordinator.BarrierDone{Term: 1})
	w.step(coordinator.Requested{Request: coordinator.CreateCluster{Body: protocol.CreateCluster{
		ClusterID: sharding.Incarnation{99},
		Settings:  protocol.Settings{LeaseTTL: 5000},
		Version:   version,
	}}})
}

// register does what the session does. The caller holds town.mu.
func (r *resident) register(f session.StrategyFiled) {
	g := r.town.region
	g.Strategy, g.Findings, g.Rejection = f.Strategy, f.Findings, f.Rejection
	g.Hosts = f.Offer == session.Offered
	g.Findings.Enforce = g.Findings.Enforce || f.EnforcesByDefault
	m := &protocol.Register{Info: protocol.NodeInfo{MaxWire: protocol.Version}, Regions: []protocol.RegionInfo{g}}
	if g.Persistence != "" {
		m.Info.Store = r.server
	}
	r.town.step(coordinator.Received{From: r.self, Message: m})
}

func (w *town) offered() []offered {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.history)
}

// step gives the coordinator one event, and carries out what comes of it. The caller holds mu.
func (w *town) step(ev coordinator.Event) {
	todo := w.machine.Step(1, ev)
	for len(todo) > 0 {
		next := todo[0]
		todo = todo[1:]
		switch c := next.(type) {
		case coordinator.Propose:
			todo = append(todo, w.machine.Step(1, coordinator.Committed{Index: w.next(), Term: 1, Entry: c.Entry})...)
		case coordinator.Answer:
			w.answers[c.ID] = c
		case coordinator.PrepareStrategy:
			for _, r := range w.nodes {
				r.Prepare(c.Type, c.Spec)
			}
		case coordinator.PrepareShadow:
			for _, r := range w.nodes {
				r.PrepareShadow(c.Type, c.Spec)
			}
		}
	}
}

// next is the index of the next entry in the log. The caller holds mu.
func (w *town) next() uint64 {
	w.index++
	return w.index
}

func (w *town) all() []*resident {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.nodes)
}

// goAway makes nodes unreachable for the others; without names all are back.
func (w *town) goAway(names ...sharding.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.away)
	for _, name := range names {
		w.away[name] = true
	}
}

func (w *town) isAway(name sharding.NodeID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.away[name]
}

// Stands implements Cluster, as do the following.
func (r *resident) Stands() bool     { return true }
func (r *resident) Stopping() bool   { return false }
func (r *resident) Registered() bool { return true }
func (r *resident) Activated() bool  { return !r.town.upgrading.Load() }

func (r *resident) Version() uint8 {
	if r.Activated() {
		return protocol.Version
	}
	return protocol.Version - 1
}

func (r *resident) Filed(filed session.StrategyFiled) {
	r.town.mu.Lock()
	defer r.town.mu.Unlock()
	now, _ := r.town.machine.State().Strategy("ledger")
	r.town.history = append(r.town.history, offered{filed.Offer, now.Seq})
	r.register(filed)
}

func (r *resident) AskLeader(ctx context.Context, method string, body []byte) ([]byte, error) {
	leader := r.town.all()[0]
	if leader != r && (r.town.isAway(leader.self.Node) || r.town.isAway(r.self.Node)) {
		return nil, &problem.Error{Kind: problem.Unavailable, Detail: "no coordinator can be reached"}
	}
	if method == CallPropose && r.town.refuses.Load() {
		return nil, &problem.Error{Kind: problem.RefusedStrategy, Detail: "the leader refuses it"}
	}
	return leader.Serve(ctx, method, body)
}

func (r *resident) AskMember(_ context.Context, to sharding.Member, method string, body []byte) ([]byte, error) {
	all := r.town.all()
	i := slices.IndexFunc(all, func(o *resident) bool { return o.self == to })
	if i < 0 || r.town.isAway(to.Node) || r.town.isAway(r.self.Node) {
		return nil, fmt.Errorf("%s is away", to)
	}
	return all[i].registry.Serve(method, body, true)
}

func (r *resident) Others() (out []registry.Peer) {
	for _, o := range r.town.all() {
		if o != r && !r.town.isAway(o.self.Node) {
			out = append(out, registry.Peer{Member: o.self, Server: o.server})
		}
	}
	return out
}

// Leads implements Log, as do the following.
func (r *resident) Leads() error {
	if r != r.town.all()[0] {
		return fmt.Errorf("%s does not lead", r.self)
	}
	return nil
}

func (r *resident) View(f func(*coordinator.Machine)) {
	r.town.mu.Lock()
	defer r.town.mu.Unlock()
	f(r.town.machine)
}

func (r *resident) Voters() (out []sharding.Incarnation, err error) {
	for _, o := range r.town.all() {
		out = append(out, o.server)
	}
	return out, nil
}

func (r *resident) Order(_ context.Context, change coordinator.Request) error {
	r.town.mu.Lock()
	defer r.town.mu.Unlock()
	id := r.town.index + 1
	r.town.step(coordinator.Requested{ID: id, Request: change})
	if a := r.town.answers[id]; a.Err != "" {
		return &problem.Error{Kind: problem.Conflict, Detail: a.Err}
	}
	return nil
}

func (r *resident) Answer(ev coordinator.Event) {
	r.town.mu.Lock()
	defer r.town.mu.Unlock()
	r.town.step(ev)
}

func (r *resident) count(_ sharding.TypeName, o FileOutcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[o]++
}

// watch has the node watch its files until the test ends.
func (r *resident) watch() {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.WatchFiles(ctx)
	}()
	r.town.t.Cleanup(func() {
		stop()
		<-done
	})
}

// now is the ledger's strategy.
func (r *resident) now() Status {
	r.town.t.Helper()
	s, err := r.town.all()[0].Of(r.town.t.Context(), "ledger")
	require.NoError(r.town.t, err)
	return s
}

func (r *resident) awaitCount(o FileOutcome, want int) {
	r.town.t.Helper()
	require.Eventually(r.town.t, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.counts[o] >= want
	}, patience, poll, "%s has not counted %d %s", r.self, want, o)
}

func (r *resident) awaitDigest(want digest.Digest) {
	r.town.t.Helper()
	require.Eventually(r.town.t, func() bool { return r.now().Spec.Digest == want }, patience, poll)
}

// small is a module that behaves well, and is compiled in no time.
var small = filepath.Join("..", "..", "..", "host", "testdata", "attack", "well-behaved.wasm")

// variant gives that module with a custom section: other bytes, the same behaviour.
func variant(t *testing.T, n byte) []byte {
	t.Helper()
	wasm, err := os.ReadFile(small)
	require.NoError(t, err)
	return append(wasm, 0, 3, 1, 'v', n)
}

// put writes a file as careful writers do: beside, then renamed into its place.
func put(t *testing.T, path string, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path+".new", data, 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

// logBuffer is a log that may be read while it is written.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) contains(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.b.String(), text)
}
