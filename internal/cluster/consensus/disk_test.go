package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// room is a disk that may be full: for new files, for what is appended to those there are, for their index. And it may
// hang.
type room struct {
	create, append, index atomic.Bool

	hangs atomic.Pointer[chan struct{}] // closed when the disk goes on; nil: it does not hang
	lost  atomic.Bool                   // what it hung on when it goes on never gets there
}

func (r *room) set(full bool) { r.create.Store(full); r.append.Store(full); r.index.Store(full) }

// hang lets every write wait until goOn is called.
func (r *room) hang() (goOn func()) {
	until := make(chan struct{})
	r.hangs.Store(&until)
	return func() { r.hangs.Store(nil); close(until) }
}

// write waits while the disk hangs, and fails if it is full.
func (r *room) write(full *atomic.Bool) error {
	if until := r.hangs.Load(); until != nil {
		<-*until
		if r.lost.Load() {
			return &os.PathError{Op: "write", Path: "x", Err: syscall.EIO}
		}
	}
	if full.Load() {
		return &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}
	}
	return nil
}

type tightFiles struct {
	types.SegmentFiler
	*room
}

func (f tightFiles) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	if err := f.write(&f.create); err != nil {
		return nil, err
	}
	w, err := f.SegmentFiler.Create(info)
	return tightFile{w, f.room}, err
}

func (f tightFiles) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	return tightFile{w, f.room}, nil
}

type tightFile struct {
	types.SegmentWriter
	*room
}

func (f tightFile) Append(entries []types.LogEntry) error {
	if err := f.write(&f.append); err != nil {
		return err
	}
	return f.SegmentWriter.Append(entries)
}

func (f tightFile) ForceSeal() (uint64, error) {
	if err := f.write(&f.append); err != nil {
		return 0, err
	}
	return f.SegmentWriter.ForceSeal()
}

type tightIndex struct {
	types.MetaStore
	*room
}

func (i tightIndex) CommitState(s types.PersistentState) error {
	if err := i.write(&i.index); err != nil {
		return err
	}
	return i.MetaStore.CommitState(s)
}

func (i tightIndex) SetStable(key, value []byte) error {
	if err := i.write(&i.index); err != nil {
		return err
	}
	return i.MetaStore.SetStable(key, value)
}

func (r *room) config(c Config) Config {
	c.SegmentSize = 4096 // some thirty entries of the tests
	c.files = func(f types.SegmentFiler) types.SegmentFiler { return tightFiles{f, r} }
	c.index = func(m types.MetaStore) types.MetaStore { return tightIndex{m, r} }
	return c
}

// openStore opens the log alone, as it is while raft runs. No snapshot covers any of it.
func openStore(t *testing.T, dir string, r *room) *Plane {
	t.Helper()
	p := newStore(t, r)
	require.NoError(t, p.startStore(dir))
	return p
}

func newStore(t *testing.T, r *room) *Plane {
	p := &Plane{cfg: r.config(Config{Fatal: func(err error) { t.Error(err) }})}
	p.ctx, p.cancel = context.WithCancel(t.Context())
	p.faults = newFaults(slog.New(slog.DiscardHandler), 10*time.Second, p.ctx.Done())
	return p
}

func (p *Plane) startStore(dir string) error {
	p.cfg.Dir = dir
	if err := p.openLog(dir, hclog.NewNullLogger()); err != nil {
		return err
	}
	p.log.covered = func() (uint64, error) { return 0, nil }
	p.log.committed = func() uint64 { return 0 }
	p.log.live.Store(true)
	p.disk.run()
	return nil
}

func entriesOf(from uint64, terms ...uint64) (out []*raft.Log) {
	for i, term := range terms {
		out = append(out, &raft.Log{
			Index: from + uint64(i),
			Term:  term,
			Type:  raft.LogNoop,
			Data:  bytes.Repeat([]byte{byte(term)}, 60),
		})
	}
	return out
}

// modelLog is what a log must hold: the terms of the entries from first on.
type modelLog struct {
	first uint64
	terms []uint64
}

func (m modelLog) clone() modelLog { return modelLog{m.first, slices.Clone(m.terms)} }
func (m modelLog) next() uint64    { return m.first + uint64(len(m.terms)) }

