package node

import (
	"context"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A node whose disk was wiped comes back as another raft server. The one that it had before never comes back, and
// loses its seat: a node that is up cannot be forgotten, and a dead seat counts towards the quorum.
func TestWipedDiskLosesItsSeat(t *testing.T) {
	// another data_dir, another address
	bubble.Run(t, "all of it", func(t *testing.T) {
		wipedDisk(t, func(f *fleet, m *member) *Config {
			return f.config(m.cfg.Name)
		})
	})
	bubble.Run(t, "the log alone", func(t *testing.T) {
		wipedDisk(t, func(_ *fleet, m *member) *Config {
			require.NoError(t, os.RemoveAll(filepath.Join(m.cfg.DataDir, datadir.RaftDir)))
			return m.cfg
		})
	})
}

func wipedDisk(t *testing.T, wipe func(*fleet, *member) *Config) {
	f := newFleet(t)
	for _, n := range []string{"a", "b", "c"} {
		f.start(f.config(n))
	}
	f.settled()
	leader := f.leader()
	require.Eventually(t, func() bool {
		v, err := leader.raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	var wiped *member
	for _, m := range f.all() {
		if m != leader {
			wiped = m
		}
	}
	require.Eventually(t, func() (all bool) {
		leader.raft.View(func() { all = len(leader.raft.Machine.State().Servers()) == 3 })
		return all
	}, patience, poll)
	require.NoError(t, f.stop(wiped))
	again := f.start(wipe(f, wiped))
	require.NotEqual(t, wiped.server, again.server)
	require.Eventually(t, func() bool {
		v, err := f.leader().raft.VoterIDs()
		return err == nil && len(v) == 3 && slices.Contains(v, again.server) && !slices.Contains(v, wiped.server)
	}, patience, poll)
	f.settled()
	var known int
	leader = f.leader()
	require.True(t, leader.raft.View(func() { known = len(leader.raft.Machine.State().Servers()) }))
	assert.Equal(t, 3, known, "it is not known any more")
}

// A server votes once it has the log and the active modules, and is sent those that it lacks; a spare that has them is
// not sent them again each time that it is asked.
func TestSparesGetTheModulesTheyLack(t *testing.T) {
	bubble.Test(t, testSparesGetTheModulesTheyLack)
}

func testSparesGetTheModulesTheyLack(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	module, err := os.ReadFile(smallModule(t, "well-behaved"))
	require.NoError(t, err)
	module = padded(module, 64<<10)
	present, err := a.strategies.Of(t.Context(), "ledger")
	require.NoError(t, err)
	spec := present.Spec
	spec.Digest, err = a.modules.Put(module)
	require.NoError(t, err)
	answer, err := a.raft.Request(t.Context(), coordinator.SwapStrategy{
		Type:   "ledger",
		Spec:   spec,
		Expect: &present.Seq,
		Cause:  protocol.CauseSwap,
	})
	require.NoError(t, err)
	require.Empty(t, answer.Err)

	f.start(f.config("b"))
	f.start(f.config("c"))
	f.settled()
	leader := f.leader()
	require.Eventually(t, func() bool {
		v, err := leader.raft.VoterIDs()
		return err == nil && len(v) == 3
	}, patience, poll)
	for _, m := range f.all() {
		assert.True(t, m.modules.Has(spec.Digest), m.cfg.Name)
		if m == leader {
			continue
		}
		id := consensus.Server{ID: m.server}
		before := leader.transport.Stats().Classes[transport.Call].BytesSent
		for range 10 {
			require.True(t, leader.membership.Promoter.ConfirmReady(t.Context(), id, 1))
		}
		assert.Less(t, leader.transport.Stats().Classes[transport.Call].BytesSent-before, uint64(len(module)))
		assert.False(t, leader.membership.Promoter.ConfirmReady(t.Context(), id, 1<<60), "it is behind")
		assert.True(t, leader.membership.Promoter.Responds(t.Context(), id, 1))
		soon, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		assert.False(t, leader.membership.Promoter.Responds(soon, id, 1<<60), "a voter that lags counts for no quorum")
		cancel()
		require.NoError(t, os.Remove(m.dir.Path("modules", digest.Digest(spec.Digest).Hex()+".wasm")))
		assert.True(t, leader.membership.Promoter.ConfirmReady(t.Context(), id, 1), "it is sent what it lacks")
		assert.True(t, m.modules.Has(spec.Digest))
	}
}

// padded makes a module longer by a custom section, so that it is another one.
func padded(module []byte, by int) []byte {
	body := append([]byte{1, 'x'}, make([]byte, by)...)
	section := binary.AppendUvarint([]byte{0}, uint64(len(body)))
	return slices.Concat(module, section, body)
}

// Who runs the raft server of another node, by its own word, as with a copy of that node's data_dir, does not become
// it: the log keeps whose it is, raft seeks it where it is, and an operator is told.
func TestOneServerOnTwoNodes(t *testing.T) { bubble.Test(t, testOneServerOnTwoNodes) }

func testOneServerOnTwoNodes(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	b := f.start(f.config("b"))
	f.settled()
	leader := f.leader()
	recorded := func() (of sharding.Member, entries uint64) {
		leader.raft.View(func() {
			for _, s := range leader.raft.Machine.State().Servers() {
				if s.Server == b.server {
					of = s.Member
				}
			}
		})
		return of, leader.raft.Applied()
	}
	require.Eventually(t, func() bool { of, _ := recorded(); return of == b.self }, patience, poll)

	self := sharding.Member{Node: "0-copy", Incarnation: sharding.NewIncarnation()} // first by name
	s, err := transport.New(transport.Config{
		Network:   bubble.Network(f.t, "stranger"),
		Self:      self,
		Label:     a.cfg.Cluster,
		ClusterID: a.dir.Cluster(),
		Roles:     []string{transport.CoordinatorRole},
		Bind:      "127.0.0.1:0",
		Versions:  transport.Versions{Oldest: protocol.OldestVersion, Newest: protocol.Version},
		Logger:    slog.New(slog.DiscardHandler),
	}, deaf{})
	require.NoError(t, err)
	defer s.Close()
	g, err := gossip.Open(gossip.Config{
		Network:  bubble.Network(t, "stranger"),
		Name:     self.Node,
		Bind:     "127.0.0.1:0",
		Join:     []string{a.addr.Gossip},
		Logger:   slog.New(slog.DiscardHandler),
		OnChange: func([]gossip.Member) {},
		Fast:     true,
		Info: gossip.Info{Incarnation: self.Incarnation, Server: b.server, ClusterID: a.dir.Cluster(),
			Transport: s.Addr().String(), Roles: []string{transport.CoordinatorRole}, Version: "1"},
	})
	require.NoError(t, err)
	defer g.Close()
	require.NoError(t, g.Join(t.Context()))
	s.SetPeers([]transport.Target{{Member: leader.self, Addr: leader.addr.Transport}})
	frame, err := protocol.AppendFrame(nil, &protocol.Register{Info: protocol.NodeInfo{
		Address: s.Addr().String(),
		Roles:   []string{transport.CoordinatorRole},
		Version: "1",
		Server:  b.server,
		MinWire: protocol.OldestVersion,
		MaxWire: protocol.Version,
	}})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		return s.Send(leader.self, transport.Control, frame) == nil &&
			leader.log.contains("two nodes run one raft server")
	}, patience, 200*time.Millisecond, "nobody is told")
	of, _ := recorded()
	assert.Equal(t, b.self, of)
	assert.False(t, b.log.contains("membership changed"))
	assert.False(t, leader.log.contains(s.Addr().String()+" "), "raft seeks b's server at another's address")
}
