package shardlog

import (
	"context"
	"time"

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
	b := batcher{each: func(rows []journal.Row) error {
		err := each(rows)
		if err == nil {
			err = sleep(ctx, min(time.Since(began), maxThrottle))
		}
		began = time.Now()
		return err
	}}
	err := h.journal.Scan(ctx, h.log.Latest(), func(r journal.Row) error {
		if !match(r) {
			return nil
		}
		return b.add(r)
	})
	if err != nil {
		return err
	}
	return b.flush()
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

type batcher struct {
	each  func([]journal.Row) error
	rows  []journal.Row
	bytes int64
}

func (b *batcher) add(r journal.Row) (err error) {
	if len(b.rows) == scanRows || b.bytes+split.SizeOf(r) > split.MaxWrite {
		err = b.flush()
	}
	if r.Value == nil {
		r.Value = []byte{} // nil would delete the row
	}
	b.rows, b.bytes = append(b.rows, r), b.bytes+split.SizeOf(r)
	return err
}

func (b *batcher) flush() error {
	rows := b.rows
	b.rows, b.bytes = nil, 0
	if len(rows) == 0 {
		return nil
	}
	return b.each(rows)
}
