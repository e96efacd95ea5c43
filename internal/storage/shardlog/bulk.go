package shardlog

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
)

const (
	// scanRows bounds the rows that a scan passes on together.
	scanRows = 2048
	// maxThrottle bounds the pause between two batches.
	maxThrottle = time.Second
)

// ScanBatches passes on the rows that match, in batches that fit into a record. After each it pauses for as long as
// reading and handling the batch took, so that requests keep their share of the processors and the store.
func (h *Handle) ScanBatches(ctx context.Context, match func(journal.Row) bool, each func([]journal.Row) error) error {
	began := time.Now()
	scan := func(each func(journal.Row) error) error { return h.journal.Scan(ctx, h.log.Latest(), each) }
	return inBatches(scan, match, func(rows []journal.Row) error {
		err := each(rows)
		if err == nil {
			err = wait.For(ctx, min(time.Since(began), maxThrottle))
		}
		began = time.Now()
		return err
	})
}

// DeleteRows deletes the rows that match, in batches.
func (h *Handle) DeleteRows(ctx context.Context, match func(journal.Row) bool) error {
	return h.ScanBatches(ctx, match, func(rows []journal.Row) error {
		for i := range rows {
			rows[i].Value = nil
		}
		return h.Write(ctx, rows...)
	})
}

// inBatches passes on the rows of a scan that match, in batches that fit into a record.
func inBatches(
	scan func(func(journal.Row) error) error, match func(journal.Row) bool, each func([]journal.Row) error,
) error {
	var rows []journal.Row
	var size int64
	err := scan(func(r journal.Row) (err error) {
		if !match(r) {
			return nil
		}
		if len(rows) == scanRows || len(rows) > 0 && size+split.SizeOf(r) > split.MaxWrite {
			err = each(rows)
			rows, size = nil, 0
		}
		if r.Value == nil {
			r.Value = []byte{} // nil would delete the row
		}
		rows, size = append(rows, r), size+split.SizeOf(r)
		return err
	})
	if err != nil || len(rows) == 0 {
		return err
	}
	return each(rows)
}
