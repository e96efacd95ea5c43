package projection

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// A corrupt state does not say which index rows it has. They must still go when it is deleted or replaced.
func TestCorruptStateLeavesNoIndexRows(t *testing.T) {
	stateRow := func(id, state string) journal.Row {
		return journal.Row{Entity: id, Key: []byte(keeper.StateKey), Value: []byte("\x01" + state)}
	}
	garbage := stateRow("a", "\xff")
	brokenDelta := journal.Row{Entity: "a", Key: []byte("t\x00"), Value: []byte("\xff")}
	purge := []journal.Row{journal.Erase("a")}
	long := strings.Repeat("x", index.MaxShowBytes)
	tooMany := `{"n":[0`
	for i := range index.MaxElements {
		tooMany += "," + strconv.Itoa(i+1)
	}
	for name, c := range map[string]struct {
		old    string
		damage journal.Row
		state  []byte
		record []journal.Row
		rows   int
	}{
		"deleted":      {old: `{"n":[-1,1]}`, damage: garbage},
		"broken delta": {old: `{"n":1}`, damage: brokenDelta},
		"oversize":     {old: tooMany + "]}", damage: garbage},
		"truncated":    {old: fmt.Sprintf(`{"n":1,"text":%q}`, long), damage: garbage},
		"replaced":     {old: `{"n":[1,2]}`, damage: garbage, state: []byte(`{"n":1}`), rows: 1},
		"purged":       {old: `{"n":1}`, damage: stateRow("a", `{"n":2}`), record: purge},
		"misread":      {old: `{"n":1}`, damage: stateRow("a", `{"n":2}`)},
	} {
		t.Run(name, func(t *testing.T) {
			m := newManualShard(t)
			commit := func(rows []journal.Row) error { return m.handle.Write(t.Context(), rows...) }
			states := []journal.Row{stateRow("a", c.old)}
			for i := range stepRows { // the index takes more than one page
				states = append(states, stateRow("a"+strconv.Itoa(i), `{"n":0}`))
			}
			require.NoError(t, commit(states))
			m.defineOnly(1, "indexes.x", `{ by = ["n"], show = ["text"] }`)
			m.finishWork()
			require.NoError(t, commit([]journal.Row{c.damage}))

			turn := m.Begin("a")
			defer turn.End()
			turn.Changed(keeper.Changes{StateChanged: true, OldUnknown: true, OldCorrupt: true, State: c.state})
			require.NoError(t, turn.Append(m.handle.Journal(), c.record, commit))

			query := between(sectionOf(1, 0), sectionOf(2, 0), 2*stepRows)
			rows, err := m.handle.Journal().Select(t.Context(), "", query)
			require.NoError(t, err)
			own := 0
			for _, r := range rows {
				if id, _ := split.ItemIn(r.Key); id == "a" {
					own++
				}
			}
			assert.Equal(t, c.rows, own)
			assert.Equal(t, stepRows, len(rows)-own, "the rows of other entities stay")
		})
	}
}