// differs compares a log with the model.
func (m modelLog) differs(l raft.LogStore) error {
	first, err := l.FirstIndex()
	last, err2 := l.LastIndex()
	if err = errors.Join(err, err2); err != nil {
		return err
	}
	if len(m.terms) == 0 {
		if first != 0 || last != 0 {
			return fmt.Errorf("log of %d–%d, want an empty one", first, last)
		}
		return nil
	}
	if first != m.first || last != m.next()-1 {
		return fmt.Errorf("log of %d–%d, want %d–%d", first, last, m.first, m.next()-1)
	}
	for i, term := range m.terms {
		var e raft.Log
		if err := l.GetLog(m.first+uint64(i), &e); err != nil || e.Term != term {
			return fmt.Errorf("entry %d: term %d, %w; want term %d", m.first+uint64(i), e.Term, err, term)
		}
	}
	return nil
}

// The log keeps what it has acknowledged whatever the disk refuses or leaves unanswered meanwhile, goes on
// as soon as that is over, and starts again after kill -9 at any point. It is held against a model through appends,
// truncations at both ends, ends that are replaced, and files that fill up while there is no room for the next.
func TestLogOnABadDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	seen := map[string]int{}
	for seed := range uint64(15) {
		synctest.Test(t, func(t *testing.T) { (&badDisk{t: t, seed: seed, seen: seen}).run() })
	}
	for what, atLeast := range map[string]int{
		"refused":                50,
		"no answer":              10,
		"replaced at last":       10,
		"killed while replacing": 5,
	} {
		assert.Greater(t, seen[what], atLeast, what)
	}
}

// badDisk is one seed of TestLogOnABadDisk.
type badDisk struct {
	t    *testing.T
	seed uint64
	seen map[string]int // how often the seeds have met with what

	rnd  *rand.Rand
	disk *room
	dir  string
	p    *Plane
	log  modelLog // as raft knows it
	// after is what a kill may bring back instead: deletions need not be on disk before the next append, and what was
	// given up may be.
	after   []modelLog
	history []string
}

func (b *badDisk) say(format string, args ...any) string {
	b.history = append(b.history, fmt.Sprintf(format, args...))
	return fmt.Sprintf("seed %d: %v", b.seed, b.history)
}

func (b *badDisk) run() {
	b.rnd, b.disk, b.dir, b.log = rand.New(rand.NewPCG(b.seed, 1)), &room{}, b.t.TempDir(), modelLog{first: 1}
	b.p = openStore(b.t, b.dir, b.disk)
	for step := range 120 {
		terms := slices.Repeat([]uint64{uint64(step + 1)}, 1+b.rnd.IntN(8))
		switch b.rnd.IntN(12) {
		case 0, 1:
			b.disk.create.Store(b.rnd.IntN(2) == 0)
			b.disk.index.Store(b.rnd.IntN(2) == 0)
			b.disk.append.Store(b.rnd.IntN(4) == 0)
			b.say("full: create %v index %v append %v",
				b.disk.create.Load(), b.disk.index.Load(), b.disk.append.Load())
		case 2:
			b.kill()
		case 3:
			b.replace(terms)
		case 4:
			b.compact()
		case 5:
			b.hang(terms)
		default:
			b.append(terms)
		}
		b.p.disk.mu.Lock()
		if b.p.disk.pending == nil && b.p.log.truncatedFrom.Load() == 0 {
			b.after = nil
		}
		b.p.disk.mu.Unlock()
		require.NoError(b.t, b.log.differs(b.p.log), b.say("step %d", step))
	}
	b.disk.set(false)
	b.append([]uint64{7})
	b.kill()
	require.NoError(b.t, b.p.closeLog())
	b.p.cancel()
}

// kill is kill -9, and there is room when it starts again.
func (b *badDisk) kill() {
	b.p.cancel()
	synctest.Wait()
	require.NoError(b.t, b.p.closeLog())
	b.disk.set(false)
	b.p = openStore(b.t, b.dir, b.disk)
	msg := b.say("kill")
	err := b.log.differs(b.p.log)
	for _, other := range b.after {
		if err == nil {
			break
		}
		if err = other.differs(b.p.log); err == nil {
			b.log = other
		}
	}
	require.NoError(b.t, err, msg)
	b.after = nil
}

