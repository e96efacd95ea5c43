package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Machine is the coordinator's pure machine.
type Machine interface {
	Step(at sharding.Instant, ev coordinator.Event) []coordinator.Command
	Snapshot() ([]byte, error)
	Restore([]byte) error
}

// StreamLayer provides raft's connections. The transport authenticates each of them.
type StreamLayer interface {
	net.Listener
	// DialRaft connects to a server, wherever it is now; address is where raft's log has it.
	DialRaft(ctx context.Context, server sharding.Incarnation, address string) (net.Conn, error)
}

// Config opens a Plane.
type Config struct {
	Dir     string               // in data_dir
	Server  sharding.Incarnation // UUID from data_dir
	Address string               // transport address that others reach
	Stream  StreamLayer
	Machine Machine
	Now     func() sharding.Instant // CLOCK_BOOTTIME
	// Do runs one command of the machine, other than Propose, Barrier and TransferLeadership. It is called by the
	// goroutine that steps the machine, one command at a time and in order. It must not block.
	Do func(coordinator.Command)
	// Fatal is called with the reason why this server cannot continue. The node must then stop.
	Fatal  func(error)
	Logger *slog.Logger
	// Heartbeat is raft's heartbeat and election time-out, default 1 s; the leader lease is half of it.
	Heartbeat time.Duration
	// VoterGrace is how long a voter may be down before a spare replaces it; default 10 s.
	VoterGrace time.Duration
	// SegmentSize is the size of the log's files; 0 takes the library's default.
	SegmentSize int
	// BeforeWrite, if set, runs before each change of the log, term or vote. Tests imitate a slow disk with it.
	BeforeWrite func()
	// Wall is the time of day; default time.Now.
	Wall func() time.Time
	// files and index take the place of the log's files, in tests.
	files func(types.SegmentFiler) types.SegmentFiler
	index func(types.MetaStore) types.MetaStore
	// diskTimeout is how long a write may take before the disk counts as hanging; default three heartbeat timeouts,
	// and at least minDiskTimeout.
	diskTimeout time.Duration
	// ConfirmReady asks a server whether it has caught up with index and holds the active modules.
	ConfirmReady func(ctx context.Context, s Server, index uint64) bool
	// Admit decides whether to accept an incoming raft connection, before raft reads from it: raft compares entries by
	// index and term alone, and those of two clusters may share both. meant is true if the connection is for this
	// server. If not, it is closed either way.
	Admit func(conn net.Conn, meant bool) bool
	// Answers reports whether a server replies and has the log up to index: membership takes seconds to find out that
	// one has died, and never finds out that its disk hangs.
	Answers func(ctx context.Context, s Server, index uint64) bool
}

// Plane is a raft server with the coordinator machine on it.
type Plane struct {
	cfg         Config
	log         *store
	disk        *disk
	snaps       *snapshots
	faults      *faults
	raft        *raft.Raft
	transport   addressed
	inbox       *queue.Queue[item]
	out         *queue.Queue[*protocol.Entry]
	ctx         context.Context
	cancel      context.CancelFunc
	wg          sync.WaitGroup
	applied     atomic.Uint64                      // the index of the machine's newest entry, or of its snapshot
	open        atomic.Int64                       // unanswered proposals, plus one while the proposer runs
	quiet       chan struct{}                      // closed when open is 0
	ticking     atomic.Bool                        // a tick waits in inbox
	active      atomic.Bool                        // the machine has done more than tick since the last tick
	broken      bool                               // owner only: an entry or a snapshot could not be read
	refused     error                              // why a snapshot could not be read, for Open to return
	configLock  chan struct{}                      // full while the configuration is being changed
	absent      absent                             // guarded by configLock
	readyAt     map[sharding.Incarnation]time.Time // when each spare was last found ready; guarded by configLock
	lastWarning string                             // reconciler only: the last error logged, and when
	warnedAt    time.Time

	excludedAt time.Time // of the last attempt by handOverIfExcluded; guarded by configLock

	resignation   resignation
	election      electionTimer
	inbound       inbound
	transfers     transfers
	confirmations confirmations
	compaction    compaction
	configured    configuration
	votersAt      uint64       // owner only: the index of the configuration that the machine knows
	handovers     atomic.Int32 // leadership transfers in progress

	mu    sync.Mutex
	known []Server
	kick  chan struct{}
}

