package pebblestore

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

// damagedStore has shards that share a table, and outdated rows of theirs in an older one.
type damagedStore struct {
	*Store
	a     *attachment
	t     *testing.T
	fs    vfs.FS
	docs  [][]journal.Row
	table string
}

func newDamagedStore(t *testing.T, shards, rows int) *damagedStore {
	return newDamagedStoreOn(t, vfs.NewMem(), shards, rows)
}

func newDamagedStoreOn(t *testing.T, fs vfs.FS, shards, rows int) *damagedStore {
	d := &damagedStore{t: t, fs: fs}
	d.reopen()
	for shard := range shards {
		require.NoError(t, d.a.write(apply(cart(shard), documents(100+shard, rows+1, 10)...)))
	}
	require.NoError(t, d.db.Load().Compact(t.Context(), allKeys.Start, allKeys.End, false))
	d.db.Load().sorter.pause(sortAgain)
	for shard := range shards {
		docs := documents(shard, rows+1, 300)
		docs[rows].Value = nil
		require.NoError(t, d.a.write(apply(cart(shard), docs...)))
		d.docs = append(d.docs, docs[:rows])
	}
	require.NoError(t, d.a.write(&replication.Write{Roster: &replication.Roster{Revision: 7}}))
	require.NoError(t, d.db.Load().Flush())
	tables := files(t, d.fs, ".sst")
	d.table = tables[len(tables)-1]
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	return d
}

func (d *damagedStore) reopen() {
	if d.Store != nil {
		require.NoError(d.t, d.Close())
	}
	d.Store = open(d.t, "store", d.fs)
	var err error
	d.a, err = attach(d.Store)
	require.NoError(d.t, err)
}

// damage flips a bit in a row.
func (d *damagedStore) damage(shard, row int) {
	rot(d.t, d.fs, d.table, bytes.Index(content(d.t, d.fs, d.table), d.docs[shard][row].Value[100:120]))
}

// check returns the shards that are damaged. All others, and all entities that can be read, have their latest rows.
func (d *damagedStore) check() (damaged []int) {
	t := d.t
	for shard, want := range d.docs {
		verified := d.Verify(t.Context(), cart(shard))
		got, _, err := d.Piece(cart(shard), nil, 1<<30)
		if err == nil {
			require.Equal(t, want, got, "shard %d", shard)
		} else {
			require.ErrorIs(t, err, journal.ErrDamaged)
		}
		if verified != nil || err != nil {
			require.ErrorIs(t, verified, journal.ErrDamaged, "shard %d: %v", shard, err)
			damaged = append(damaged, shard)
		}
		r, err := d.Open(t.Context(), cart(shard), 1)
		require.NoError(t, err)
		for _, row := range want {
			if got, err := r.Rows(t.Context(), 0, row.Entity, nil, 0); err != nil {
				require.ErrorIs(t, err, journal.ErrDamaged)
			} else {
				require.Equal(t, []journal.Row{row}, got)
			}
		}
		r.Close()
	}
	return damaged
}

// refill replaces a shard as a snapshot does. The attachment outlives the repair.
func (d *damagedStore) refill(shard int) {
	require.NoError(d.t, d.a.write(&replication.Write{Place: cart(shard), Wipe: true}))
	require.NoError(d.t, d.a.write(apply(cart(shard), d.docs[shard]...)))
}

func (d *damagedStore) compact() {
	d.db.Load().sorter.resume()
	require.NoError(d.t, d.db.Load().Compact(d.t.Context(), allKeys.Start, allKeys.End, false))
}

func (d *damagedStore) format() int {
	is, err := read(d.db.Load().DB, []byte{keyStore})
	require.NoError(d.t, err)
	return int(is[0])
}

// Damage within one shard is healed by replacing that shard, and earlier releases can still open the store.
func TestWipeHeals(t *testing.T) {
	d := newDamagedStore(t, 3, 300)
	d.damage(1, 150)
	require.Equal(t, []int{1}, d.check())
	d.refill(1)
	require.Empty(t, d.check())
	d.compact()
	d.reopen()
	require.Empty(t, d.check())
	require.Equal(t, formatOfCopies, d.format())
	require.Empty(t, files(t, d.fs, ".damaged"))
}

