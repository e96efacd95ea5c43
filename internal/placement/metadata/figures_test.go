package metadata

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func figuresEntry(s *State, t *Type, metric string, figures ...protocol.ShardFigure) protocol.Entry {
	return protocol.Entry{Kind: protocol.KindStoreFigures, StoreFigures: &protocol.StoreFigures{
		Type: t.name, Metric: metric, Shards: t.numShards, ReadAt: s.index, Figures: figures,
	}}
}

func TestStoredFiguresAreInSnapshotsAndNotInTheMap(t *testing.T) {
	l := newNamedLog(t, protocol.VersionOfStoredFigures)
	require.Empty(t, l.edit(protocol.EditNames{Put: []protocol.NamedShard{{Name: "a"}, {Name: "b"}}},
		protocol.EditOptions{}))
	figures := []protocol.ShardFigure{{Shard: 0}, {Shard: 1, Figure: protocol.MaxFigure + 1}, {Shard: 2, Figure: 5}}
	revision := l.Revision()
	for _, metric := range []string{"heap", "unknown"} {
		require.Empty(t, l.append(figuresEntry(l.State, l.Type("t"), metric, figures...)))
	}
	assert.Equal(t, revision, l.Revision())

	snapshot, err := l.Snapshot()
	require.NoError(t, err)
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshot))
	assert.Equal(t, []string{"heap"}, StoredMetrics(restored.Type("t")))
	assert.Equal(t, Figures{0, protocol.MaxFigure, protocol.NoFigure}, StoredFigures(restored.Type("t"), "heap")[:3])
	again, err := restored.Snapshot()
	require.NoError(t, err)
	assert.Equal(t, snapshot, again)

	require.Empty(t, l.put(protocol.NamedShard{Name: "a", Require: "gpu"}, 0))
	assert.Zero(t, StoredFigures(l.Type("t"), "heap").Of(0), "a rule changes no load")
	l.setMetrics("other")
	assert.Empty(t, StoredMetrics(l.Type("t")))
}

func TestStoredFiguresNeedTheirVersionAndAreBounded(t *testing.T) {
	for version, code := range map[uint8]string{14: CodeRefused, 15: ""} {
		w := newDropping(t, version, "")
		cart := w.s.Type("cart")
		for k := range 2 * protocol.MaxStoredMetrics {
			w.apply(new(figuresEntry(w.s, cart, fmt.Sprint(k), protocol.ShardFigure{Figure: 1})), code)
		}
		assert.Len(t, StoredMetrics(cart), map[uint8]int{15: protocol.MaxStoredMetrics}[version])
	}
}
