package pebblestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// erasing is a store with a secret in a value and in the key of an index, beside rows that must stay.
type erasing struct {
	*Store
	t      *testing.T
	files  *vfs.MemFS
	secret []byte
}

var erased, bystander = journal.Place{Type: "user", Shard: 1}, journal.Place{Type: "user"}

func newErasing(t *testing.T) *erasing {
	e := &erasing{t: t, files: vfs.NewCrashableMem(), secret: make([]byte, 48)}
	_, _ = rand.Read(e.secret)
	e.Store = open(t, "store", e.files)
	t.Cleanup(func() { e.Close() })
	for i := range 4 { // some logs are recycled, and the index row is the last key of a table
		e.apply(bystander, journal.Row{Entity: fmt.Sprint(i), Key: []byte("s"), Value: []byte("kept")})
		e.apply(erased, e.secretRows(e.secret)[i%2])
		require.NoError(t, e.db.Load().Flush())
	}
	require.Regexp(t, `MANIFEST`, e.found())
	require.Regexp(t, `\.log`, e.found())
	require.Regexp(t, `\.sst`, e.found())
	return e
}

func (e *erasing) secretRows(value []byte) []journal.Row {
	return []journal.Row{
		{Entity: "ada", Key: []byte("s"), Value: value}, {Key: append([]byte("\xffi"), e.secret...), Value: value},
	}
}

func (e *erasing) apply(p journal.Place, rows ...journal.Row) {
	_, put, err := e.Attach(func(journal.Position, error) {})
	require.NoError(e.t, err)
	put(&replication.Write{Place: p, Apply: []replication.Record{{Rows: rows}}})
	require.NoError(e.t, e.queue.Do(e.t.Context(), nil, journal.Sync))
}

func (e *erasing) purge() { e.apply(erased, append(e.secretRows(nil), journal.Erase("ada"))...) }

// found names the files that have the secret.
func (e *erasing) found() (names string) {
	all, err := e.files.List("store")
	require.NoError(e.t, err)
	for _, name := range all {
		if b, _ := readFile(e.files, "store/"+name); bytes.Contains(b, e.secret[8:40]) {
			names += name + " "
		}
	}
	return names
}

func (e *erasing) crash() {
	e.files = e.files.CrashClone(vfs.CrashCloneCfg{})
	require.NoError(e.t, e.Close())
	e.Store = open(e.t, "store", e.files)
}

// blockedBy checks that the status stays pending until a reader ends.
func (e *erasing) blockedBy(end func()) {
	e.purge()
	require.NoError(e.t, e.db.Load().Compact(e.t.Context(), allKeys.Start, allKeys.End, true))
	bubble.Sleep(2 * readersTimeout)
	assert.ErrorContains(e.t, e.PendingErasure().Failure, errReaders.Error())
	end()
}

// staysIdle checks that no pass runs.
func (e *erasing) staysIdle() {
	d := e.db.Load()
	flushes := d.Metrics().Flush.Count
	assert.Zero(e.t, e.PendingErasure())
	bubble.Sleep(2 * eraseDelay)
	require.True(e.t, d == e.db.Load(), "the database was reopened")
	assert.Equal(e.t, flushes, d.Metrics().Flush.Count)
}

func TestErasure(t *testing.T) {
	for name, story := range map[string]func(*erasing){
		"purge": (*erasing).purge,
		"wipe": func(e *erasing) {
			require.NoError(e.t, e.Drop(e.t.Context(), erased))
			e.staysIdle()
			e.crash()
			e.staysIdle()
			status, err := e.Erasure()
			require.NoError(e.t, err)
			assert.Equal(e.t, 1, status.Shards)
		},
		"crash after another node's purge": func(e *erasing) {
			require.NoError(e.t, e.Drop(e.t.Context(), erased))
			_, err := e.Erasure()
			require.NoError(e.t, err)
			e.crash()
		},
		"split": func(e *erasing) {
			e.apply(erased, append(e.secretRows(nil), journal.Erase(""))...)
			e.staysIdle()
			e.apply(bystander, journal.Erase("ada"))
		},
		"wipe after a purge": func(e *erasing) {
			e.apply(erased, journal.Erase("bob"))
			require.NoError(e.t, e.Drop(e.t.Context(), erased))
			e.crash()
		},
		"crash": func(e *erasing) { e.purge(); e.crash() },
		"snapshot": func(e *erasing) {
			view := e.db.Load().NewSnapshot()
			e.blockedBy(func() { view.Close() })
		},
		"iterator": func(e *erasing) {
			it, err := e.db.Load().NewIter(nil)
			require.NoError(e.t, err)
			e.blockedBy(func() { it.Close() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				e := newErasing(t)
				story(e)
				bubble.Sleep(eraseDelay + 5*time.Second)
				for range 2 { // it is durable, and has lost nothing else
					assert.Zero(t, e.PendingErasure())
					assert.Empty(t, e.found())
					rows, _, err := e.Piece(bystander, nil, 1<<20)
					require.NoError(t, err)
					assert.Len(t, rows, 4)
					e.crash()
				}
			})
		})
	}
}

func TestErasureIsAnnouncedAfterARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newErasing(t)
		e.OnPurge(func(context.Context) bool { return false })
		e.purge()
		bubble.Sleep(3 * eraseDelay)
		require.Zero(t, e.PendingErasure())
		var calls atomic.Int32
		for range 2 { // the second start has nothing to announce
			e.crash()
			e.OnPurge(func(context.Context) bool { calls.Add(1); return true })
			bubble.Sleep(3 * eraseDelay)
			assert.EqualValues(t, 1, calls.Load())
		}
	})
}

// A reopening would stall the store for a scan, and then fail the scan.
func TestErasureWaitsForAScan(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newErasing(t)
		d := e.db.Load()
		reader, err := e.Open(t.Context(), bystander, 1)
		require.NoError(t, err)
		old, err := d.NewIter(nil) // stops the pass after its compactions
		require.NoError(t, err)
		e.purge()
		bubble.Sleep(eraseDelay + time.Second)
		time.AfterFunc(time.Second, func() { old.Close() })
		require.NoError(t, reader.Scan(t.Context(), 0, func(journal.Row) error {
			bubble.Sleep(2 * time.Second)
			return d.guard.err()
		}))
		bubble.Sleep(time.Second)
		assert.Empty(t, e.found())
	})
}

// A store that serves in spite of damage might not open again.
func TestErasureDoesNotReopenADamagedStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newErasing(t)
		d := e.db.Load()
		old, err := d.NewIter(nil)
		require.NoError(t, err)
		e.purge()
		bubble.Sleep(eraseDelay + time.Second)
		tables, err := e.tables(d, allKeys)
		require.NoError(t, err)
		for path := range tables {
			e.damaged.Store(path, true)
		}
		require.NoError(t, old.Close())
		bubble.Sleep(time.Second)
		assert.NoError(t, d.guard.err())
		assert.ErrorContains(t, e.PendingErasure().Failure, "damaged")
	})
}

// Power fails before each change that a pass makes to the files.
func TestErasureSurvivesPowerLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newErasing(t)
		require.NoError(t, e.Close())
		var mu sync.Mutex
		var disks []*vfs.MemFS
		var armed atomic.Bool
		random := mathrand.New(mathrand.NewPCG(1, 2))
		e.Store = open(t, "store", errorfs.Wrap(e.files, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if armed.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				mu.Lock()
				defer mu.Unlock()
				kept := vfs.CrashCloneCfg{UnsyncedDataPercent: len(disks) % 3 * 50, RNG: random}
				disks = append(disks, e.files.CrashClone(kept))
			}
			return nil
		})))
		e.apply(erased, e.secretRows(e.secret)[1])
		require.NoError(t, e.db.Load().Flush())
		e.apply(bystander, journal.Row{Entity: "only in the log", Key: []byte("s"), Value: []byte("kept")})
		e.purge()
		first := e.db.Load()
		armed.Store(true)
		bubble.Sleep(eraseDelay + time.Second)
		mu.Lock()
		armed.Store(false)
		mu.Unlock()
		require.True(t, first != e.db.Load(), "the pass reopens the database")
		t.Log(len(disks), "crashes")
		for i, disk := range disks {
			require.NoError(t, e.Close())
			e.files, e.Store = disk, open(t, "store", disk)
			bubble.Sleep(eraseDelay + time.Second)
			rows, _, err := e.Piece(bystander, nil, 1<<20)
			require.NoError(t, err, i)
			require.Len(t, rows, 5, i)
			require.Zero(t, e.PendingErasure(), i)
			require.Empty(t, e.found(), i)
		}
	})
}

func FuzzKeysWithValues(f *testing.F) {
	at := place{1, 1}
	f.Add([]byte("\x15" + string(at.entity("")) + "\xffiv12345678"))
	f.Fuzz(func(t *testing.T, edit []byte) {
		for _, key := range keysWithValues(edit, []place{at}) {
			require.True(t, bytes.HasPrefix(key, at.key(keyRow)))
		}
	})
}
