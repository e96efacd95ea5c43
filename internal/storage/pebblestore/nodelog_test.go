package pebblestore

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// modelReplica is what a store should have of one shard.
type modelReplica struct {
	head    *replication.Head
	log     []replication.Record
	rows    map[string]string
	applied journal.Position
}

// next makes a random write of the kinds that the machine makes, and applies it to the model.
func (m *modelReplica) next(p journal.Place, random *rand.Rand) *replication.Write {
	w, head := &replication.Write{Place: p}, replication.Head{}
	if m.head != nil {
		head = *m.head
	}
	unlog := func(records []replication.Record) {
		for _, r := range records {
			w.Unlog = append(w.Unlog, r.Mark.At)
		}
	}
	switch random.IntN(60) {
	case 0:
		unlog(m.log)
		w.Wipe, m.log, m.rows, m.head = true, nil, nil, nil
		return w
	case 1, 2, 3: // a new owner cuts the log
		keep := random.IntN(len(m.log) + 1)
		unlog(m.log[keep:])
		m.log = slices.Clip(m.log[:keep])
		head.Term.Epoch++
	}
	n := random.IntN(len(m.log) + 1)
	w.Apply, m.log = m.log[:n], m.log[n:]
	unlog(w.Apply)
	for _, r := range w.Apply {
		if m.rows == nil {
			m.rows = map[string]string{}
		}
		m.rows[r.Rows[0].Entity], head.Applied = string(r.Rows[0].Value), r.Mark
		m.applied++
	}
	for range random.IntN(4) {
		size := []int{1, 100, maxLogged / 2, maxLogged}[random.IntN(4)]
		w.Log = append(w.Log, replication.Record{
			Mark: replication.Mark{At: head.Applied.At + replication.Position(len(m.log)+len(w.Log)+1),
				Hash: random.Uint64()},
			Term: head.Term,
			Rows: []journal.Row{{
				Entity: fmt.Sprint("e", random.IntN(5)), Key: []byte{1},
				Value: fmt.Appendf(nil, "%*d", size, random.Int()),
			}},
		})
	}
	m.log, m.head, w.Head = slices.Concat(m.log, w.Log), &head, &head
	return w
}

// smallDisk has small memtables, so the node log fills quickly.
type smallDisk struct{ vfs.FS }

func (smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 32 << 20, TotalBytes: 32 << 20}, nil
}

// Random writes go through power losses, restarts and truncations. The store always has what the model has, whether
// it is in the node log or under its own key.
func TestNodeLogAgainstModel(t *testing.T) {
	seed := seeded.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	fs, model, replayed := vfs.NewCrashableMem(), make([]modelReplica, 4), 0
	for range 40 {
		s := open(t, "store", smallDisk{fs})
		a, err := attach(s)
		require.NoError(t, err)
		replayed += len(loggedShards(t, s))
		var want []replication.Kept
		for i, m := range model {
			if m.head != nil {
				log := append([]replication.Record(nil), m.log...)
				want = append(want, replication.Kept{Place: cart(i), Head: *m.head, Log: log})
			}
			rows, _, err := s.Piece(cart(i), nil, 1<<30)
			require.NoError(t, err)
			got := map[string]string{}
			for _, r := range rows {
				got[r.Entity] = string(r.Value)
			}
			require.True(t, maps.Equal(m.rows, got), "rows of shard %d", i)
		}
		require.Equal(t, want, a.kept)

		for range random.IntN(60) {
			i := random.IntN(len(model))
			if n := a.send(model[i].next(cart(i), random)); random.IntN(2) == 0 {
				require.NoError(t, a.await(n))
			}
			if random.IntN(40) == 0 {
				r, err := s.Open(t.Context(), cart(i), 1)
				require.NoError(t, err)
				require.Equal(t, model[i].applied, r.Durable())
				r.Close()
			}
		}
		require.NoError(t, a.await(a.sent))
		crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: random.IntN(101), RNG: random})
		require.NoError(t, s.Close())
		if random.IntN(4) > 0 {
			fs = crashed
		}
	}
	require.Positive(t, replayed)
}

func loggedShards(t *testing.T, s *Store) map[place]*logged {
	view := s.db.Load().NewSnapshot()
	defer view.Close()
	l, err := readLog(view)
	require.NoError(t, err)
	return l.shards
}

