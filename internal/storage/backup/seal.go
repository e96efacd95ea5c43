package backup

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// A write can reach a shard after a restore has found it empty, and before it is sealed. That restore can never
// finish, and would block backups of all other types. It has filled nothing yet, so it is abandoned: it releases the
// shards, and then removes its record from the log. If that is interrupted, repeating the restore completes it.

// askEmpty checks or seals all shards of v that are not blank. It does not stop at one that has state: a cancelled
// request could seal its shard after the release, and a check has to reach every orphaned seal.
func (r *restore) askEmpty(ctx context.Context, v Survey, do action) error {
	var written atomic.Pointer[error]
	v.placeAll(r.cluster)
	err := eachShard(ctx, v.Types, stepsAtOnce, func(ctx context.Context, p journal.Place) error {
		if v.isBlank(p) {
			return nil
		}
		err := r.ask(ctx, p, Request{Do: do})
		if hasState(err) {
			written.CompareAndSwap(nil, &err)
			return nil
		}
		return err
	})
	if first := written.Load(); err == nil && first != nil {
		return *first
	}
	return err
}

func hasState(err error) bool {
	refusal, ok := errors.AsType[*problem.Error](err)
	return ok && refusal.Hint == newCluster
}

// abandon undoes a restore that has filled no shard. It returns nil if there is nothing more to report.
func (r *restore) abandon(ctx context.Context, at protocol.Restore) error {
	v, err := r.cluster.Survey(ctx)
	if err != nil || !v.Restore.Same(at) || v.Restore.Stage != protocol.RestoreFilling {
		return err
	}
	if err := r.askAll(ctx, Request{Do: doRelease}); err != nil {
		return err
	}
	at.Stage = protocol.RestoreAbandoned
	if err := r.cluster.Advance(ctx, at); err != nil {
		return err
	}
	// Until then, a concurrent attempt could seal shards again.
	return r.askEmpty(ctx, Survey{Types: r.types}, doCheck)
}
