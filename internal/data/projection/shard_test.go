package projection

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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
	m, noLayout := &manualShard{t: t}, func() *split.Layout { return nil }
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
	rows, err := m.handle.Journal().Select(m.t.Context(), "", between(sectionOf(number, 0), sectionOf(number+1, 0), 10))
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
