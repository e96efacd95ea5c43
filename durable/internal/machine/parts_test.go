package machine

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/rows/rowstest"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

func TestLogAlone(t *testing.T) {
	var store rowstest.Store
	var written, loaded entityLog
	var m rows.Meta
	store.Commit(func(out *rows.Output) {
		written.append(&program.Work{Appends: []json.RawMessage{[]byte("1"), []byte("2"), []byte("3")}, Trim: 1}, &m,
			out)
		written.sweep(&m, out)
	})
	assert.Len(t, store.From(rows.KeyEvent), 2)

	require.NoError(t, loaded.load(store.From(rows.KeyLog)[0].Value))
	var page keeper.LogPage
	require.NoError(t, loaded.reader(&store, &program.Kind{}, &m).readPage(&page, keeper.LogQuery{Limit: 1}))
	assert.Equal(t, []uint64{2, 3}, []uint64{page.First, page.Last})
	require.Len(t, page.Entries, 1)
	assert.Equal(t, "2", string(page.Entries[0].Value))

	var recovered rows.Meta
	require.NoError(t, loaded.recoverPositions(&store, 0, &recovered))
	assert.Equal(t, m, recovered)
}

func TestMetaRowHasTheLineage(t *testing.T) {
	for _, l := range []history.Lineage{
		{}, {Release: "größe"}, {Written: 1 << 40}, {Release: "1", Written: 5},
		{Unsaved: 1 << 63, Revision: 7, Origin: 9, Edited: 11, AbsentUntil: 13, Imported: 15, Purged: 17},
	} {
		e := &entity{meta: rows.Meta{Now: 7, StrictMerge: 1}, extras: &extras{foldAt: l.Written}}
		e.sweptMark = sweptMark(l.Origin)
		e.history.LoadLineage(l)
		want := storedMeta{
			e.meta, l.Written, l.Release, l.Unsaved, l.Revision, l.Origin, e.foldAt, l.Edited, l.AbsentUntil,
			l.Imported, l.Purged, e.sweptMark,
		}
		require.Equal(t, rows.Encode(want), e.metaRow().Value)
		var older rows.Meta // as earlier releases read it
		require.NoError(t, rows.Decoder.Unmarshal(e.metaRow().Value, &older))
		require.Equal(t, e.meta, older)
	}
}
