package projection

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// manualShard has one entity, and no background work: the test takes the steps.
type manualShard struct {
	soleOwner
	*Shard
	t        *testing.T
	handle   *shardlog.Handle
	departed bool
}

func (m *manualShard) Serves(string) bool { return !m.departed }

func (*jsonSource) Export(s keeper.Stored) keeper.Exported {
	return keeper.Exported{State: keeper.StateIn(s.State)}
}

func newManualShard(t *testing.T) *manualShard {
	m, noLayout := &manualShard{t: t}, func() *layout.Layout { return nil }
	typ := NewType(Config{
		NewKeeper: func() sharding.Keeper { return nil }, Layout: noLayout, Wall: time.Now,
		Held: func() bool { return true }, Shards: func() []*Shard { return []*Shard{m.Shard} },
	})
	typ.started.Do(func() {})
	t.Cleanup(typ.Close)
	typ.source = &jsonSource{}
	log := shardlog.New(t.Context(), &shardlog.Config{Wall: time.Now, Layout: noLayout}, journal.NewMemory(), 0, 1, m)
	m.Shard = typ.NewShard(t.Context(), 0, log, m)
	var err error
	m.handle, err = m.acquire(t.Context())
	require.NoError(t, err)
	row := journal.Row{Entity: "a", Key: []byte(keeper.StateKey), Value: []byte("\x01" + `{"n":1}`)}
	require.NoError(t, m.handle.Write(t.Context(), row))
	return m
}

// defineOnly replaces all definitions with one.
func (m *manualShard) defineOnly(number uint64, key, spec string) {
	logged := protocol.Projection{Key: key, Spec: spec, Number: number, Since: number}
	set, err := NewSet(protocol.Projections{Revision: number, All: []protocol.Projection{logged}})
	require.NoError(m.t, err)
	m.typ.Define(set)
}

func (m *manualShard) finishWork() {
	for m.hasWork() {
		require.NoError(m.t, m.step())
	}
}

func (m *manualShard) rowsOf(number uint64) []journal.Row {
	require.NoError(m.t, m.log.Wait(m.t.Context(), m.log.Latest()))
	query := between(sectionOf(number, 0), sectionOf(number+1, 0), 10)
	rows, err := m.handle.Journal().Select(m.t.Context(), "", query)
	require.NoError(m.t, err)
	return rows
}

// The sender skips an entity that has left in a split. The switch is undone while it delivers the rest of the call.
func TestSkippedChangeKeepsItsMark(t *testing.T) {
	m := newManualShard(t)
	m.defineOnly(1, "feeds.x", "receive")
	m.finishWork()
	b := m.current().backlogs[0]
	pending := b.marks[item{id: "a"}]
	for _, departed := range []bool{true, false} {
		require.Len(t, m.rowsOf(1), 1)
		require.Len(t, b.marks, 1)
		pending.dirty, m.departed = false, departed
		p := b.sender.read(&batch{marks: []*mark{pending}})[0]
		require.Equal(t, departed, p.changes[0].json == nil)
		m.departed = false
		require.NoError(t, b.acknowledge(t.Context(), p))
	}
	assert.Empty(t, m.rowsOf(1))
}

// A purge does not delete the rows of a replaced index, so they must not wait for a build.
func TestReplacedIndexIsSweptFirst(t *testing.T) {
	m := newManualShard(t)
	m.defineOnly(1, "indexes.x", "n")
	m.finishWork()
	m.defineOnly(2, "indexes.x", "-n")
	m.departed = true // blocks the build
	for len(m.rowsOf(1)) > 0 {
		require.NoError(t, m.step())
		assert.True(t, m.typ.Unswept())
	}
	require.NoError(t, m.step())
	assert.False(t, m.typ.Unswept())
	m.Shard = m.typ.NewShard(t.Context(), 0, m.log, m)
	assert.True(t, m.typ.Unswept(), "a new owner does not know yet")
}

// damagedStore fails every Select.
type damagedStore struct{ journal.Store }

type damagedLog struct{ journal.Log }

func (d damagedStore) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, durable func(journal.Position, error),
) (journal.Log, error) {
	log, err := d.Store.Open(ctx, p, e, durable)
	return damagedLog{log}, err
}

func (damagedLog) Select(context.Context, string, journal.Query) ([]journal.Row, error) {
	return nil, journal.ErrDamaged
}

func TestDamagedDefinitions(t *testing.T) {
	m := newManualShard(t)
	load := func() error {
		cfg := &shardlog.Config{Wall: time.Now, Layout: m.typ.cfg.Layout}
		log := shardlog.New(t.Context(), cfg, damagedStore{journal.NewMemory()}, 0, 1, m)
		return m.typ.NewShard(t.Context(), 0, log, m).Load(t.Context())
	}
	require.ErrorIs(t, load(), journal.ErrDamaged, "the cluster's definitions are unknown")
	m.typ.SetUnused(true)
	require.NoError(t, load(), "the type has never had any")
	m.typ.SetUnused(false)
	require.ErrorIs(t, load(), journal.ErrDamaged, "it has some that this node cannot parse")
}

// A build continues under a new owner, but a resync must not inherit its cursor.
func TestInterruptedBuildMarksEverything(t *testing.T) {
	for _, since := range []uint64{1, 2} {
		m := newManualShard(t)
		var rows []journal.Row
		for i := range 2 * stepRows {
			row := journal.Row{Entity: strconv.Itoa(i), Key: []byte(keeper.StateKey), Value: []byte("\x01{}")}
			rows = append(rows, row)
		}
		require.NoError(t, m.handle.Write(t.Context(), rows...))
		m.defineOnly(1, "feeds.x", "receive")
		for len(m.rowsOf(1)) == 0 {
			require.NoError(t, m.step())
		}
		require.Empty(t, m.current().Built)
		require.NoError(t, m.handle.Write(t.Context(), journal.Row{Key: m.rowsOf(1)[0].Key})) // it is delivered
		m.Shard = m.typ.NewShard(t.Context(), 0, m.log, m)
		feed := protocol.Projection{Key: "feeds.x", Spec: "receive", Number: 1, Since: since}
		set, err := NewSet(protocol.Projections{Revision: since, All: []protocol.Projection{feed}})
		require.NoError(t, err)
		m.typ.Define(set)
		m.finishWork()
		assert.Len(t, m.current().backlogs[0].marks, len(rows)+int(since-1))
	}
}
