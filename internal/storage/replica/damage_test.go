package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A read that finds corruption may be retried if another replica can take over, and is final otherwise.
func TestCorruptReadIsRetryableWithAnotherReplica(t *testing.T) {
	a, b := open(t, "a", vfs.NewMem()), open(t, "b", vfs.NewMem())
	defer a.Close()
	defer b.Close()
	both := []sharding.Incarnation{a.cfg.Disk.ID(), b.cfg.Disk.ID()}
	damaged := fmt.Errorf("%w: a block", journal.ErrDamaged)
	for _, c := range []struct {
		name      string
		copies    *protocol.Copies
		retryable bool
	}{
		{"not replicated", nil, false},
		{"before handovers", &protocol.Copies{Set: both, Standby: both[1]}, false},
		{"in-sync standby", &protocol.Copies{Set: both, Standby: both[1], Min: 1}, true},
		{"last replica", &protocol.Copies{Set: both[:1], Min: 1}, false},
	} {
		tell(1, c.copies, a)
		err := a.readError(here, damaged)
		if c.retryable {
			require.ErrorIs(t, err, journal.ErrUnavailable, c.name)
			require.NotErrorIs(t, err, journal.ErrDamaged, c.name)
		} else {
			require.ErrorIs(t, err, journal.ErrDamaged, c.name)
		}
		require.NoError(t, a.readError(here, nil), c.name)
	}
}

// The repair of a table starts a scrub, since it may affect other shards than the one that was being replaced.
func TestRepairStartsScrub(t *testing.T) {
	fs := vfs.NewMem()
	a := open(t, "a", fs)
	log, err := a.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	random := rand.NewChaCha8([32]byte{})
	for i := range 100 {
		value := make([]byte, 1000)
		random.Read(value)
		at, err := log.Append([]journal.Row{{Entity: fmt.Sprint(i), Key: []byte{1}, Value: value}})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return log.Durable() >= at }, timeout, poll)
	}
	require.NoError(t, a.Close())

	names, err := fs.List("store")
	require.NoError(t, err)
	table := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })]
	f, err := fs.OpenReadWrite("store/"+table, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("damage"), 50_000)
	require.NoError(t, errors.Join(err, f.Close()))

	a = open(t, "a", fs)
	defer a.Close()
	require.ErrorIs(t, a.verify(here), journal.ErrDamaged)
	require.Zero(t, a.Health().Scrub.Finished)
	require.NoError(t, a.Drop(t.Context(), here))
	require.Eventually(t, func() bool { return !a.Health().Scrub.Finished.IsZero() }, timeout, poll)
	require.Empty(t, a.Health().Corrupt)
}

// A corrupt replica that was replaced on another node is no longer reported here.
func TestScrubForgetsACorruptReplicaThatIsGone(t *testing.T) {
	a := open(t, "a", vfs.NewMem())
	defer a.Close()
	require.Error(t, a.noteDamage(here, journal.ErrDamaged))
	require.Len(t, a.Health().Corrupt, 1)
	a.Scrub()
	require.Eventually(t, func() bool { return len(a.Health().Corrupt) == 0 }, timeout, poll)
}

// Open takes two steps, so the second step of an earlier call can fence the rows of a later one. That ends the log.
func TestFencedRowsEndTheLog(t *testing.T) {
	n := open(t, "a", vfs.NewMem())
	defer n.Close()
	ended := make(chan error, 1)
	l, err := n.Open(t.Context(), here, 1, func(_ journal.Position, err error) {
		if err != nil {
			ended <- err
		}
	})
	require.NoError(t, err)
	_, err = n.cfg.Disk.Open(t.Context(), here, 1)
	require.NoError(t, err)
	_, err = l.Rows(t.Context(), 0, "a", nil, 0)
	require.ErrorIs(t, err, journal.ErrFenced)
	_, err = l.Append([]journal.Row{{Entity: "a", Value: []byte("1")}})
	require.ErrorIs(t, err, journal.ErrFenced)
	require.ErrorIs(t, <-ended, journal.ErrFenced)
}
