package shardlog

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// ErrNotHere says that this node does not serve a shard at present.
var ErrNotHere = errors.New("the node does not serve the shard at present")

// Handle gives a backup, a restore or a split access to a shard. It uses the same log as the entities, since a second
// one would fence theirs. The log is not closed as idle before Close, but the shard may leave the node.
type Handle struct {
	// Fence, if set, is asked before a step of a restore changes the shard. No other step runs in between.
	Fence func(context.Context) error

	log     *Log
	journal journal.Log // nil if a shard below min_replicas is acquired ForSnapshot
	request Request
}

// Request describes the handle that Acquire returns.
type Request struct {
	Purpose Purpose
	// Shard is the log's own shard, or a child that is still an alias of it in Layout.
	Shard   sharding.ShardID
	Layout  *layout.Layout // nil unless the type has been resharded
	OnClose func()         // may be nil; it is also called if Acquire fails
}

// Purpose says what a handle is for.
type Purpose uint8

const (
	// ForLog needs the shard's log to be open.
	ForLog Purpose = iota
	// ForSnapshot also accepts a shard below min_replicas, whose log may not open. The holder may pause
	// and flush the shard, but must read it from a snapshot of the store, and must not write.
	ForSnapshot
)

// Acquire returns a handle, which must be closed. The Owner has checked the lease.
func (l *Log) Acquire(ctx context.Context, r Request) (*Handle, error) {
	h := &Handle{log: l, request: r}
	l.addRefs(1)
	if r.Purpose == ForSnapshot {
		if _, below := h.belowMinReplicas(); below {
			return h, nil
		}
	}
	var err error
	h.journal, err = l.Open(ctx)
	if err == nil {
		err = h.EnsureLive(ctx)
	}
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// With calls use with a handle. Unlike Acquire, it accepts a child that is not live yet.
func (l *Log) With(ctx context.Context, use func(*Handle) error) error {
	l.addRefs(1)
	defer l.addRefs(-1)
	log, err := l.Open(ctx)
	if err != nil {
		return err
	}
	return use(&Handle{log: l, journal: log})
}

// HandleWrites counts the completed calls of Handle.Write, which shows whether a bulk copy makes progress.
func (l *Log) HandleWrites() uint64 { return l.handleWrites.Load() }

// Close releases a handle that Acquire has returned.
func (h *Handle) Close() {
	h.log.addRefs(-1)
	if h.request.OnClose != nil {
		h.request.OnClose()
	}
}

// Store returns the store that has the shard.
func (h *Handle) Store() journal.Store { return h.log.store }

// Journal returns the store's log, for reading.
func (h *Handle) Journal() journal.Log { return h.journal }

// Rows returns where a snapshot has the shard's rows, and which of the rows there are its own. An alias has those of
// its parent that will move to it, and a parent none of them.
func (h *Handle) Rows() (from journal.Place, has func(journal.Row) bool) {
	layout, shard := h.request.Layout, h.request.Shard
	return h.log.place, func(r journal.Row) bool {
		if layout == nil {
			return true
		}
		id, ok := split.EntityOf(r)
		return ok && layout.Final(id) == shard
	}
}

// Epoch is that of this node's ownership.
func (h *Handle) Epoch() sharding.Epoch { return h.log.epoch }

// Scan passes on all rows of the shard as of one moment. All that its entities have acknowledged is among them.
func (h *Handle) Scan(ctx context.Context, each func(journal.Row) error) error {
	// A shard that has left may have lost its rows here. So it must still be here once the store has chosen the moment.
	stayed := sync.OnceValue(func() error {
		if h.log.owner.Ended() {
			return ErrNotHere
		}
		return nil
	})
	err := h.journal.Scan(ctx, h.log.Latest(), func(r journal.Row) error {
		if err := stayed(); err != nil {
			return err
		}
		if IsSeal(r) {
			return ErrSealed
		}
		return each(r)
	})
	return cmp.Or(err, stayed())
}

// Write appends a record, and returns once it is committed.
func (h *Handle) Write(ctx context.Context, rows ...journal.Row) error {
	at, err := h.log.Append(h.journal, rows)
	if err != nil {
		return err
	}
	defer h.log.handleWrites.Add(1)
	return h.log.Wait(ctx, at)
}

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
	err := h.ScanBatches(ctx, match, func(rows []journal.Row) error {
		for i := range rows {
			rows[i].Value = nil
		}
		return h.Write(ctx, rows...)
	})
	if err != nil {
		return err
	}
	return h.Write(ctx, journal.Erase("")) // a later purge reaches only the shard that has the entity by then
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