// A damaged block holds several shards. Each stays damaged, also through compactions and restarts, until it is
// replaced: none ever shows its outdated rows.
func TestWipeHealsOneOfSeveral(t *testing.T) {
	d := newDamagedStore(t, 30, 4)
	d.damage(15, 2)
	damaged := d.check()
	require.Greater(t, len(damaged), 2)
	d.refill(damaged[0])
	require.Equal(t, formatOfCopies, d.format(), "the cluster may still roll back")
	d.Upgrade()
	for len(damaged) > 0 {
		d.refill(damaged[0])
		damaged = damaged[1:]
		require.ElementsMatch(t, damaged, d.check())
		require.Equal(t, len(damaged) > 0, d.format() == formatOfLoss)
		d.compact()
		d.reopen()
		require.ElementsMatch(t, damaged, d.check())
	}
	require.Len(t, files(t, d.fs, ".damaged"), 1)
}

// Damage that nobody repairs does not stop compactions for long.
func TestDamageDoesNotBlockCompactions(t *testing.T) {
	d := newDamagedStore(t, 3, 100)
	d.Upgrade()
	d.damage(1, 50)
	db := d.db.Load()
	db.sorter.resume()
	require.Error(t, db.Compact(t.Context(), allKeys.Start, allKeys.End, false))
	require.Eventually(t, func() bool { now := d.db.Load(); return now != nil && now != db }, patience, poll)
	d.compact()
	require.Equal(t, []int{1}, d.check())
}

// A bit flips anywhere in a table, its index and footer included. Replacing the damaged shards heals the store.
func TestAnyDamageHeals(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for i := range 40 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			d := newDamagedStore(t, 6, 10)
			d.Upgrade()
			size := len(content(t, d.fs, d.table))
			at := seeded.N(size)
			if i%2 == 0 {
				at = size - 1 - seeded.N(1000)
			}
			t.Logf("byte %d of %d", at, size)
			rot(t, d.fs, d.table, at)
			for _, shard := range d.check() {
				d.refill(shard)
			}
			for _, shard := range d.check() { // the repair may count a neighbor of the block as lost
				d.refill(shard)
			}
			require.Empty(t, d.check())
			d.compact()
			d.reopen()
			require.Empty(t, d.check())
		})
	}
}

// A compaction finds damage before the store has learned the cluster version, as at a start. The repair follows the
// news, without another compaction to ask for it.
func TestRepairFollowsALateUpgrade(t *testing.T) {
	d := newDamagedStore(t, 3, 100)
	d.damage(1, 50)
	db := d.db.Load()
	require.Equal(t, []int{1}, d.check())
	db.blocked.Store(true)                                         // as after a failed compaction
	require.NoError(t, d.queue.Do(t.Context(), nil, journal.Sync)) // the batch that refuses the repair
	require.Empty(t, d.Repaired())

	d.Upgrade()
	require.Eventually(t, func() bool { return len(d.Repaired()) > 0 }, sortAgain/4, poll)
	d.compact()
	require.Equal(t, []int{1}, d.check())
}

// Without standbys, what a repair counts as lost stays lost. So an entity that was readable before it still is.
func TestRepairLosesNoReadableEntity(t *testing.T) {
	for _, row := range []int{30, 70} {
		d := newDamagedStore(t, 1, 1)
		d.Upgrade()
		d.docs = append(d.docs, documents(1, 100, 1000))
		for i := range d.docs[1] { // with gaps, so that the index has bounds between the blocks
			d.docs[1][i].Entity = fmt.Sprintf("e%03d-x", 3*i)
		}
		require.NoError(t, d.a.write(apply(cart(1), d.docs[1]...)))
		require.NoError(t, d.db.Load().Flush())
		tables := files(t, d.fs, ".sst")
		d.table = tables[len(tables)-1]
		d.damage(1, row)
		unreadable := func() (entities []string) {
			r, err := d.Open(t.Context(), cart(1), 1)
			require.NoError(t, err)
			defer r.Close()
			for _, doc := range d.docs[1] {
				if _, err := r.Rows(t.Context(), 0, doc.Entity, nil, 0); err != nil {
					entities = append(entities, doc.Entity)
				}
			}
			return entities
		}
		before, db := unreadable(), d.db.Load()
		require.NotEmpty(t, before)
		db.blocked.Store(true) // as after a failed compaction
		require.Eventually(t, func() bool { return len(d.Repaired()) > 0 }, patience, poll)
		require.Subset(t, before, unreadable())
		require.Equal(t, []int{1}, d.check())
	}
}
