package backup

import (
	"context"
	"errors"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// A step can arrive after a concurrent attempt has finished its restore, and even after the next restore has begun. So
// each step names its restore, and the owner compares that with the log before it changes the shard. It does so while
// it excludes the shard's other steps. A seal that was admitted during RestoreFilling thus precedes the unseal, which
// is sent only in the next stage.

var errStaleStep = errors.New("another restore has overtaken this one")

// admits reports whether a request may change its shard while current is the latest restore.
func admits(current protocol.Restore, r Request) bool {
	unclaimed := !current.UnderWay() || !current.Covers(r.Type)
	isAt := func(stage protocol.RestoreStage) bool { return current.Same(*r.Restore) && current.Stage == stage }
	switch r.Do {
	case doSeal, doFill:
		return isAt(protocol.RestoreFilling)
	case doUnseal:
		return unclaimed || isAt(protocol.RestoreOpening)
	case doRelease:
		return unclaimed || isAt(protocol.RestoreFilling)
	default: // doCheck removes only orphaned seals
		return unclaimed
	}
}

// fence makes the changes of a handle depend on admits.
func (o *Owner) fence(handle *shardlog.Handle, r Request) {
	handle.Fence = func(ctx context.Context) error {
		current, err := o.restoring(ctx)
		if err == nil && !admits(current, r) {
			return errStaleStep
		}
		return err
	}
}

// check returns shardlog.ErrNotEmpty if a shard has state. It first unseals an empty shard that no restore claims.
func check(ctx context.Context, handle *shardlog.Handle) error {
	if handle.Fence != nil {
		if err := handle.UnsealIfEmpty(ctx); err != nil && !errors.Is(err, shardlog.ErrSealed) {
			return err
		}
	}
	return handle.Empty(ctx)
}
