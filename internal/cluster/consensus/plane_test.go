package consensus

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// recorder is a machine that counts: it remembers what it was told, and proposes a Pause for each Requested.
type recorder struct {
	mu       sync.Mutex
	applied  []uint64 // command sequence numbers, in log order
	term     uint64   // in which it leads, after the barrier; 0: it does not
	failed   int
	ticks    int
	old      bool // an older release, which reads no snapshot
	restores int
}

func (r *recorder) Step(_ sharding.Instant, ev coordinator.Event) []coordinator.Command {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch ev := ev.(type) {
	case coordinator.Elected:
		return []coordinator.Command{coordinator.Barrier{Term: ev.Term}}
	case coordinator.BarrierDone:
		r.term = ev.Term
	case coordinator.Deposed:
		r.term = 0
	case coordinator.Committed:
		r.applied = append(r.applied, ev.Entry.Command.Seq)
	case coordinator.Ticked:
		r.ticks++
	case coordinator.ProposalFailed:
		r.failed++
	case coordinator.Requested:
		entry := entryOf(ev.ID)
		entry.Term = r.term
		return []coordinator.Command{coordinator.Propose{Entry: entry}}
	}
	return nil
}

func entryOf(seq uint64) *protocol.Entry {
	return &protocol.Entry{
		V:         protocol.Version,
		Kind:      protocol.KindSetPaused,
		Command:   protocol.Command{Seq: seq},
		SetPaused: &protocol.SetPaused{On: true},
	}
}

func (r *recorder) Snapshot() ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b []byte
	for _, s := range r.applied {
		b = binary.BigEndian.AppendUint64(b, s)
	}
	return b, nil
}

func (r *recorder) Restore(b []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restores++
	if r.old {
		return errors.New("version 2, this build reads 1 to 1")
	}
	r.applied = nil
	for ; len(b) >= 8; b = b[8:] {
		r.applied = append(r.applied, binary.BigEndian.Uint64(b))
	}
	return nil
}

func (r *recorder) log() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]uint64(nil), r.applied...)
}

func (r *recorder) leads() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.term != 0 }

// tcp is a stream layer on real sockets.
type tcp struct{ net.Listener }

func (tcp) DialRaft(ctx context.Context, _ sharding.Incarnation, address string) (net.Conn, error) {
	return reach.OS.Dial(ctx, address)
}

// onNetwork is a stream layer on the network of a test.
type onNetwork struct {
	net.Listener
	network reach.Network
}

func (s onNetwork) DialRaft(ctx context.Context, _ sharding.Incarnation, address string) (net.Conn, error) {
	return s.network.Dial(ctx, address)
}

type server struct {
	*Plane
	rec     *recorder
	id      sharding.Incarnation
	addr    string
	dir     string
	change  func(Config) Config
	old     bool  // it is an older release than that which wrote its snapshots
	refusal error // then, of Open
}

func start(t *testing.T, s *server) {
	t.Helper()
	addr := s.addr
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	l := bubble.Listen(t, addr)
	s.addr = l.Addr().String()
	s.rec = &recorder{old: s.old}
	cfg := Config{
		Dir:          s.dir,
		Server:       s.id,
		Address:      s.addr,
		Stream:       onNetwork{l, bubble.Network(t, "raft")},
		Machine:      s.rec,
		Now:          bubble.Clock(t),
		Do:           func(coordinator.Command) {},
		Fatal:        func(err error) { t.Error(err) },
		Logger:       slog.New(slog.DiscardHandler),
		Heartbeat:    200 * time.Millisecond,
		VoterGrace:   300 * time.Millisecond,
		ConfirmReady: func(context.Context, Server, uint64) bool { return true },
		Answers:      func(context.Context, Server, uint64) bool { return true },
		diskTimeout:  time.Minute, // a busy machine's disk does not hang
	}
	if s.change != nil {
		cfg = s.change(cfg)
	}
	var err error
	s.Plane, err = Open(cfg)
	if s.old {
		l.Close()
		require.Error(t, err)
		s.refusal = err
		return
	}
	require.NoError(t, err)
}

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	require.Eventually(t, f, time.Minute, 10*time.Millisecond, what)
}

// calm is a heartbeat with which the first leader leads all the while, on a busy machine too.
const calm = 2 * time.Second

