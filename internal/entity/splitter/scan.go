package splitter

import (
	"context"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
)

// ProgressInterval is the time between two checks that the holder of a ScanLimit still commits records.
const ProgressInterval = 10 * time.Second

// ScanLimit lets one split of a node at a time scan a shard.
type ScanLimit chan struct{}

// NewScanLimit returns a limit that nobody holds.
func NewScanLimit() ScanLimit { return make(ScanLimit, 1) }

// acquire waits for the limit. release may be called repeatedly. The limit is also released if the writes to
// target stall, as they do while that shard is below min_replicas. target may be nil.
func (s ScanLimit) acquire(ctx context.Context, target *shardlog.Log) (release func(), err error) {
	select {
	case s <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released); <-s })
	if target != nil {
		go func() {
			defer release()
			for {
				before := target.HandleWrites()
				select {
				case <-released:
					return
				case <-time.After(ProgressInterval):
				}
				if target.HandleWrites() == before {
					return
				}
			}
		}()
	}
	return release, nil
}

// MarkLive returns once the child's live marker is committed. child is nil if the entities keep no state.
func MarkLive(ctx context.Context, child *shardlog.Log) error {
	if child == nil {
		return nil
	}
	return child.With(ctx, func(h *shardlog.Handle) error { return h.EnsureLive(ctx) })
}

// Clean deletes the parent's rows that have departed to a live child. parent is nil if the entities keep no state.
func Clean(ctx context.Context, parent *shardlog.Log, c layout.Child, scans ScanLimit) error {
	if parent == nil {
		return nil
	}
	release, err := scans.acquire(ctx, parent)
	if err != nil {
		return err
	}
	defer release()
	return parent.With(ctx, func(h *shardlog.Handle) error {
		if err := h.ConfirmLive(ctx, c); err != nil {
			return err
		}
		return h.DeleteRows(ctx, split.TakenBy(c))
	})
}
