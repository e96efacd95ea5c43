package gauge

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

var (
	here  = journal.Place{Type: "cart", Shard: 3}
	zeros = make([]byte, 1<<20)
)

// engine is one shard whose entities have one row each.
type engine struct {
	*Gauge
	values   map[string]int
	scanned  int
	err      error
	meantime func() // runs after a page is read, before the gauge has it
}

func newEngine() *engine {
	e := &engine{values: map[string]int{}}
	e.Gauge = New(e.readPage)
	return e
}

func (e *engine) readPage(_ context.Context, _ journal.Place, page *Page) (bool, error) {
	if e.err != nil {
		return false, e.err
	}
	const pageRows = 5000
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(e.values)), func(id string) bool { return id <= page.Entity })
	for _, id := range ids[:min(len(ids), pageRows)] {
		page.Add(id, nil, e.values[id])
		e.scanned++
	}
	if e.meantime != nil {
		e.meantime()
	}
	return len(ids) <= pageRows, nil
}

const deleted = -1

func (e *engine) write(n, size int) {
	r := journal.Row{Entity: strconv.Itoa(n)}
	if delete(e.values, r.Entity); size != deleted {
		r.Value, e.values[r.Entity] = zeros[:size], size
	}
	var b Batch
	b.Add(here, []journal.Row{r})
	e.Apply(&b)
}

func (e *engine) wipe() {
	var b Batch
	b.Wipe(here)
	e.Apply(&b)
}

func (e *engine) live() (bytes uint64) {
	for id, size := range e.values {
		bytes += uint64(len(id) + size)
	}
	return bytes
}

func (e *engine) step() bool {
	c, _ := e.next()
	return c != nil && e.advance(context.Background(), c) == nil
}

func (e *engine) finish() {
	for e.step() {
	}
}

// replica returns the figure of a node that scans the same rows.
func (e *engine) replica() uint64 {
	other := newEngine()
	other.values = e.values
	other.Follow(here, false)
	other.finish()
	return other.Bytes()
}

func (e *engine) report() []protocol.ShardStateLoad {
	var load protocol.NodeLoad
	e.Report(&load, e.at.Add(time.Second))
	return load.State.Shards
}

func TestAccuracy(t *testing.T) {
	var random *rand.Rand
	for name, size := range map[string]func() int{
		"tiny":       func() int { return 0 },
		"equal":      func() int { return 200 },
		"heavy tail": func() int { return int(min(50/random.Float64(), 1<<20)) },
	} {
		const shards, rows = 40, 10_000
		random = rand.New(rand.NewPCG(1, 2))
		var squares, worst float64
		for shard := range shards {
			var s sample
			var live float64
			for n := range rows {
				r := rowOf(strconv.Itoa(shard*rows+n/2), []byte{'s', byte(n % 2)}, size())
				s.put(r, maxSample)
				live += float64(r.size)
			}
			off := float64(s.bytes)/live - 1
			squares, worst = squares+off*off, max(worst, math.Abs(off))
			require.LessOrEqual(t, int(s.rows), maxSample)
		}
		t.Logf("%s: standard error %.1f %%, worst %.1f %%", name, 100*math.Sqrt(squares/shards), 100*worst)
		assert.Less(t, math.Sqrt(squares/shards), 0.05, name)
		assert.Less(t, worst, 0.15, name)
	}
}

// After any writes, the estimate is the one that its definition gives for the rows that are left.
func TestSampleAgainstItsDefinition(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	var s sample
	rows := map[uint32]uint32{}
	for range 5000 {
		r := rowOf(strconv.Itoa(random.IntN(200)), nil, random.IntN(1<<random.IntN(12)))
		if random.IntN(3) == 0 {
			r.size = 0
		}
		s.put(r, 40)
		rows[r.hash] = r.size
		var want int64
		threshold := int64(1) << s.shift
		for hash, size := range rows {
			if float64(hash)/(1<<32) < float64(size)/float64(threshold) {
				want += max(int64(size), threshold)
			}
		}
		require.Equal(t, want, s.bytes)
	}
}