// item is an event for the machine, or a call to run beside it. The inbox is unbounded,
// because raft, the transport and the strategies' workers must never wait for the owner
// while the owner waits for them; what fills it is bounded by those senders.
type item struct {
	event coordinator.Event
	call  func()
}

const (
	tickEvery      = 50 * time.Millisecond
	idleTickEvery  = 200 * time.Millisecond // while the machine is not active
	reconcileEvery = 500 * time.Millisecond
)

// minDiskTimeout is how long a healthy disk may take for a write on a busy machine.
const minDiskTimeout = 3 * time.Second

// inFlight is how many requests a voter may be sent before it has answered the first; see also pipeline.go. Without a
// pipeline, 1, a server that is removed under load hardly ever hears of it.
const inFlight = 18

// maxAppendEntries is how many entries may share a write to the disk. A node that stops or joins causes an entry for
// each of its shards.
const maxAppendEntries = 256

// Open opens the log in Dir and starts raft. It neither bootstraps nor joins: a
// server without a configuration waits to be added.
func Open(cfg Config) (*Plane, error) {
	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = time.Second
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.VoterGrace == 0 {
		cfg.VoterGrace = 10 * time.Second
	}
	if cfg.diskTimeout == 0 {
		cfg.diskTimeout = max(3*cfg.Heartbeat, minDiskTimeout)
	}
	logger := hclog.New(&hclog.LoggerOptions{
		Name:        "raft",
		Level:       hclog.Info,
		DisableTime: true,
		Output:      logging.NewWriter(cfg.Logger, "raft"),
	})
	walDir := filepath.Join(cfg.Dir, "wal")
	if err := os.MkdirAll(walDir, 0o700); err != nil {
		return nil, fmt.Errorf("raft log: %w", err)
	}
	p := &Plane{
		cfg:        cfg,
		inbox:      queue.New[item](0),
		out:        queue.New[*protocol.Entry](0),
		kick:       make(chan struct{}, 1),
		configLock: make(chan struct{}, 1),
		readyAt:    map[sharding.Incarnation]time.Time{},
		quiet:      make(chan struct{}),
		compaction: compaction{due: make(chan struct{}, 1)},
	}
	p.open.Store(1)
	p.election.base = cfg.Heartbeat
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.inbound.requests, p.inbound.closing = make(chan raft.RPC), p.ctx.Done()
	p.faults = newFaults(cfg.Logger, cfg.diskTimeout, p.ctx.Done())
	if err := p.openLog(walDir, logger.Named("wal")); err != nil {
		return nil, fmt.Errorf("raft log in %s cannot be opened: %w; %s", walDir, err, nextStep(err))
	}
	var err error
	p.snaps, err = openSnapshots(cfg.Dir, p.faults, logger)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("raft snapshots in %s: %w; %s", cfg.Dir, err, nextStep(err)), p.closeLog())
	}
	p.log.covered = p.snaps.covered
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(cfg.Server.String())
	rc.Logger = logger
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout = cfg.Heartbeat, cfg.Heartbeat, cfg.Heartbeat/2
	rc.CommitTimeout = min(rc.CommitTimeout, cfg.Heartbeat/10)
	// A failover writes an entry for each shard, and a server answers no vote while it replays them after a restart.
	// By default, raft first checks whether a snapshot is due minutes after the start.
	rc.SnapshotInterval = 3 * cfg.Heartbeat
	rc.ShutdownOnRemove = false // a removed server may be added again; the node decides when it ends
	rc.NoLegacyTelemetry = true
	rc.BatchApplyCh, rc.MaxAppendEntries = true, maxAppendEntries
	stream := &streamLayer{cfg.Stream, p.ctx, cfg.Server, cfg.Logger, cfg.Admit}
	trans := addressed{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: stream, MaxPool: 3,
		MaxRPCsInFlight: inFlight, Timeout: maxVoteTime, Logger: logger}), appendRetrier{p.ctx, p.replicates},
		candidacy{p.faults, abstainFor * cfg.Heartbeat}, &p.resignation, &p.election, &p.inbound, &p.transfers,
		&p.confirmations, rc.LocalID, p.awaitCommit}
	p.transport = trans
	// The owner must run before raft does: raft restores the snapshot and applies the log through it.
	p.wg.Add(1)
	go p.own()
	p.raft, err = p.newRaft(rc, noted{p.snaps, &p.configured}, trans)
	if err != nil {
		defer p.cancel()
		p.inbox.Close()
		p.wg.Wait()
		return nil, errors.Join(err, trans.Close(), p.closeLog())
	}
	p.election.raft.Store(p.raft)
	p.log.committed = p.raft.CommitIndex
	p.log.live.Store(true)
	p.disk.run()
	p.inbound.raft.Store(p.raft)
	p.wg.Go(func() { p.inbound.forward(trans.NetworkTransport.Consumer()) })
	p.wg.Go(p.compact)
	p.wg.Add(3)
	go p.propose()
	go p.watchLeadership()
	go p.reconcile()
	return p, nil
}

