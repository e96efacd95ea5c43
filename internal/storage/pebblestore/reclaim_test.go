package pebblestore

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// measured is a store in virtual time whose gauge follows the first shards of cart, as package replica has it do.
type measured struct {
	*Store
	*attachment
	t    *testing.T
	stop context.CancelFunc
}

const measuredShards = 4

func openMeasured(t *testing.T, fs vfs.FS) *measured {
	m := &measured{Store: open(t, "store", fs), t: t}
	var err error
	m.attachment, err = attach(m.Store)
	require.NoError(t, err)
	for shard := range measuredShards {
		m.gauge.Follow(cart(shard), true)
	}
	var ctx context.Context
	ctx, m.stop = context.WithCancel(t.Context())
	go m.gauge.Run(ctx)
	return m
}

func (m *measured) close() {
	m.stop()
	require.NoError(m.t, m.Close())
}

func (m *measured) store(w *replication.Write) { require.NoError(m.t, m.attachment.write(w)) }

// fill gives each shard the same amount of rows, all in the lowest level.
func (m *measured) fill(rows func(shard int) []journal.Row) {
	for shard := range measuredShards {
		m.store(apply(cart(shard), rows(shard)...))
	}
	require.NoError(m.t, m.db.Load().Compact(m.t.Context(), allKeys.Start, allKeys.End, false))
}

// tableBytesWritten counts what flushes and compactions have written.
func (m *measured) tableBytesWritten() (n uint64) {
	for _, level := range m.db.Load().Metrics().Levels {
		n += level.TableBytesFlushed + level.TableBytesCompacted
	}
	return n
}

// offsetFromRounds moves the test's later steps between two rounds of the reclaimer. A round among a series of
// deletions would free only the first ones, and the rest may be too little garbage for another compaction.
func offsetFromRounds() { bubble.Sleep(reclaimEvery / 4) }

func largeDocuments(shard int) []journal.Row { return documents(shard, 20, 100<<10) }

// Space comes back on a store that gets no further writes, also if it restarts at once.
func TestSpaceComesBack(t *testing.T) {
	for name, remove := range map[string]func(p journal.Place, row journal.Row) *replication.Write{
		"dropped": func(p journal.Place, _ journal.Row) *replication.Write {
			return &replication.Write{Place: p, Wipe: true}
		},
		"emptied": func(p journal.Place, row journal.Row) *replication.Write { return apply(p, emptied(row)) },
		"deleted": func(p journal.Place, row journal.Row) *replication.Write {
			return apply(p, journal.Row{Entity: row.Entity, Key: row.Key})
		},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",restarts=", restarts), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					fs := vfs.NewMem()
					m := openMeasured(t, fs)
					defer func() { m.close() }()
					m.fill(largeDocuments)
					for shard := range 3 {
						for _, row := range documents(shard, 20, 0) {
							m.store(remove(cart(shard), row))
						}
					}
					if restarts {
						m.close()
						m = openMeasured(t, fs)
					}
					time.Sleep(5 * reclaimEvery)
					assert.Less(t, bytesIn(fs, true), int64(3<<20))
					got, _, err := m.Piece(cart(3), nil, 1<<30)
					require.NoError(t, err)
					require.Equal(t, largeDocuments(3), got)
				})
			})
		}
	}
}

// Garbage is found in tables that are much smaller than their rows.
func TestSpaceOfCompressedRowsComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		m := openMeasured(t, fs)
		defer m.close()
		m.fill(func(shard int) []journal.Row {
			rows := documents(shard, 60, 100<<10)
			for _, row := range rows {
				clear(row.Value[20<<10:])
			}
			return rows
		})
		before := bytesIn(fs, true)
		for shard := range measuredShards {
			for _, row := range documents(shard, 30, 0) {
				m.store(apply(cart(shard), emptied(row)))
			}
		}
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), before*6/10)
	})
}

// A little garbage is not worth rewriting the rest, until the disk is full. Rows that never reach a table are none.
func TestReclaimingCostsInProportion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFaulty()
		m := openMeasured(t, fs)
		defer m.close()
		m.fill(func(shard int) []journal.Row { return documents(shard, 40, 100<<10) })
		written, stored := m.tableBytesWritten(), bytesIn(fs, true)
		for shard := range measuredShards {
			for _, row := range documents(shard, 5, 100<<10) {
				m.store(apply(cart(shard), emptied(row)))
				row.Entity += "-temporary"
				m.store(apply(cart(shard), row))
				m.store(apply(cart(shard), emptied(row)))
			}
		}
		time.Sleep(time.Minute)
		assert.Equal(t, written, m.tableBytesWritten())

		fs.free.Store(mostReserve - 1)
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), stored-(3<<19))
	})
}

// The rows of a shard that the gauge does not follow look like garbage. They are rewritten once, not in every round.
func TestWrongEstimateCostsOneCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openMeasured(t, vfs.NewMem())
		defer m.close()
		m.store(apply(cart(measuredShards), documents(0, 60, 100<<10)...))
		m.fill(largeDocuments)
		offsetFromRounds()
		trickle := func() uint64 {
			for range 10 {
				m.store(apply(cart(0), documents(0, 1, 100<<10)...))
				time.Sleep(2 * reclaimEvery)
			}
			return m.tableBytesWritten()
		}
		assert.Equal(t, trickle(), trickle())
	})
}

