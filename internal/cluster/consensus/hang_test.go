package consensus

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// cutStream is a server that reaches nobody while cut is set. Others still reach it.
type cutStream struct {
	StreamLayer
	cut *atomic.Bool
}

type cutConn struct {
	net.Conn
	cut *atomic.Bool
}

var errCut = errors.New("the network is cut")

func (s cutStream) DialRaft(ctx context.Context, to sharding.Incarnation, address string) (net.Conn, error) {
	if s.cut.Load() {
		return nil, errCut
	}
	c, err := s.StreamLayer.DialRaft(ctx, to, address)
	return cutConn{c, s.cut}, err
}

func (c cutConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		return 0, errCut
	}
	return c.Conn.Write(b)
}

// A server whose last entries a new leader replaces has room to delete them and none for the new ones. It
// goes on once there is room, with everything, and so does its next start.
func TestCutTailOnANearlyFullDisk(t *testing.T) { bubble.Test(t, testCutTailOnANearlyFullDisk) }

func testCutTailOnANearlyFullDisk(t *testing.T) {
	var disk room
	var cut atomic.Bool
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat = calm
		if i == 0 {
			c = disk.config(c)
			c.Stream = cutStream{c.Stream, &cut}
		}
		return c
	})
	c := &committer{t: t}
	first, others := servers[0], servers[1:]
	c.commit(28, first)
	all := func() bool { return c.on(others[0]) && c.on(others[1]) }
	eventually(t, "all have them", all)

	cut.Store(true)
	had := first.raft.LastIndex()
	for i := range uint64(5) { // which nobody else ever hears of
		first.Post(coordinator.Requested{ID: 1_000_000 + i})
	}
	eventually(t, "it has them in its log", func() bool { return first.raft.LastIndex() == had+5 })
	disk.create.Store(true) // what is appended to the present file still fits
	eventually(t, "another leads", func() bool { return leaderOf(others) != nil && !first.rec.leads() })
	cut.Store(false)
	c.commit(40, others...)
	eventually(t, "it says what is wrong", func() bool { return first.Fault() != nil })
	require.ErrorContains(t, first.Fault(), "no space left")

	disk.set(false)
	eventually(t, "it has all", func() bool { return c.on(first) && first.Fault() == nil })
	require.NoError(t, first.Close())
	start(t, first)
	eventually(t, "it starts with all", func() bool { return c.on(first) })
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// Entries that no snapshot covers are not deleted for one that does not follow them: whoever sends such a one is wrong
// about where the log ends. The node ends, and starts again with all it had.
func TestGapDeletesNothing(t *testing.T) {
	dir, disk := t.TempDir(), &room{}
	p := openStore(t, dir, disk)
	var ended error
	p.log.fatal = func(err error) { ended = err }
	terms := slices.Repeat([]uint64{1}, 28)
	require.NoError(t, p.log.StoreLogs(entriesOf(1, terms...)))
	for _, covered := range []uint64{0, 20, 28} {
		p.log.covered = func() (uint64, error) { return covered, nil }
		err := p.log.StoreLogs(entriesOf(30, 2))
		require.ErrorContains(t, err, "entry 30 does not follow the raft log, which ends at 28")
		require.ErrorContains(t, ended, "start the node again")
		require.NoError(t, modelLog{1, terms}.differs(p.log))
	}
	require.NoError(t, p.closeLog())
	p = openStore(t, dir, disk)
	require.NoError(t, modelLog{1, terms}.differs(p.log))
	require.NoError(t, p.closeLog())

	p = openStore(t, t.TempDir(), disk)
	p.log.fatal = func(err error) { ended = err }
	require.Error(t, p.log.StoreLogs(entriesOf(30, 2)), "nor does an empty log begin in the middle")
	require.NoError(t, p.closeLog())
}

// A leader whose disk neither takes an entry nor refuses it steps down and says why, though its
// heartbeats go out. Another leads, and once the disk goes on the first one has everything.
func TestLeaderOnAHangingDisk(t *testing.T) { bubble.Test(t, testLeaderOnAHangingDisk) }

func testLeaderOnAHangingDisk(t *testing.T) {
	var disk room
	servers := threeVoters(t, func(i int, c Config) Config {
		if i == 0 {
			c = disk.config(c)
			c.diskTimeout = 600 * time.Millisecond
		}
		return c
	})
	c := &committer{t: t}
	first, others := servers[0], servers[1:]
	c.commit(20, servers...)
	for range 2 {
		eventually(t, "it leads", func() bool {
			if l := leaderOf(others); l != nil {
				id, addr := raft.ServerID(first.id.String()), raft.ServerAddress(first.addr)
				_ = l.raft.LeadershipTransferToServer(id, addr).Error()
			}
			return first.rec.leads() && c.on(first)
		})
		goOn := disk.hang()
		first.Post(coordinator.Requested{ID: 1_000_000})
		eventually(t, "another leads", func() bool { return leaderOf(others) != nil })
		c.commit(20, others...)
		eventually(t, "it has stepped down, and says why", func() bool {
			return !first.rec.leads() && first.Fault() != nil
		})
		require.ErrorIs(t, first.Fault(), errNoAnswer)
		_, self, _ := first.Leader()
		assert.NotEqual(t, first.id, self)
		goOn()
		eventually(t, "it has all", func() bool { return c.on(first) && first.Fault() == nil })
	}
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}

// The only voter of a cluster leads again once its disk goes on. A disk that hangs does not hold up its end.
func TestOnlyVoterOnAHangingDisk(t *testing.T) { bubble.Test(t, testOnlyVoterOnAHangingDisk) }

func testOnlyVoterOnAHangingDisk(t *testing.T) {
	disk, s := &room{}, &server{id: sharding.Incarnation{1}, dir: t.TempDir()}
	s.change = func(c Config) Config {
		c = disk.config(c)
		c.diskTimeout = 300 * time.Millisecond
		return c
	}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads", s.rec.leads)
	c := &committer{t: t}
	c.commit(10, s)
	for round := range 2 {
		goOn := disk.hang()
		s.Post(coordinator.Requested{ID: 99})
		eventually(t, "it leads no more", func() bool { return !s.rec.leads() })
		silent := func() bool { return s.faults.now[voteFault].Load() != nil }
		eventually(t, "it cannot even stand for election", silent)
		if round == 0 {
			goOn()
			eventually(t, "it leads again", s.rec.leads)
			c.commit(10, s)
			require.NoError(t, s.Fault())
			continue
		}
		ended := make(chan error)
		go func() { ended <- s.Close() }()
		select {
		case err := <-ended:
			require.ErrorIs(t, err, errNoAnswer)
		case <-time.After(time.Minute):
			t.Fatal("a disk that hangs holds up the end")
		}
		goOn()
		// The write that hung goes on after Close, and may create a file while the directory is removed.
		eventually(t, "its directory is removed", func() bool { return os.RemoveAll(s.dir) == nil })
	}
}