func TestFigureFollowsTheRows(t *testing.T) {
	e := newEngine()
	e.Follow(here, true)
	e.finish()
	for n := range 500 {
		e.write(n, n)
	}
	require.Equal(t, e.live(), e.Bytes(), "few rows are counted exactly")

	const rows = 20_000
	fill := func(size int) {
		for n := range rows {
			e.write(n, size)
		}
	}
	fill(300)
	before := e.Bytes()
	require.InEpsilon(t, e.live(), before, 0.1)
	require.Equal(t, e.replica(), before, "whatever the order of the writes")
	fill(300)
	require.Equal(t, before, e.Bytes(), "overwrites change nothing")
	for n := range rows / 3 {
		e.write(3*n, deleted)
	}
	require.InEpsilon(t, e.live(), e.Bytes(), 0.1)
	e.finish()
	require.Zero(t, e.scanned, "none of that has read a row")

	fill(1)
	e.finish()
	require.Equal(t, rows, e.scanned, "a shard that has lost most of its bytes is scanned, once")
	require.InEpsilon(t, e.live(), e.Bytes(), 0.1)

	e.wipe()
	require.Zero(t, e.Bytes())
}

func TestWritesDuringAScan(t *testing.T) {
	e, random := newEngine(), rand.New(rand.NewPCG(3, 4))
	const rows = 12_000
	for n := range rows {
		e.write(n, 100)
	}
	e.meantime = func() {
		for range 1000 {
			e.write(random.IntN(rows), deleted)
			e.write(random.IntN(rows), 110)
		}
	}
	e.Follow(here, true)
	e.Shard(here).Wrote(1)
	require.Empty(t, e.report(), "a shard without a figure is not reported as empty")
	e.finish()
	require.Equal(t, e.replica(), e.Bytes())

	e.meantime = e.wipe
	e.Rescan(here)
	e.finish()
	require.Zero(t, e.Bytes(), "a page from before a wipe is dropped")
}

// A scan outlasts an engine that is away, and gives up on damage.
func TestScanErrors(t *testing.T) {
	for why, want := range map[error]uint64{journal.ErrUnavailable: 10, journal.ErrDamaged: 0} {
		synctest.Test(t, func(t *testing.T) {
			e := newEngine()
			e.write(1, 9)
			e.err = why
			calls := 0
			e.read = func(ctx context.Context, p journal.Place, page *Page) (bool, error) {
				if calls++; calls == 4 {
					e.err = nil
				}
				return e.readPage(ctx, p, page)
			}
			e.Follow(here, true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			e.Run(ctx)
			assert.Equal(t, want, e.Bytes())
		})
	}
}

func TestScansArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := map[sharding.ShardID]int{}
		g := New(func(_ context.Context, p journal.Place, page *Page) (bool, error) {
			<-time.After(time.Millisecond)
			page.Add("e", nil, 1)
			pages[p.Shard]++
			return false, nil
		})
		for shard := range sharding.ShardID(100) {
			g.Follow(journal.Place{Shard: shard}, true)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond+4*time.Second)
		defer cancel()
		g.Run(ctx)
		assert.Len(t, pages, 100)
		assert.Equal(t, 3, pages[50], "one page each in 0.2 s, and then 5 % of the time")
	})
}

func TestReports(t *testing.T) {
	e := newEngine()
	e.wipe()
	e.write(1, 99)
	require.Empty(t, e.report(), "a standby is not named")
	require.EqualValues(t, 100, e.Bytes(), "but counts on its node")
	e.Follow(here, true)
	e.Shard(here).Read(7)
	require.Equal(t, []protocol.ShardStateLoad{{Type: "cart", Shard: 3, Bytes: 100, Read: 7}}, e.report())
	require.Len(t, e.report(), 1)

	for shard := range sharding.ShardID(manyShards) {
		e.Follow(journal.Place{Type: "other", Shard: shard}, true)
	}
	require.Empty(t, e.report(), "among many, an idle small shard is not named")
	e.write(2, smallShard)
	require.Len(t, e.report(), 1)
	e.Disown(here)
	require.Empty(t, e.report())
	e.Forget(here)
	require.Zero(t, e.Bytes())
}

func TestReportIsPartialUntilTheFirstPage(t *testing.T) {
	g := New(func(context.Context, journal.Place, *Page) (bool, error) { return true, nil })
	partial := func() bool { var l protocol.NodeLoad; g.Report(&l, 1); return l.State.Partial }
	g.Follow(journal.Place{Type: "t"}, true)
	assert.True(t, partial())
	c, _ := g.next()
	assert.True(t, partial())
	require.NoError(t, g.advance(t.Context(), c))
	assert.False(t, partial())
}