func (b *badDisk) append(terms []uint64) {
	err := b.p.log.StoreLogs(entriesOf(b.log.next(), terms...))
	msg := b.say("append %d at %d: %v", len(terms), b.log.next(), err)
	if err == nil {
		b.log.terms = append(b.log.terms, terms...)
		b.after = nil // also where the log goes on to its next file by now, and the index waits for room
		require.NoError(b.t, b.p.Fault(), msg)
		return
	}
	b.seen["refused"]++
	require.ErrorIs(b.t, err, syscall.ENOSPC, msg)
	require.ErrorContains(b.t, b.p.Fault(), "no space left", msg)
}

// replace is a new leader's: the log's last entries go, and others come in their place. Without room the append waits,
// until there is or until a kill.
func (b *badDisk) replace(terms []uint64) {
	if len(b.log.terms) < 2 {
		return
	}
	before, from := b.log.clone(), b.log.first+1+b.rnd.Uint64N(uint64(len(b.log.terms)-1))
	err := b.p.log.DeleteRange(from, b.log.next()-1)
	b.say("delete %d–: %v", from, err)
	if err != nil {
		return
	}
	b.log.terms = b.log.terms[:from-b.log.first]
	b.after = append(b.after, before)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := b.p.log.StoreLogs(entriesOf(from, terms...)); err != nil {
			b.t.Error(b.say("replace: %v", err))
		}
	}()
	synctest.Wait()
	select {
	case <-done:
		b.say("replace %d at %d", len(terms), from)
	default:
		require.ErrorContains(b.t, b.p.Fault(), "no space left", b.say("replace %d at %d waits", len(terms), from))
		if b.rnd.IntN(3) == 0 {
			b.seen["killed while replacing"]++
			b.kill()
			return
		}
		b.seen["replaced at last"]++
		b.disk.set(false)
		<-done
	}
	b.log.terms = append(b.log.terms, terms...)
	b.after = nil
}

// compact is what follows a snapshot.
func (b *badDisk) compact() {
	if len(b.log.terms) < 2 {
		return
	}
	before, to := b.log.clone(), b.log.first+b.rnd.Uint64N(uint64(len(b.log.terms)-1))
	err := b.p.log.DeleteRange(b.log.first, to)
	b.say("delete –%d: %v", to, err)
	if err == nil {
		b.log.terms, b.log.first = b.log.terms[to+1-b.log.first:], to+1
		b.after = append(b.after, before)
	}
}

// hang is an append that the disk does not answer in time. When it answers at last, raft has given the entries up.
func (b *badDisk) hang(terms []uint64) {
	synctest.Wait() // the log has gone on to its next file, if the last append has filled one
	goOn := b.disk.hang()
	err := b.p.log.StoreLogs(entriesOf(b.log.next(), terms...))
	msg := b.say("append %d at %d: %v", len(terms), b.log.next(), err)
	require.ErrorIs(b.t, err, errNoAnswer, msg)
	require.ErrorIs(b.t, b.p.Fault(), errNoAnswer, msg)
	began := time.Now()
	require.ErrorIs(b.t, b.p.log.StoreLogs(entriesOf(b.log.next(), 1)), errNoAnswer, msg)
	require.Equal(b.t, began, time.Now(), "raft waits but once")
	b.seen["no answer"]++
	b.disk.lost.Store(b.rnd.IntN(3) == 0)
	late := b.log.clone()
	late.terms = append(late.terms, terms...)
	if b.rnd.IntN(3) == 0 {
		b.after = append(b.after, late)
		b.p.cancel()
		goOn()
		b.kill()
		return
	}
	b.disk.set(false)
	goOn()
	synctest.Wait()
	require.NoError(b.t, b.log.differs(b.p.log), b.say("it goes on"))
	if !b.disk.lost.Load() {
		require.NoError(b.t, b.p.Fault(), msg)
	}
	b.append(terms)
}