// An error of the estimates that has ended hides no garbage.
func TestSpaceComesBackAfterAWrongEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		m := openMeasured(t, fs)
		defer m.close()
		late, rows := cart(measuredShards), documents(0, 60, 100<<10)
		m.store(apply(late, rows...))
		m.fill(largeDocuments)
		offsetFromRounds()
		time.Sleep(5 * reclaimEvery)
		m.gauge.Follow(late, true)
		time.Sleep(5 * reclaimEvery)
		for _, row := range rows {
			m.store(apply(late, emptied(row)))
		}
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), int64(9<<20))
	})
}

// What a backup still reads is freed when it has finished, even if it has reached the lowest level meanwhile.
func TestSpaceComesBackAfterASnapshot(t *testing.T) {
	for _, compacts := range []bool{false, true} {
		t.Run(fmt.Sprint("compacts=", compacts), func(t *testing.T) { testSpaceAfterASnapshot(t, compacts) })
	}
}

func testSpaceAfterASnapshot(t *testing.T, compacts bool) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		m := openMeasured(t, fs)
		defer m.close()
		m.fill(largeDocuments)
		snapshot := m.db.Load().NewSnapshot()
		for shard := range 3 {
			for _, row := range documents(shard, 20, 0) {
				m.store(apply(cart(shard), emptied(row)))
			}
		}
		if compacts {
			require.NoError(t, m.db.Load().Compact(t.Context(), allKeys.Start, allKeys.End, false))
		}
		time.Sleep(5 * reclaimEvery)
		require.NoError(t, snapshot.Close())
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), int64(3<<20))
	})
}

// The writer does not take the reclaimer's job in time, as while an erasure waits for it. The wait ends, and the
// garbage is not mistaken for an error of the estimates.
func TestSpaceComesBackAfterTheWriterWasBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		m := openMeasured(t, fs)
		defer m.close()
		m.fill(largeDocuments)
		snapshot := m.db.Load().NewSnapshot()
		for shard := range measuredShards {
			for _, row := range largeDocuments(shard) {
				m.store(apply(cart(shard), emptied(row)))
			}
		}
		require.NoError(t, m.db.Load().Compact(t.Context(), allKeys.Start, allKeys.End, false))
		m.erasures.busy <- struct{}{}
		require.NoError(t, snapshot.Close())
		require.ErrorIs(t, m.inWriter(t.Context(), func(*writing) {}), context.DeadlineExceeded)
		time.Sleep(5 * reclaimEvery)
		require.Greater(t, bytesIn(fs, true), int64(4<<20))
		<-m.erasures.busy
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), int64(1<<20))
	})
}

// boundedDisk has a reserve of 4 MiB. Only tables take its space.
type boundedDisk struct {
	vfs.FS
	capacity atomic.Int64
}

func (d *boundedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := max(d.capacity.Load()-bytesIn(d.FS, true), 0)
	return vfs.DiskUsage{TotalBytes: 64 << 20, AvailBytes: uint64(free)}, nil
}

// The rows that remain around the deleted ones are more than the reserve holds, so they are rewritten in parts.
func TestSpaceComesBackOnASmallFullDisk(t *testing.T) {
	fs := &boundedDisk{FS: vfs.NewMem()}
	fs.capacity.Store(1 << 30)
	m := openMeasured(t, fs)
	defer m.close()
	m.fill(func(shard int) []journal.Row { return documents(shard, 100, 100<<10) })
	require.NoError(t, m.awaitReplacedTables(t.Context(), m.db.Load()))
	before := bytesIn(fs, true)
	fs.capacity.Store(before + 4<<20 - 100<<10)
	m.look()
	require.Error(t, m.Refuses())
	var deletions []journal.Row
	for three := range slices.Chunk(documents(0, 100, 0), 3) {
		deletions = append(deletions, emptied(three[0]))
	}
	m.store(apply(cart(0), deletions...))
	require.Eventually(t, func() bool { return bytesIn(fs, true) < before-100<<10 && m.Refuses() == nil },
		time.Minute, 100*time.Millisecond)
}

func TestCloseCancelsACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		fs := onTableWrite(func() {
			if slow.Load() {
				time.Sleep(time.Second)
			}
		})
		m := openMeasured(t, fs)
		m.fill(largeDocuments)
		for shard := range measuredShards {
			for _, row := range documents(shard, 8, 0) {
				m.store(apply(cart(shard), emptied(row)))
			}
		}
		want, _, err := m.Piece(cart(3), nil, 1<<30)
		require.NoError(t, err)
		slow.Store(true)
		time.Sleep(7 * time.Second)
		require.Positive(t, m.db.Load().Metrics().Compact.NumInProgress)
		began := time.Now()
		m.close()
		assert.LessOrEqual(t, time.Since(began), sortFor+2*time.Second)

		slow.Store(false)
		m = openMeasured(t, fs)
		defer m.close()
		time.Sleep(5 * reclaimEvery)
		assert.Less(t, bytesIn(fs, true), int64(5<<20))
		got, _, err := m.Piece(cart(3), nil, 1<<30)
		require.NoError(t, err)
		require.Equal(t, want, got)
	})
}
