package replica

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

const timeout, poll = time.Minute, time.Millisecond

var here = journal.Place{Type: "cart", Shard: 3}

// node is a store whose frames and requests the test carries.
type node struct {
	*Store
	frames chan []byte
	asks   chan protocol.Message
}

func open(t testing.TB, name sharding.NodeID, fs vfs.FS) *node {
	log := slog.New(slog.DiscardHandler)
	disk, err := pebblestore.Open(pebblestore.Config{Dir: "store", FS: fs, Logger: log})
	require.NoError(t, err)
	n := &node{frames: make(chan []byte, 1<<14), asks: make(chan protocol.Message, 1<<10)}
	n.Store, err = Open(Config{
		Machine:  replication.Config{Self: sharding.Member{Node: name, Incarnation: disk.ID()}, Timeout: timeout},
		Limits:   Limits{Rate: 1 << 30},
		Disk:     disk,
		Send:     func(_ sharding.Member, frame []byte, _ bool) { n.frames <- bytes.Clone(frame) },
		ToLeader: func(m protocol.Message) { n.asks <- m },
		Now:      sys.Now,
		Logger:   log,
	})
	require.NoError(t, err)
	return n
}

func (n *node) member() protocol.MemberRecord {
	return protocol.MemberRecord{Member: n.cfg.Machine.Self, Info: protocol.NodeInfo{Store: n.cfg.Disk.ID()}}
}

// connect carries frames between two nodes until they are closed.
func connect(t *testing.T, a, b *node) {
	for from, to := range map[*node]*node{a: b, b: a} {
		from.Upgrade()
		from.MapAdvanced(replication.MapAdvanced{Members: []protocol.MemberRecord{a.member(), b.member()}})
		go func() {
			for {
				select {
				case frame := <-from.frames:
					assert.NoError(t, to.Handle(from.cfg.Machine.Self, frame))
				case <-from.ctx.Done():
					return
				}
			}
		}()
	}
}

// tell gives nodes the map. The first owns the shard.
func tell(e sharding.Epoch, c *protocol.Copies, all ...*node) {
	owner := all[0].member().Member
	r := protocol.ShardRecord{Shard: here.Shard, State: protocol.Homed, Owner: owner, Epoch: e, Copies: c}
	for _, n := range all {
		n.MapChanged(replication.MapChanged{Type: here.Type, Shards: 100, Records: []protocol.ShardRecord{r}})
	}
}

func ignore(journal.Position, error) {}

func TestConformance(t *testing.T) {
	journaltest.Run(t, true, func(t testing.TB) journaltest.Opener {
		fs := vfs.NewMem()
		return func() journal.Store { return open(t, "a", fs) }
	})
}

// A standby joins while many write and read. Then its machine loses its power, and it takes over with all that was
// acknowledged.
func TestStandbyTakesOver(t *testing.T) { testStandbyTakesOver(t, 64<<10) }

// This takes minutes under the race detector, with which Pebble overwrites each block that it frees.
func TestStandbyTakesOverTheLargestRecord(t *testing.T) {
	testStandbyTakesOver(t, journal.MaxRecord-16)
}

func testStandbyTakesOver(t *testing.T, lastValueBytes int) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	fs := vfs.NewCrashableMem()
	a, b := open(t, "a", vfs.NewMem()), open(t, "b", fs)
	defer a.Close()
	defer b.Close()
	root, err := fs.OpenDir("")
	require.NoError(t, err)
	require.NoError(t, root.Sync())
	connect(t, a, b)
	log, err := a.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	var kept sync.Map
	put := func(entity string, value []byte) {
		at, err := log.Append([]journal.Row{{Entity: entity, Key: []byte{1}, Value: value}})
		assert.NoError(t, err)
		rows, err := log.Rows(t.Context(), at, entity, nil, 0)
		assert.NoError(t, err)
		assert.True(t, len(rows) == 1 && bytes.Equal(rows[0].Value, value))
		kept.Store(entity, value)
	}
	for i := range 50 {
		put(fmt.Sprint("\xff", i), make([]byte, i<<10))
	}
	var wg sync.WaitGroup
	var joined atomic.Bool
	for w := range 8 {
		wg.Go(func() {
			for i, more := 0, 50; more > 0; i++ {
				if put(fmt.Sprint(w, "-", i%20), fmt.Append(nil, i)); joined.Load() {
					more--
				}
			}
		})
	}
	ids := []sharding.Incarnation{a.cfg.Disk.ID(), b.cfg.Disk.ID()}
	tell(1, &protocol.Copies{Set: ids[:1], Standby: ids[1], Task: 1}, a, b)
	assert.Equal(t, ids, (<-a.asks).(*protocol.ChangeSets).Changes[0].Set)
	tell(1, &protocol.Copies{Set: ids, Standby: ids[1], Task: 2, Number: 2}, a, b)
	joined.Store(true)
	wg.Wait()
	put("large", make([]byte, lastValueBytes))
	assert.Greater(t, a.Sent(), int64(1<<20))

	b = open(t, "b", fs.CrashClone(vfs.CrashCloneCfg{}))
	defer b.Close()
	tell(2, &protocol.Copies{Set: ids[1:], Task: 2, Number: 3}, b)
	log, err = b.Open(t.Context(), here, 2, ignore)
	require.NoError(t, err)
	for entity, value := range kept.Range {
		rows, err := log.Rows(t.Context(), 0, entity.(string), nil, 0)
		require.NoError(t, err)
		require.True(t, len(rows) == 1 && bytes.Equal(rows[0].Value, value.([]byte)), "%q", entity)
	}
}