// openLog opens the log over its files. An error leaves nothing open.
func (p *Plane) openLog(dir string, logger hclog.Logger) error {
	p.disk = &disk{
		MetaStore: logIndex(),
		files:     segment.NewFiler(dir, logVFS()),
		dir:       dir,
		snapshots: filepath.Join(p.cfg.Dir, snapshotsDir),
		marks:     marks{filepath.Join(dir, markName), filepath.Join(p.cfg.Dir, markCopy)},
		logger:    p.faults.logger,
	}
	if p.cfg.files != nil {
		p.disk.files, p.disk.MetaStore = p.cfg.files(p.disk.files), p.cfg.index(p.disk.MetaStore)
	}
	log, err := wal.Open(
		dir,
		wal.WithLogger(logger),
		wal.WithMetaStore(p.disk),
		wal.WithSegmentFiler(filer{p.disk}),
		wal.WithSegmentSize(p.cfg.SegmentSize),
	)
	if err != nil {
		p.disk.Close() // it may not be open; the error that counts is the log's
		return err
	}
	p.disk.marker = newMarker(dir, p.disk.marks.write, func(err error) { _ = p.faults.note(markFault, err) })
	p.log = &store{WAL: log, faults: p.faults, fatal: p.cfg.Fatal, beforeWrite: p.cfg.BeforeWrite}
	return nil
}

// closeLog closes the log and its index, which the log leaves open, and locked, where it could not be opened whole. A
// disk that hangs does not hold up the end of the process.
func (p *Plane) closeLog() error {
	done := begin(func() error {
		p.log.busy.Wait()
		err := p.log.Close()
		p.disk.marker.end()
		return errors.Join(err, p.disk.Close())
	})
	select {
	case err := <-done:
		return err
	case <-time.After(p.faults.timeout):
		return fmt.Errorf("the raft log in %s is left open: %w", p.cfg.Dir, p.faults.noAnswer())
	}
}

// Fault returns what this server cannot write because its disk is full or hangs, or nil. A server with a fault neither
// leads nor votes.
func (p *Plane) Fault() error { return p.faults.current() }

// newRaft starts raft, which reads the whole log and panics where it cannot.
func (p *Plane) newRaft(rc *raft.Config, snaps raft.SnapshotStore, trans raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if e := recover(); e != nil {
			err = fmt.Errorf("%v", e)
			if cause, ok := e.(error); ok {
				err = cause
			}
		}
		if p.refused != nil {
			err = p.refused
		} else if err != nil {
			err = fmt.Errorf("raft cannot start from the data in %s: %w; %s", p.cfg.Dir, err, nextStep(err))
		}
	}()
	log := &logCache{LogStore: unwrittenGuard{staleTailGuard{p.log, p.snaps}, p}}
	stable := fencedTerms{&orderedVotes{StableStore: timedVotes{p.log, &p.election}}, &p.inbound}
	return raft.NewRaft(rc, fsm{p}, log, stable, snaps, trans)
}

// nextStep returns the advice for an error of the log's files.
func nextStep(err error) string {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG) {
		return "free space on the disk of data_dir"
	}
	return restoreHint
}

// restoreHint is the next step after damage to the log. A server without a log gets another identity at its start. A
// backup lacks what was acknowledged since: beside other voters such a server would vote without it.
const restoreHint = "if other coordinators serve, move the directory raft out of data_dir and start the node " +
	"again: it joins as a new raft server, and the leader removes the old one; if there is no other coordinator, " +
	"restore data_dir from a backup"

