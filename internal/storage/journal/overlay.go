package journal

import (
	"bytes"
	"maps"
	"slices"
)

// Scan calls a function for each row of a shard, up to its first error.
type Scan = func(each func(Row) error) error

// Overlay returns a scan of rows with some later changes applied. A change without a value deletes its row. The rows
// of an entity stay consecutive and ordered by key.
func Overlay(rows Scan, changes []Row) Scan {
	if len(changes) == 0 {
		return rows
	}
	return func(each func(Row) error) error {
		byEntity := latestByEntity(changes)
		var entity string
		var pending []Row // the changes of entity that the scan has not reached
		emit := func(n int) error {
			for _, r := range pending[:n] {
				if r.Value == nil {
					continue
				}
				if err := each(r); err != nil {
					return err
				}
			}
			pending = pending[n:]
			return nil
		}
		enter := func(next string) error {
			err := emit(len(pending))
			entity, pending = next, byEntity[next]
			delete(byEntity, next)
			return err
		}
		first := true
		err := rows(func(r Row) error {
			if first || r.Entity != entity {
				first = false
				if err := enter(r.Entity); err != nil {
					return err
				}
			}
			n, changed := slices.BinarySearchFunc(pending, r, compareKeys)
			if changed {
				return emit(n + 1)
			}
			if err := emit(n); err != nil {
				return err
			}
			return each(r)
		})
		if err != nil {
			return err
		}
		for _, id := range slices.Sorted(maps.Keys(byEntity)) {
			if err := enter(id); err != nil {
				return err
			}
		}
		return emit(len(pending))
	}
}

// latestByEntity returns the last change of each row, ordered by key.
func latestByEntity(changes []Row) map[string][]Row {
	byEntity := map[string][]Row{}
	for _, r := range slices.Backward(changes) {
		byEntity[r.Entity] = append(byEntity[r.Entity], r)
	}
	for id, rows := range byEntity { // unordered: each is sorted alone
		slices.SortStableFunc(rows, compareKeys)
		byEntity[id] = slices.CompactFunc(rows, func(a, b Row) bool { return compareKeys(a, b) == 0 })
	}
	return byEntity
}

func compareKeys(a, b Row) int { return bytes.Compare(a.Key, b.Key) }
