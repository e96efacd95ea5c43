package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

// simMachine is what outlasts the processes of a node. Only the test's goroutine starts and crashes them.
type simMachine struct {
	s    *simulation
	name string
	cfg  *Config
	root string     // real files: data_dir without the store, and the store's witness
	fs   *vfs.MemFS // the store; nil: it is in root
	disk *simDisk
	api  *client.Client

	clockRate float64
	wallStep  atomic.Int64
	process   atomic.Pointer[simProcess] // nil while the node is down
}

// simProcess is one run of a node.
type simProcess struct {
	*Node
	host     *memnet.Host
	booted   time.Time
	pausedAt atomic.Pointer[time.Time]
	stop     context.CancelFunc // as SIGTERM does
	ending   atomic.Bool        // the simulation has stopped or killed it
	killed   atomic.Bool
	done     chan struct{}
}

func (m *simMachine) String() string { return m.name }

// startCluster starts nodes with the default timers, and with the replication that the manual recommends.
func (s *simulation) startCluster(size int) {
	coordinators := 3 + s.rand.IntN(size-2)
	s.faultf("%d nodes, %d coordinators, %d shards; accounts are a service: %t; inboxes follow them: %t",
		size, coordinators, s.shards, s.asService, s.colocated)
	for i := range size {
		m := s.newMachine(i, 2)
		m.cfg.Raft.BootstrapExpect = 3
		m.cfg.Gossip.Join = []string{simAddress(0, 0), simAddress(1, 0), simAddress(2, 0)}
		if i >= coordinators {
			m.cfg.Roles, m.cfg.Raft.BootstrapExpect = []string{"compute"}, 1
		}
		if s.configure != nil {
			s.configure(i, m.cfg)
		}
		s.machines = append(s.machines, m)
	}
	for _, m := range s.machines {
		m.start()
	}
	for _, m := range s.machines {
		s.await(m.name+" is ready", time.Minute, m.process.Load().WaitReady)
	}
}

func simAddress(machine, port int) string { return fmt.Sprint("127.0.0.1:", 7000+10*machine+port) }

func (s *simulation) newMachine(i, standbys int) *simMachine {
	root, err := os.MkdirTemp(s.dir, "")
	require.NoError(s.t, err)
	m := &simMachine{
		s: s, name: string(rune('a' + i)), root: root, disk: newSimDisk(), clockRate: 0.97 + 0.06*s.rand.Float64(),
	}
	c := config.Default()
	c.Name, c.DataDir = m.name, filepath.Join(root, "data")
	c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = simAddress(i, 0), simAddress(i, 1), simAddress(i, 2)
	c.Migration.PauseCPU = 100 // the processors are not simulated
	if s.longLeaseOnly {
		c.Sharding.FastFailover = false
	}
	strategy, err := filepath.Abs("../plugins-examples/wat/round-robin.wasm")
	require.NoError(s.t, err)
	for _, name := range []string{string(simAccounts), string(simInboxes)} {
		t := config.DefaultType()
		t.Name, t.Entity, t.Shards, t.Strategy = name, name, s.shards, strategy
		t.Persistence, t.Standby, t.MinReplicas = config.PersistEmbedded, standbys, max(standbys, 1)
		if standbys == 2 && name == string(simInboxes) { // the defaults come to the same
			t.Persistence, t.Standby, t.MinReplicas = "", config.StandbyUnset, 0
		}
		if s.asService || name == string(simInboxes) {
			t.Entity, t.URL = "http", s.serviceURL+"/"+name
		}
		c.Types = append(c.Types, t)
	}
	if c.Types[0].KeySeparator = ":"; s.colocated {
		c.Types[1].ColocateWith = c.Types[0].Name
	}
	if s.model != nil {
		t := c.Types[1]
		t.Name, t.URL, t.ColocateWith, t.History = string(simWallets), s.walletURL(s.model.release), "", time.Hour
		defineWalletProjections(&t)
		if s.model.incomplete && i == 1 {
			t.History = 0
		}
		kv := c.Types[1]
		kv.Name, kv.Entity, kv.URL, kv.ColocateWith = string(simDocuments), "kv", "", ""
		c.Types = append(c.Types, t, kv)
	}
	if s.location != nil {
		c.Backup = s.location.schedule()
	}
	m.cfg = c
	m.fs, err = newStoreFS(c.DataDir)
	require.NoError(s.t, err)
	m.api, err = client.New(c.HTTP.Address, "")
	require.NoError(s.t, err)
	transport := bubble.Transport(s.net.Host(simClients))
	transport.DisableKeepAlives = true
	m.api.SetTransport(transport)
	return m
}