// knownAs is what membership tells of servers that are up.
func knownAs(servers ...*server) (known []Server) {
	for _, s := range servers {
		known = append(known, Server{ID: s.id, Address: s.addr, Up: true, Registered: true})
	}
	return known
}

func tell(known []Server, servers ...*server) {
	for _, s := range servers {
		s.SetKnown(known)
	}
}

func leaderOf(servers []*server) *server {
	for _, s := range servers {
		if s.rec.leads() {
			return s
		}
	}
	return nil
}

// threeVoters starts three servers that vote. The first one leads, for as long as its heartbeat lets it.
func threeVoters(t *testing.T, change func(i int, c Config) Config) []*server {
	t.Helper()
	servers := make([]*server, 3)
	for i := range servers {
		servers[i] = &server{
			id:     sharding.Incarnation{byte(i + 1)},
			dir:    t.TempDir(),
			change: func(c Config) Config { return change(i, c) },
		}
		start(t, servers[i])
	}
	require.NoError(t, servers[0].Bootstrap(t.Context()))
	eventually(t, "first leader", servers[0].rec.leads)
	awaitVoters(t, servers...)
	return servers
}

// awaitVoters tells servers of one another until three of them vote.
func awaitVoters(t *testing.T, servers ...*server) {
	t.Helper()
	eventually(t, "three voters", func() bool {
		tell(knownAs(servers...), servers...)
		leader := leaderOf(servers)
		if leader == nil {
			return false
		}
		voters, err := leader.VoterIDs()
		return err == nil && len(voters) == 3
	})
}

// A cluster starts with one voter, grows to three, survives its leader's death, replaces a dead
// voter by a spare, and a server that comes back has everything. All servers apply the same log.
func TestPlaneLife(t *testing.T) { bubble.Test(t, testPlaneLife) }

func testPlaneLife(t *testing.T) {
	servers := make([]*server, 4)
	for i := range servers {
		servers[i] = &server{id: sharding.Incarnation{byte(i + 1)}, dir: t.TempDir()}
		start(t, servers[i])
	}
	require.False(t, servers[0].HasState())
	require.NoError(t, servers[0].Bootstrap(t.Context()))
	require.Error(t, servers[0].Bootstrap(t.Context()), "only once")
	eventually(t, "first leader", servers[0].rec.leads)
	awaitVoters(t, servers...)

	c := &committer{t: t}
	dead := c.commit(20, servers...)
	for _, s := range servers {
		eventually(t, "every server, the spare too, applies all", func() bool { return c.on(s) })
	}

	require.NoError(t, dead.raft.Snapshot().Error())
	require.NoError(t, dead.Close())
	died, alive := time.Now(), without(servers, dead)
	c.commit(1, alive...)
	eventually(t, "the spare replaces the dead voter", func() bool {
		gone := Server{ID: dead.id, Address: dead.addr, Gone: time.Since(died)}
		tell(append(knownAs(alive...), gone), alive...)
		leader := leaderOf(alive)
		if leader == nil {
			return false
		}
		voters, err := leader.VoterIDs()
		return err == nil && len(voters) == 3 && !slices.Contains(voters, dead.id)
	})

	start(t, dead) // from its snapshot and log, at the same address
	eventually(t, "the one that came back has all", func() bool {
		tell(knownAs(servers...), servers...)
		return c.on(dead)
	})
	var old *server
	eventually(t, "leadership moves", func() bool {
		leader := leaderOf(servers)
		if leader == nil || old != nil && leader != old {
			return leader != nil && !old.rec.leads()
		}
		old = leader
		_ = leader.TransferLeadership(t.Context()) // it fails where the other one is not quick enough
		return false
	})
	c.commit(1, servers...)
	for _, s := range servers {
		require.NoError(t, s.Close())
		assert.False(t, s.View(func() { t.Error("runs after Close") }))
	}
}

// silentStream has connections on which nothing arrives any more once silent is set, and that no deadline ends.
type silentStream struct {
	StreamLayer
	silent *atomic.Bool
}

type silentConn struct {
	net.Conn
	silent *atomic.Bool
}

func (s silentStream) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	c, err := s.StreamLayer.DialRaft(ctx, to, address)
	return silentConn{c, s.silent}, err
}