// Bootstrap makes the given servers the voters of a new cluster, this one among them; without any, this one alone.
// Each of them has to be told the same ones. A server that has a log already, or has voted, answers ErrHasState,
// wrapped.
func (p *Plane) Bootstrap(ctx context.Context, voters ...Server) error {
	if len(voters) == 0 {
		voters = []Server{{ID: p.cfg.Server, Address: p.cfg.Address}}
	}
	var c raft.Configuration
	for _, v := range voters {
		c.Servers = append(c.Servers, raft.Server{
			ID:      raft.ServerID(v.ID.String()),
			Address: raft.ServerAddress(v.Address),
		})
	}
	if err := awaitFuture(ctx, p.raft.BootstrapCluster(c)); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	p.Stand()
	return nil
}

// ErrHasState means that a server has already taken part in a cluster, and cannot bootstrap one.
var ErrHasState = raft.ErrCantBootstrap

// HasState reports whether the log has any entry. Such a server never bootstraps again.
func (p *Plane) HasState() bool { return p.raft.LastIndex() > 0 }

// Post hands an event to the machine. It never blocks.
func (p *Plane) Post(ev coordinator.Event) { p.inbox.Put(item{event: ev}) }

// Handle hands an event to the machine and waits until it has been dealt with: so a peer that
// floods waits for the machine, and never has more than one event in the way of the others'.
func (p *Plane) Handle(ev coordinator.Event) {
	if step := func() { p.step(ev) }; !p.inbox.Do(step) {
		p.View(step)
	}
}

// View runs f on the owner goroutine, where the machine's state may be read. It
// returns false, without having run f, once the plane is closed.
func (p *Plane) View(f func()) bool {
	done := make(chan struct{})
	if !p.inbox.Put(item{call: func() { f(); close(done) }}) {
		return false
	}
	<-done
	return true
}

// Leader returns the name in the leader's messages, which cannot be dialed, and its UUID. ok is false without a
// leader.
func (p *Plane) Leader() (address string, id sharding.Incarnation, ok bool) {
	a, sid := p.raft.LeaderWithID()
	id, err := sharding.ParseIncarnation(string(sid))
	return string(a), id, a != "" && err == nil
}

// Term returns raft's current term.
func (p *Plane) Term() uint64 { return p.raft.CurrentTerm() }

// Applied returns the index up to which the machine has applied the log. raft's own figure includes entries that still
// wait for the machine.
func (p *Plane) Applied() uint64 {
	handed, applied := p.raft.AppliedIndex(), p.applied.Load()
	for ; applied < handed; applied++ {
		var next raft.Log
		if err := p.log.WAL.GetLog(applied+1, &next); err != nil || next.Type == raft.LogCommand {
			break
		} // else it is raft's own, which the machine never sees
	}
	return applied
}