func logRecord(p journal.Place, at replication.Position, size int) *replication.Write {
	r := replication.Record{Mark: replication.Mark{At: at}, Rows: documents(0, 1, size)}
	return &replication.Write{Place: p, Log: []replication.Record{r}, Head: &replication.Head{Number: uint64(at)}}
}

// The log stays within its share of a memtable, and an idle or closed store has none.
func TestNodeLogIsTruncated(t *testing.T) {
	fs := smallDisk{vfs.NewMem()}
	s := open(t, "store", fs)
	a, err := attach(s)
	require.NoError(t, err)
	const size, records = 1000, 200
	for at := range replication.Position(records) {
		require.NoError(t, a.write(logRecord(cart(0), at+1, size)))
		for _, l := range loggedShards(t, s) {
			require.LessOrEqual(t, len(l.records), int(s.db.Load().memTable/logShare/size)+1)
		}
	}
	require.Eventually(t, func() bool { return len(loggedShards(t, s)) == 0 }, patience, 10*poll)
	require.NoError(t, a.write(logRecord(cart(0), records+1, size)))
	require.NoError(t, s.Close())

	s = open(t, "store", fs)
	defer s.Close()
	it, err := s.db.Load().NewIter(&pebble.IterOptions{LowerBound: []byte{keyLog}, UpperBound: []byte{keyLog + 1}})
	require.NoError(t, err)
	require.False(t, it.First())
	require.NoError(t, it.Close())
	a, err = attach(s)
	require.NoError(t, err)
	require.Len(t, a.kept[0].Log, records+1)
}

// An entry that is missing or malformed may have held acknowledged records.
func TestDamagedNodeLogDoesNotOpen(t *testing.T) {
	for _, entry := range [][]byte{nil, {1, 0, 0xff}} {
		fs := vfs.NewMem()
		s := open(t, "store", fs)
		a, err := attach(s)
		require.NoError(t, err)
		require.NoError(t, a.write(logRecord(cart(0), 1, 10)))
		require.NoError(t, s.Close())
		db, err := pebble.Open("store", &pebble.Options{FS: fs, Logger: &logger{to: slog.New(slog.DiscardHandler)}})
		require.NoError(t, err)
		own, err := read(db, ownLog.key(keyHead))
		require.NoError(t, err)
		require.NoError(t, db.Set(ownLog.key(keyHead), logRange{7, 8}.appendTo(own[:rangeAt]), nil))
		if entry != nil {
			require.NoError(t, db.Set(entryKey(7), entry, nil))
		}
		require.NoError(t, db.Close())
		for _, note := range []string{"LOGS", "SYNCED"} { // they describe the files before the change
			require.NoError(t, fs.Remove("store/"+note))
		}
		_, _, err = openTold(fs)
		require.ErrorIs(t, err, journal.ErrDamaged)
		require.ErrorContains(t, err, "entry 7 of the node log")
	}
}

// A purge finds replicas that only the node log has, and spares those of the new type.
func TestPurgeSeesTheNodeLog(t *testing.T) {
	s := open(t, "store", vfs.NewMem())
	defer s.Close()
	a, err := attach(s)
	require.NoError(t, err)
	dropped, reused := logRecord(cart(0), 1, 10), logRecord(cart(1), 1, 10)
	reused.Head.Life = 10
	for _, w := range []*replication.Write{dropped, reused} {
		require.NoError(t, a.write(w))
		require.NoError(t, s.Purge(t.Context(), protocol.Drop{Type: "cart", Index: 10, Fence: 5}))
	}
	a, err = attach(s)
	require.NoError(t, err)
	require.Equal(t, []replication.Kept{{Place: cart(1), Head: *reused.Head, Log: reused.Log}}, a.kept)
}

// A store that commit 0866833 wrote keeps its format until UseNodeLog, and its replica afterwards.
func TestReleasedStoreGetsNodeLog(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/0866833")))
	want := replication.Kept{Place: place7, Head: replication.Head{Number: 5}}
	for i, format := range []int{formatOfCopies, formatOfLog, formatOfLog} {
		s, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		if i == 1 {
			s.UseNodeLog()
		}
		a, err := attach(s)
		require.NoError(t, err)
		require.Equal(t, []replication.Kept{want}, a.kept)
		w := logRecord(place7, replication.Position(i+1), 10)
		require.NoError(t, a.write(w))
		want.Head, want.Log = *w.Head, append(want.Log, w.Log...)
		require.Equal(t, format, (&damagedStore{Store: s, t: t}).format())
		require.NoError(t, s.Close())
	}
}
