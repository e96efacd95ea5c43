package backup

import (
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/internal/storage/journal"
)

// foldDeltas returns a scan in which each state has its deltas applied. So a backup has nothing that was removed from
// a state, and every release can export it. Deltas that do not fit, or rows that only have such keys, pass unchanged.
func foldDeltas(rows scan) scan {
	return func(each func(journal.Row) error) error {
		var held []journal.Row // a state and its deltas
		release := func() error {
			for _, r := range folded(held) {
				if err := each(r); err != nil {
					return err
				}
			}
			held = held[:0]
			return nil
		}
		err := rows(func(r journal.Row) error {
			if len(held) == 0 || r.Entity != held[0].Entity || !keeper.IsDelta(r.Key) {
				if err := release(); err != nil {
					return err
				}
				if string(r.Key) != keeper.StateKey {
					return each(r)
				}
			}
			held = append(held, r)
			return nil
		})
		if err != nil {
			return err
		}
		return release()
	}
}

func folded(rows []journal.Row) []journal.Row {
	if len(rows) < 2 {
		return rows
	}
	var chain [][]byte
	for _, r := range rows[1:] {
		chain = append(chain, r.Value)
	}
	state, err := delta.Fold(rows[0].Value, chain)
	if err != nil {
		return rows
	}
	rows[0].Value = state
	return rows[:1]
}