// Kill -9 between the sealing of one file of the log and the start of the next
// leaves a log that goes on. raft-wal alone refuses every entry then.
func TestKilledBetweenFiles(t *testing.T) {
	dir, r := t.TempDir(), &room{}
	p := openStore(t, dir, r)
	p.disk.lenient = false
	m := modelLog{first: 1}
	r.index.Store(true) // the rotation that follows does not happen
	for p.log.StoreLogs(entriesOf(m.next(), 1)) == nil {
		m.terms = append(m.terms, 1)
		require.Less(t, len(m.terms), 1000)
	}
	require.NoError(t, p.closeLog())
	r.set(false)
	p = openStore(t, dir, r)
	require.NoError(t, m.differs(p.log))
	require.NoError(t, p.log.StoreLogs(entriesOf(m.next(), 2)))
	m.terms = append(m.terms, 2)
	require.NoError(t, m.differs(p.log))
	require.NoError(t, p.closeLog())
}

// A log that ends before the snapshot that a leader sent, and could not be
// cleared for want of room, is cleared by the entry after the snapshot.
func TestEntriesAfterASnapshot(t *testing.T) {
	p := openStore(t, t.TempDir(), &room{})
	require.NoError(t, p.log.StoreLogs(entriesOf(1, 1, 1, 1)))
	p.log.covered = func() (uint64, error) { return 99, nil }
	require.NoError(t, p.log.StoreLogs(entriesOf(100, 2, 2)))
	require.NoError(t, modelLog{100, []uint64{2, 2}}.differs(p.log))
	require.NoError(t, p.closeLog())
}

func (s *server) startTight(t *testing.T, r *room) {
	t.Helper()
	s.change = r.config
	start(t, s)
}

// A leader whose disk is full steps down, says why and asks for no vote; another
// leads; nothing that was committed is lost, and once there is room it has everything.
func TestLeaderOnAFullDisk(t *testing.T) { bubble.Test(t, testLeaderOnAFullDisk) }

func testLeaderOnAFullDisk(t *testing.T) {
	rooms := [3]room{}
	servers := threeVoters(t, func(i int, c Config) Config { return rooms[i].config(c) })
	c := &committer{t: t}
	first := c.commit(60, servers...) // several files
	full, others := &rooms[slices.Index(servers, first)], without(servers, first)
	full.set(true)
	first.Post(coordinator.Requested{ID: 1_000_000})
	eventually(t, "another leads", func() bool { return leaderOf(others) != nil })
	c.commit(60, others...)
	eventually(t, "it has stepped down, and says why", func() bool {
		return !first.rec.leads() && first.Fault() != nil
	})
	assert.ErrorContains(t, first.Fault(), "no space left on device")
	assert.NotContains(t, c.committed, uint64(1_000_000), "what was never stored")
	full.set(false)
	eventually(t, "it has all", func() bool { return c.on(first) && first.Fault() == nil })
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// A full disk may still take a vote, which overwrites the last one. A leader that has stepped down for it would then
// win the next election too, since it is the first to know that there is no leader.
func TestFullDiskWinsNoElection(t *testing.T) { bubble.Test(t, testFullDiskWinsNoElection) }

func testFullDiskWinsNoElection(t *testing.T) {
	var full room
	servers := threeVoters(t, func(i int, c Config) Config {
		if i == 0 {
			return full.config(c)
		}
		c.Heartbeat = c.Heartbeat * 5 / 2 // they never time out first
		return c
	})
	c := &committer{t: t}
	first := c.commit(1, servers...)
	full.create.Store(true)
	full.append.Store(true)
	first.Post(coordinator.Requested{ID: 1_000_000})
	eventually(t, "another leads", func() bool { return leaderOf(servers[1:]) != nil })
	c.commit(1, servers[1:]...)
	full.set(false)
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// A voter that refuses entries for a while, as on a full disk, gets them all
// once it takes them again, from the same leader, whose end waits for nobody.
func TestFollowerOnAFullDisk(t *testing.T) { bubble.Test(t, testFollowerOnAFullDisk) }

func testFollowerOnAFullDisk(t *testing.T) {
	var r room
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat = calm
		if i == 2 {
			return r.config(c)
		}
		return c
	})
	leader, follower := servers[0], servers[2]
	var committed []uint64
	for range 20 {
		for i := range 100 {
			r.append.Store(i == 50)
			committed = append(committed, uint64(len(committed)+1))
			leader.Post(coordinator.Requested{ID: committed[len(committed)-1]})
			for len(leader.rec.log()) < len(committed)-3 && leader.rec.leads() { // a few are on their way at a time
				bubble.Sleep(10 * time.Microsecond)
			}
		}
		eventually(t, "all are committed", func() bool { return len(leader.rec.log()) == len(committed) })
		eventually(t, "the follower has all", func() bool { return slices.Equal(committed, follower.rec.log()) })
	}
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// The only voter of a cluster waits for room and leads again; it can be ended meanwhile.
func TestOnlyVoterOnAFullDisk(t *testing.T) {
	r, s := &room{}, &server{id: sharding.Incarnation{1}, dir: t.TempDir()}
	s.startTight(t, r)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	for i := range uint64(40) {
		s.Post(coordinator.Requested{ID: i + 1})
	}
	eventually(t, "entries", func() bool { return len(s.rec.log()) == 40 })
	for round := range 2 {
		r.set(true)
		s.Post(coordinator.Requested{ID: 99})
		eventually(t, "it leads no more", func() bool { return !s.rec.leads() })
		eventually(t, "it cannot even stand for election", func() bool { return s.faults.now[voteFault].Load() != nil })
		assert.Len(t, s.rec.log(), 40)
		if round == 0 {
			r.set(false)
			eventually(t, "it leads again", s.rec.leads)
			eventually(t, "all is well", func() bool { return s.Fault() == nil })
		}
	}
	ended := make(chan error)
	go func() { ended <- s.Close() }()
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(time.Minute):
		t.Fatal("a full disk holds up the end")
	}
	r.set(false)
	s.startTight(t, r)
	eventually(t, "it leads, with all", func() bool { return s.rec.leads() && len(s.rec.log()) == 40 })
	require.NoError(t, s.Close())
}

