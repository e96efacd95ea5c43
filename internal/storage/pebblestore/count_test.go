package pebblestore

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// The store counts every record, of whatever log, and knows the count and its number again.
func TestCount(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, "store", fs)
	assert.Zero(t, s.Count())
	require.NoError(t, s.Begin(t.Context(), 300))
	assert.Equal(t, protocol.StoreCount{Start: 300}, s.Count())
	for shard := range sharding.ShardID(3) {
		l := own(t, s, journal.Place{Type: "cart", Shard: shard}, 1)
		for n := range 5 {
			at, err := l.Append(rows(n))
			require.NoError(t, err)
			l.Settle(t, at)
			assert.Equal(t, uint64(5*int(shard)+n+1), s.Count().Records, "what is told to be durable is counted")
		}
	}
	require.NoError(t, s.Close())
	s = open(t, "store", fs)
	assert.Equal(t, protocol.StoreCount{Start: 300, Records: 15}, s.Count())
	require.ErrorIs(t, s.Begin(t.Context(), 299), journal.ErrFenced)
	require.NoError(t, s.Begin(t.Context(), 301))
	require.NoError(t, s.Close())
}

// After a loss of power the count is that of the records that are there.
func TestCountThroughPowerLoss(t *testing.T) {
	seed := seeded.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		fs := vfs.NewCrashableMem()
		s := open(t, "store", fs)
		l := own(t, s, place7, 3)
		for n := range 1 + random.IntN(200) {
			_, err := l.Append(rows(n + 1))
			require.NoError(t, err)
		}
		told := s.Count()
		crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: random.IntN(101), RNG: random})
		require.NoError(t, s.Close())
		s = open(t, "store", crashed)
		require.False(t, s.Count().Less(told), "%v after %v", s.Count(), told)
		l = own(t, s, place7, 3)
		require.Equal(t, uint64(l.Durable()), s.Count().Records)
		require.NoError(t, s.Close())
	}
}

// A disk that has lost what it had acknowledged is not taken back.
func TestDiskThatLied(t *testing.T) {
	s := open(t, "store", vfs.NewMem())
	l := own(t, s, place7, 1)
	at, err := l.Append(rows(1))
	require.NoError(t, err)
	l.Settle(t, at)
	require.NoError(t, s.recount(s.db.Load()))
	s.count.Store(&protocol.StoreCount{Records: 2})
	require.ErrorContains(t, s.recount(s.db.Load()),
		"the disk has lost acknowledged writes: it has 1 records, and had 2: replace the disk")
	require.NoError(t, s.Close())
}

// Two data_dirs may have one disk mounted as their store: the second process that opens it is refused.
func TestStoreInUse(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	config := Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)}
	if of := os.Getenv("DROVER_TEST_STORE"); of != "" { // the second process
		config.Dir = of
		_, err := Open(config)
		require.ErrorContains(t, err, "cannot be locked")
		require.ErrorContains(t, err, "stop that one, or give this node a disk of its own")
		return
	}
	s := open(t, dir, nil)
	_, err := Open(config)
	require.ErrorContains(t, err, "cannot be locked")
	second := exec.Command(os.Args[0], "-test.run=^TestStoreInUse$")
	second.Env = append(os.Environ(), "DROVER_TEST_STORE="+dir)
	out, err := second.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NoError(t, s.Close())
	require.NoError(t, open(t, dir, nil).Close())
}
