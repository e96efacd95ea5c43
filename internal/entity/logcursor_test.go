package entity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// copyOf is a backup and a restore of the shard.
func (s *shop) copyOf() journal.Store {
	loan, err := s.Acquire(s.t.Context(), 0, shardlog.ForLog)
	require.NoError(s.t, err)
	defer loan.Close()
	var rows []journal.Row
	require.NoError(s.t, loan.Scan(s.t.Context(), func(r journal.Row) error { rows = append(rows, r); return nil }))
	store := journal.NewMemory()
	log, err := store.Open(s.t.Context(), journal.Place{Type: "t"}, 1, func(journal.Position, error) {})
	require.NoError(s.t, err)
	defer log.Close()
	_, err = log.Append(rows)
	require.NoError(s.t, err)
	return store
}

// The backup has the entries 1 and 2. See diaryKind for the commands.
func TestCursorBelongsToOneHistory(t *testing.T) {
	const same, restored, lost = "same", "restored", "lost"
	for name, tc := range map[string]struct {
		before   []int // after the backup, and before the reader takes its cursor
		store    string
		after    []int
		replaced bool
	}{
		"grown":                  {[]int{3}, same, []int{4}, false},
		"trimmed":                {[]int{3}, same, []int{4, -3}, false},
		"deleted":                {[]int{3}, same, []int{0, 4}, false},
		"deleted before":         {[]int{3, 0}, same, []int{4}, false},
		"restored to the cursor": {nil, restored, []int{3}, false},
		"shorter":                {[]int{3}, restored, nil, true},
		"equal values":           {[]int{3}, restored, []int{3, 4}, true},
		"trim undone":            {[]int{3, -3}, restored, []int{3, 4}, true},
		"grown and trimmed":      {[]int{3}, restored, []int{3, 4, -3}, true},
		"trimmed twice":          {[]int{3}, restored, []int{-1, 3, 4, -3}, true},
		"both trimmed":           {[]int{3, -3}, restored, []int{3, 4, -3}, true},
		"trimmed after a trim":   {[]int{-1, 3, -3}, same, []int{4}, false},
		"lost":                   {nil, lost, []int{1, 2, 3}, true},
		"lost and trimmed":       {nil, lost, []int{1, 2, 3, -2}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newShopOf(t, diaryKind, journal.NewMemory(), 1)
				s.write(1, 2)
				stores := map[string]journal.Store{restored: s.copyOf(), lost: journal.NewMemory()}
				s.write(tc.before...)
				p := s.page(s.askLog(keeper.LogQuery{}))
				cursor := p.End()
				if stores[same] = s.copyOf(); len(p.Entries) > 0 {
					end := s.page(s.askLog(keeper.LogQuery{After: keeper.LogEnd}))
					require.Equal(t, cursor, end.End())
				}
				<-time.After(time.Second)
				s = newShopOf(t, diaryKind, stores[tc.store], 2)
				s.write(tc.after...)
				p = s.page(s.askLog(keeper.LogQuery{After: cursor.Position, Mark: cursor.Mark}))
				assert.Equal(t, tc.replaced, p.Replaced)
				assert.Equal(t, tc.replaced, len(p.Entries) == 0)
			})
		})
	}
}