// A disk that is full at the start ends it, and the error says what to do.
func TestStartOnAFullDisk(t *testing.T) {
	r := &room{}
	r.set(true)
	_, err := Open(r.config(Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}))
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorContains(t, err, "free space")
}

// A snapshot that cannot be written is told, and leaves nothing on a disk that has no room.
func TestSnapshotOnAFullDisk(t *testing.T) {
	dir := t.TempDir()
	left := filepath.Join(dir, "snapshots", "3-4-5"+unfinished)
	require.NoError(t, os.MkdirAll(left, 0o700))
	f := newFaults(slog.New(slog.DiscardHandler), time.Minute, t.Context().Done())
	s, err := openSnapshots(dir, f, hclog.NewNullLogger())
	require.NoError(t, err)
	empty := func(what string) {
		t.Helper()
		found, err := os.ReadDir(s.dir)
		require.NoError(t, err)
		assert.Empty(t, found, what)
	}
	empty("of a process that was killed")
	_, trans := raft.NewInmemTransport("")
	create := func() *snapshotSink {
		t.Helper()
		sink, err := s.Create(1, 7, 2, raft.Configuration{}, 1, trans)
		require.NoError(t, err)
		return sink.(*snapshotSink)
	}
	spoil := func(sink *snapshotSink) { // its description cannot be written
		meta := filepath.Join(s.dir, sink.ID()+unfinished, "meta.json")
		require.NoError(t, os.Remove(meta))
		require.NoError(t, os.Mkdir(meta, 0o700))
	}
	sink := create()
	spoil(sink)
	require.Error(t, sink.Close())
	require.NotNil(t, f.now[snapshotFault].Load())
	require.NoError(t, f.current(), "without a snapshot it can do its work")
	empty("after a failed Close")

	sink = create()
	require.NoError(t, sink.SnapshotSink.(*raft.FileSnapshotSink).Close()) // every write from here on fails
	_, err = io.Copy(sink, bytes.NewReader(make([]byte, 1<<20)))
	require.Error(t, err)
	_ = sink.Cancel()

	require.NoError(t, os.RemoveAll(s.dir))
	require.NoError(t, os.WriteFile(s.dir, nil, 0o600))
	_, err = s.Create(1, 8, 2, raft.Configuration{}, 1, trans)
	require.Error(t, err)
	require.NoError(t, os.Remove(s.dir))
	require.NoError(t, os.Mkdir(s.dir, 0o700))
	require.NotNil(t, f.now[snapshotFault].Load())
	require.NoError(t, create().Close())
	require.Nil(t, f.now[snapshotFault].Load(), "the next one was written")
}