func (c silentConn) Write(b []byte) (int, error) {
	if c.silent.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (silentConn) SetDeadline(time.Time) error { return nil }

// A server that ends waits for no answer of others, which may have no power any more.
func TestEndWaitsForNoPeer(t *testing.T) { bubble.Test(t, testEndWaitsForNoPeer) }

func testEndWaitsForNoPeer(t *testing.T) {
	var silent atomic.Bool
	servers := threeVoters(t, func(_ int, c Config) Config { c.Stream = silentStream{c.Stream, &silent}; return c })
	leader := (&committer{t: t}).commit(1, servers...)
	silent.Store(true)
	leader.Post(coordinator.Requested{ID: 2})
	eventually(t, "it has heard nobody for a while", func() bool { return !leader.rec.leads() })
	ended := make(chan error)
	go func() {
		for _, s := range servers {
			ended <- s.Close()
		}
	}()
	for range servers {
		select {
		case err := <-ended:
			require.NoError(t, err)
		case <-time.After(time.Minute):
			t.Fatal("an answer that never comes holds up the end")
		}
	}
}

// A proposal to a server that does not lead fails, and the machine is told.
func TestProposalFails(t *testing.T) { bubble.Test(t, testProposalFails) }

func testProposalFails(t *testing.T) {
	s := &server{id: sharding.Incarnation{1}, dir: t.TempDir()}
	start(t, s)
	defer s.Close()
	s.Post(coordinator.Requested{ID: 1})
	eventually(t, "ProposalFailed", func() bool { s.rec.mu.Lock(); defer s.rec.mu.Unlock(); return s.rec.failed == 1 })
}

// A log whose files are rotten is an error that names the place and the next step, and the files stay.
func TestDamagedLogIsNamed(t *testing.T) {
	dir := t.TempDir()
	meta := filepath.Join(dir, "wal", "wal-meta.db")
	require.NoError(t, os.Mkdir(filepath.Dir(meta), 0o700))
	rotten := bytes.Repeat([]byte("rotten"), 2000)
	require.NoError(t, os.WriteFile(meta, rotten, 0o600))
	_, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	require.ErrorContains(t, err, filepath.Dir(meta))
	require.ErrorContains(t, err, "restore data_dir")
	left, err := os.ReadFile(meta)
	require.NoError(t, err)
	assert.Equal(t, rotten, left)
}

// A server that was forgotten while it was dead and comes back with its old log ends no
// leader's term and votes for nobody, until it is taken in again; then it catches up.
func TestForgottenServerComesBack(t *testing.T) { bubble.Test(t, testForgottenServerComesBack) }

func testForgottenServerComesBack(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { c.Heartbeat = calm; return c })
	leader, lost := servers[0], servers[2]
	c := &committer{t: t}
	c.commit(1, leader)
	eventually(t, "the lost one has it", func() bool { return c.on(lost) })

	require.NoError(t, lost.Close())
	tell(knownAs(servers[:2]...), servers[:2]...)
	require.NoError(t, leader.Remove(t.Context(), lost.id))
	c.commit(5, leader)
	term := leader.Term()

	// The leader tries once more to tell it that it is out, and not at its new address: so it takes itself for a voter.
	lost.addr = ""
	var log lockedBuffer
	lost.change = func(c Config) Config {
		c.Heartbeat = calm / 20
		c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		return c
	}
	start(t, lost)
	eventually(t, "it asks for votes in vain, again and again", func() bool {
		return log.count("pre-vote campaign failed") >= 10
	})
	c.commit(5, leader)
	require.Equal(t, term, leader.Term(), "a forgotten server has ended the leader's term")
	assert.Empty(t, lost.rec.log(), "it is told nothing")
	configured, err := leader.latestServers()
	require.NoError(t, err)
	for _, s := range configured {
		assert.NotEqual(t, lost.id, s.ID)
	}

	eventually(t, "it is taken in again", func() bool {
		tell(knownAs(servers...), servers...)
		return c.on(lost)
	})
	assert.Equal(t, term, leader.Term())
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// A peer's message is dealt with before its next one is read: who floods keeps nobody's queue full but its own.
func TestHandleWaitsForTheMachine(t *testing.T) { bubble.Test(t, testHandleWaitsForTheMachine) }

func testHandleWaitsForTheMachine(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	defer s.Close()
	gate, busy, handled := make(chan struct{}), make(chan struct{}), make(chan struct{})
	go s.View(func() { close(busy); <-gate })
	<-busy
	go func() { s.Handle(coordinator.BarrierDone{Term: 7}); close(handled) }()
	require.Eventually(t, func() bool { return s.inbox.Len() > 0 }, 10*time.Second, time.Millisecond)
	select {
	case <-handled:
		t.Fatal("it did not wait")
	default:
	}
	close(gate)
	<-handled
	assert.True(t, s.rec.leads())
}

// A release that cannot read the newest snapshot says so and runs on none
// before it, which would be another state than the others' (I9).
func TestNewerSnapshotIsRefused(t *testing.T) { bubble.Test(t, testNewerSnapshotIsRefused) }

func testNewerSnapshotIsRefused(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	for i := range uint64(2) { // two snapshots
		s.Post(coordinator.Requested{ID: i + 1})
		eventually(t, "an entry", func() bool { return len(s.rec.log()) == int(i)+1 })
		require.NoError(t, s.raft.Snapshot().Error())
	}
	require.NoError(t, s.Close())

	s.old = true
	var told []error
	s.change = func(c Config) Config { c.Fatal = func(err error) { told = append(told, err) }; return c }
	start(t, s)
	assert.ErrorContains(t, s.refusal, "snapshot cannot be read by this release: version 2, this build reads 1 to 1; "+
		"run the release that wrote it")
	assert.Len(t, told, 1)
	assert.Equal(t, 1, s.rec.restores, "the older snapshot is not tried")

	s.old, s.change = false, nil
	start(t, s)
	eventually(t, "the release that wrote it goes on", func() bool { return len(s.rec.log()) == 2 })
	require.NoError(t, s.Close())
}

// A machine that was busy for long gets one tick, not all those that it missed:
// it would never catch up with ticks that take longer than their interval.
func TestTicksDoNotPileUp(t *testing.T) { bubble.Test(t, testTicksDoNotPileUp) }

func testTicksDoNotPileUp(t *testing.T) {
	s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
	start(t, s)
	gate, busy := make(chan struct{}), make(chan struct{})
	go s.View(func() { close(busy); <-gate })
	<-busy
	for range 100 {
		s.tick()
	}
	assert.LessOrEqual(t, s.inbox.Len(), 1)
	close(gate)
	eventually(t, "ticks go on", func() bool { s.rec.mu.Lock(); defer s.rec.mu.Unlock(); return s.rec.ticks > 2 })
	require.NoError(t, s.Close())
}

// A server with a wiped disk, at the address of the one that it was, takes nothing and votes for nobody
// in that one's name: it knows neither what that one had acknowledged nor whom it had voted for.
func TestWipedServerIsNotTakenForItsPredecessor(t *testing.T) {
	bubble.Test(t, testWipedServerIsNotTakenForItsPredecessor)
}

func testWipedServerIsNotTakenForItsPredecessor(t *testing.T) {
	servers := threeVoters(t, func(_ int, c Config) Config { return c })
	leader := (&committer{t: t}).commit(1, servers...)
	former, third := without(servers, leader)[0], without(servers, leader)[1]
	require.NoError(t, former.Close())
	var log lockedBuffer
	wiped := &server{id: sharding.Incarnation{9}, dir: t.TempDir(), addr: former.addr, change: func(c Config) Config {
		c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		return c
	}}
	start(t, wiped)
	const refused = "intended for another server"
	eventually(t, "the leader seeks the former one there", func() bool { return log.count(refused) > 0 })
	require.NoError(t, leader.Close()) // now the third one seeks votes
	eventually(t, "it leads no more, if it did", func() bool {
		return third.raft.State() != raft.Leader && !third.rec.leads()
	})
	seen := log.count(refused)
	eventually(t, "it seeks votes there, for several elections", func() bool {
		return log.count(refused) >= seen+5 || third.rec.leads()
	})
	require.False(t, third.rec.leads(), "elected by a vote in another's name")
	require.False(t, wiped.HasState())
	require.NoError(t, third.Close())
	require.NoError(t, wiped.Close())
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}
func (l *lockedBuffer) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Count(l.b.Bytes(), []byte(s))
}