// start returns once the node serves HTTP.
func (m *simMachine) start() {
	s := m.s
	p := &simProcess{host: s.net.Host(m.name), booted: time.Now(), done: make(chan struct{})}
	witness := filepath.Join(m.root, "witness")
	require.NoError(s.t, os.MkdirAll(witness, 0o700))
	started := make(chan struct{})
	delayCommit := func() {
		if p.life.serving.Load() {
			m.disk.sync()
		}
	}
	var storeFS vfs.FS
	if m.fs != nil {
		storeFS = slowFS{m.fs, delayCommit, &m.disk.volatile}
	}
	supervised := s.supervised
	var err error
	p.Node, err = New(m.cfg, Options{
		Logger:  slog.New(mutableHandler{slog.NewTextHandler(s, &slog.HandlerOptions{ReplaceAttr: noTime}), &p.killed}),
		Started: func(Addresses) { close(started) },
		Load:    simLoad(m.cfg),
		platform: &platform{
			network: p.host,
			now:     func() sharding.Instant { return p.now(m.clockRate) },
			wall:    func() time.Time { return time.Now().Add(time.Duration(m.wallStep.Load())) },

			storeFS:     storeFS,
			witnessDir:  witness,
			codeCache:   codeCacheFor(m.cfg),
			segmentSize: 64 << 10,
			beforeSync:  m.disk.sync,
			machine:     sys.MachineIn(fstest.MapFS{}),
		},
	}, s.bank.accountKind(m.name, &p.killed))
	require.NoError(s.t, err)
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	go func() {
		defer close(p.done)
		pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels("node", m.name))) // for goroutines.txt
		err := p.Run(ctx)
		// simTells.check decides whether lost tells are allowed.
		_, lostTells := errors.AsType[*dataplane.LostTellsError](err)
		keptReplicas := p.ending.Load() && errors.Is(err, membership.ErrReplicasLeft) // it is started with its disk
		if supervised || lostTells || keptReplicas {
			s.logf("EXIT of node %s: %v", m, err)
		} else if !p.ending.Load() || err != nil && !p.killed.Load() {
			s.failf("node %s has exited: %v", m, err)
		}
	}()
	select {
	case <-started:
		m.process.Store(p)
	case <-p.done:
		if !supervised {
			s.t.FailNow()
		}
		m.process.Store(p)
	}
}

func noTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

// now is the clock of leases. During a pause it stands still, and then jumps, which is what a paused process sees.
func (p *simProcess) now(rate float64) sharding.Instant {
	at := time.Now()
	if paused := p.pausedAt.Load(); paused != nil {
		at = *paused
	}
	return sharding.Instant(time.Hour) + sharding.Instant(rate*float64(at.Sub(p.booted)))
}

// pause stops the node's network, disk and lease clock. Its goroutines cannot be stopped, so their timers still fire.
func (m *simMachine) pause() (resume func()) {
	p := m.process.Load()
	synctest.Wait()
	p.pausedAt.Store(new(time.Now()))
	p.host.Pause(true)
	resumeDisk := m.disk.stall()
	return func() {
		p.pausedAt.Store(nil)
		p.host.Pause(false)
		resumeDisk()
	}
}

// terminate begins a graceful shutdown. wait returns when the process has exited.
func (m *simMachine) terminate() (wait func()) {
	p := m.process.Swap(nil)
	p.ending.Store(true)
	p.stop()
	return func() { m.awaitExit(p) }
}

// exitBound is far above the time limit of a shutdown.
const exitBound = 10 * time.Minute

// awaitExit reports a shutdown that hangs. The watchdog cannot, because the other nodes keep the clock running.
func (m *simMachine) awaitExit(p *simProcess) {
	select {
	case <-p.done:
	case <-time.After(exitBound):
		m.s.failf("node %s has not exited within %s", m, exitBound)
		p.kill()
		m.s.t.FailNow()
	}
}

// crash kills the process in this instant. A power loss also discards the witness, and the store's unsynced writes.
// Raft loses the write that waits for the disk.
//
// Goroutines cannot be killed. So the node is disconnected, an image of its files is taken while all its goroutines are
// blocked, and wait puts that image in place once the node has shut down.
func (m *simMachine) crash(powerLoss bool) (wait func()) {
	t, p := m.s.t, m.process.Swap(nil)
	synctest.Wait()
	image := m.root + ".image"
	require.NoError(t, copyFiles(m.root, image))
	if powerLoss {
		require.NoError(t, os.RemoveAll(filepath.Join(image, "witness")))
		m.fs = imageAfterPowerLoss(m.fs, m.s.rand)
	} else {
		var err error
		m.fs, err = imageAfterKill(m.fs, m.cfg.DataDir)
		require.NoError(t, err)
	}
	p.kill()
	return func() {
		m.awaitExit(p)
		require.NoError(t, errors.Join(os.RemoveAll(m.root), os.Rename(image, m.root)))
	}
}

func (p *simProcess) kill() {
	p.ending.Store(true)
	p.killed.Store(true)
	p.host.Kill()
	p.life.Fail(errors.New("killed"))
}

// copyFiles copies a directory with its permissions.
func copyFiles(from, to string) error {
	return filepath.Walk(from, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		target := to + strings.TrimPrefix(path, from)
		if info.IsDir() {
			return os.Mkdir(target, info.Mode())
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, info.Mode())
	})
}

// removeFiles follows stopCluster: a node that still runs may create files during the removal.
func (s *simulation) removeFiles() {
	for _, m := range s.machines {
		if p := m.process.Load(); p != nil && !isClosed(p.done) {
			s.t.Errorf("node %s still runs while its files are removed", m)
		}
	}
	require.NoError(s.t, os.RemoveAll(s.dir))
}

func (s *simulation) stopCluster() {
	s.awaitReport()
	var running []*simProcess
	for _, m := range s.machines {
		if p := m.process.Swap(nil); p != nil {
			p.kill()
			running = append(running, p)
		}
	}
	for _, p := range running {
		<-p.done
	}
}