// SetKnown records what membership knows of the coordinator-capable nodes. The leader adapts the voters to it.
func (p *Plane) SetKnown(known []Server) {
	p.mu.Lock()
	same := slices.Equal(p.known, known)
	p.known = known
	p.mu.Unlock()
	if same { // the reconciler also runs periodically
		return
	}
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// enqueueTimeout is how long raft may take to accept a configuration change or a barrier.
const enqueueTimeout = 10 * time.Second

// awaitFuture waits for raft's answer, which may not come before there is room on the disk again. raft (1.8) forgets
// some answers when it ends: to a transfer of leadership that it has not begun, and to entries that are committed and
// still wait for the machine. One goroutine stays for each of those, and nothing may wait for it.
func awaitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close stops raft and then the owner; committed entries are on disk. It first lets raft answer what was proposed.
// That takes a moment, and where there is no quorum as long as a leader's lease.
func (p *Plane) Close() error {
	p.out.Close()
	select {
	case <-p.quiet:
	case <-time.After(p.cfg.Heartbeat / 2):
	}
	p.cancel()
	err := p.raft.Shutdown().Error()
	p.inbox.Close()
	p.wg.Wait()
	return errors.Join(err, p.closeLog()) // raft has closed its stream layer
}

// own is the owner goroutine.
func (p *Plane) own() {
	defer p.wg.Done()
	for {
		items, ok := p.inbox.Take()
		if !ok {
			return
		}
		for _, it := range items {
			if it.call != nil {
				it.call()
				continue
			}
			p.step(it.event)
		}
	}
}

func (p *Plane) step(ev coordinator.Event) {
	if _, leads := ev.(coordinator.BarrierDone); leads && p.broken {
		return // raft has passed the barrier, but the machine has not applied what preceded it
	}
	commands := p.cfg.Machine.Step(p.cfg.Now(), ev)
	if _, isTick := ev.(coordinator.Ticked); !isTick || len(commands) > 0 {
		p.active.Store(true)
	}
	for _, c := range commands {
		switch c := c.(type) {
		case coordinator.Propose:
			p.out.Put(c.Entry)
		case coordinator.Barrier:
			p.barrier(c.Term)
		case coordinator.TransferLeadership:
			p.wg.Go(func() { p.resign(c) })
		default:
			p.cfg.Do(c)
		}
	}
}

// barrier tells the machine once everything is applied that was committed before its term. raft refuses a barrier for
// reasons that pass, such as a transfer of leadership that then fails. So it is tried again while the term lasts:
// without it a leader never acts.
func (p *Plane) barrier(term uint64) {
	p.wg.Add(1)
	go func() {
		defer p.wg.Done()
		for p.leadsIn(term) {
			if err := awaitFuture(p.ctx, p.raft.Barrier(0)); err == nil {
				if p.leadsIn(term) {
					p.Post(coordinator.BarrierDone{Term: term})
				}
				return
			}
			select {
			case <-p.ctx.Done():
				return
			case <-time.After(tickEvery):
			}
		}
	}()
}

func (p *Plane) leadsIn(term uint64) bool {
	return p.raft.State() == raft.Leader && p.raft.CurrentTerm() == term
}

// propose is the proposer goroutine: raft.Apply may block while raft waits for the owner, so the owner never calls it.
func (p *Plane) propose() {
	defer p.wg.Done()
	defer p.answered()
	for {
		entries, ok := p.out.Take()
		if !ok {
			return
		}
		for _, e := range entries {
			data, err := protocol.EncodeEntry(e)
			if err != nil {
				p.Post(coordinator.ProposalFailed{Command: e.Command, Reason: err.Error(), Refused: true})
				continue
			}
			p.open.Add(1)
			f := p.raft.Apply(data, 0)
			go func() { // Close does not wait for it for long: see awaitFuture
				defer p.answered()
				if err := f.Error(); err != nil {
					p.Post(coordinator.ProposalFailed{
						Command: e.Command,
						Reason:  err.Error(),
						Refused: isRefusal(err),
					})
				}
			}()
		}
	}
}

// isRefusal reports whether raft never accepted an entry, so that no leader can commit it. After any other error, the
// entry may be in the log.
func isRefusal(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress)
}

func (p *Plane) answered() {
	if p.open.Add(-1) == 0 {
		close(p.quiet)
	}
}

// watchLeadership tells the machine whether this server leads, and in which term. raft's own
// channel may leave out a loss that was made good at once, so state and term are compared.
func (p *Plane) watchLeadership() {
	defer p.wg.Done()
	tick := time.NewTimer(sys.UntilNext(tickEvery))
	defer tick.Stop()
	told := uint64(0) // the term in which the machine believes that it leads; 0: it does not
	var due, resumed time.Time
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.raft.LeaderCh():
		case <-tick.C:
			if told != 0 && time.Since(due) > p.cfg.Heartbeat/4 {
				resumed = time.Now()
			}
			p.tick()
			next := tickEvery
			if !p.active.Swap(false) {
				next = idleTickEvery
			}
			due = time.Now().Add(next)
			tick.Reset(sys.UntilNext(next))
		}
		term := p.raft.CurrentTerm()
		leads := p.raft.State() == raft.Leader && p.raft.CurrentTerm() == term
		if told != 0 && (!leads || term != told) {
			told = 0
			if time.Since(due) > p.cfg.Heartbeat/4 {
				resumed = time.Now()
			}
			p.Post(coordinator.Deposed{})
		}
		if _, _, known := p.Leader(); !known && time.Since(resumed) < p.cfg.Heartbeat {
			p.SuspectLeader() // see takeover.go
		}
		if leads && told == 0 {
			told = term
			p.Post(coordinator.Elected{Term: term})
		}
	}
}

// tick lets the machine know that time has passed. Mostly the owner sleeps, and need not wake for it. One tick waits at
// a time: an owner that is slow is not told of each that it missed.
func (p *Plane) tick() {
	tick := func() {
		if servers, index := p.configured.read(); index != p.votersAt {
			p.votersAt = index
			p.step(coordinator.VotersSeen{Servers: votersAfter(servers, change{})})
		}
		p.step(coordinator.Ticked{Wall: p.cfg.Wall().UnixMilli()})
	}
	if !p.inbox.Do(tick) && !p.ticking.Swap(true) {
		p.inbox.Put(item{call: func() {
			p.ticking.Store(false)
			tick()
		}})
	}
}
