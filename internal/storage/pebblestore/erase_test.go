package pebblestore

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding/copies"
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
	put(&copies.Write{Place: p, Apply: []copies.Record{{Rows: rows}}})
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

func TestErasure(t *testing.T) {
	for name, story := range map[string]func(*erasing){
		"purge": (*erasing).purge,
		"wipe":  func(e *erasing) { require.NoError(e.t, e.Drop(e.t.Context(), erased)) },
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

func FuzzKeysWithValues(f *testing.F) {
	at := place{1, 1}
	f.Add([]byte("\x15" + string(at.entity("")) + "\xffiv12345678"))
	f.Fuzz(func(t *testing.T, edit []byte) {
		for _, key := range keysWithValues(edit, []place{at}) {
			require.True(t, bytes.HasPrefix(key, at.key(keyRow)))
		}
	})
}