// The owner hears that its disk has failed, and goes on under the same epoch once the disk is back.
func TestDiskFails(t *testing.T) {
	var broken atomic.Bool
	a := open(t, "a", errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return syscall.EIO
		}
		return nil
	})))
	defer a.Close()
	heard := make(chan error, 4)
	log, err := a.Open(t.Context(), here, 1, func(_ journal.Position, err error) { heard <- err })
	require.NoError(t, err)
	for i, want := range []error{nil, journal.ErrLost} {
		broken.Store(want != nil)
		_, err = log.Append([]journal.Row{{Entity: "x", Value: []byte{byte(i)}}})
		require.NoError(t, err)
		require.Equal(t, want, <-heard)
	}
	broken.Store(false)
	require.Eventually(t, func() bool {
		log, err = a.Open(t.Context(), here, 1, ignore)
		return err == nil
	}, timeout, poll)
	rows, err := log.Rows(t.Context(), 0, "x", nil, 0)
	require.NoError(t, err)
	assert.Equal(t, []byte{0}, rows[0].Value)
}

func TestLoadOfState(t *testing.T) {
	fs := vfs.NewMem()
	a := open(t, "a", fs)
	tell(1, nil, a)
	assert.Empty(t, measure(a).Shards, "an idle empty shard is not named")
	log, err := a.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	at, err := log.Append([]journal.Row{{Entity: "x", Value: make([]byte, 8<<20)}})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(measure(a).Shards) == 1 }, timeout, poll)
	_, err = log.Append([]journal.Row{{Entity: "y", Value: make([]byte, 1000)}})
	require.NoError(t, err)
	_, err = log.Rows(t.Context(), at, "x", nil, 0)
	require.NoError(t, err)
	shard := measure(a).Shards[0]
	assert.NotZero(t, shard.Read)
	assert.NotZero(t, shard.Write)
	require.NoError(t, a.Close())

	a = open(t, "a", fs)
	defer a.Close()
	tell(2, nil, a)
	require.Eventually(t, func() bool {
		state := measure(a)
		return len(state.Shards) == 1 && state.Shards[0].Bytes == 8<<20+1002 && state.Bytes == 8<<20+1002
	}, timeout, poll, "an idle one with rows is")
}

func TestPace(t *testing.T) {
	queue := 0
	p := pace{Limits: Limits{
		Rate: 100 << 20, PauseLatency: time.Second, PauseCPU: 90, PauseQueue: 4, DiskQueue: func() int { return queue },
	}}
	pauses := func(cpu uint64, key string) {
		t.Helper()
		p.look(cpu, true)
		rate, why := p.rate()
		assert.Contains(t, why, key)
		assert.Equal(t, key != "", rate == trickle)
	}
	pauses(901, "pause_cpu")
	p.waited(2 * time.Second)
	pauses(0, "pause_latency")
	pauses(900, "")
	queue = 5
	pauses(0, "pause_disk_queue")

	assert.Zero(t, p.turn(0, 500, 1000))
	assert.Equal(t, 500*time.Millisecond, p.turn(0, 500, 1000))
}

// Snapshots give way to slow changes long before they pause, and come back to their rate.
func TestPaceEases(t *testing.T) {
	p, now := pace{Limits: Limits{Rate: 800, PauseLatency: time.Second}}, sharding.Instant(0)
	after := func(steps int, wait time.Duration) int64 {
		for range steps {
			now = now.Add(easeEvery)
			p.waited(wait)
			p.turn(now, 0, 1)
		}
		rate, _ := p.rate()
		return rate
	}
	assert.EqualValues(t, 800, after(5, 100*time.Millisecond))
	assert.EqualValues(t, 600, after(1, 101*time.Millisecond))
	assert.EqualValues(t, 100, after(20, 101*time.Millisecond))
	assert.EqualValues(t, 800, after(100, time.Millisecond))
}

// tight is a disk that has room for its own shards, and none for more.
type tight struct{ vfs.FS }

func (tight) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 200 << 20, TotalBytes: 1 << 40}, nil
}

func TestTargetWithoutRoom(t *testing.T) {
	a, b := open(t, "a", vfs.NewMem()), open(t, "b", tight{vfs.NewMem()})
	defer a.Close()
	defer b.Close()
	connect(t, a, b)
	tell(1, &protocol.Copies{Set: []sharding.Incarnation{a.cfg.Disk.ID()}, Target: b.cfg.Disk.ID(), Task: 1}, a, b)
	assert.Contains(t, (<-a.asks).(*protocol.ChangeSets).Changes[0].Why, "free space on it")
	assert.NoError(t, b.Refuses())
}
