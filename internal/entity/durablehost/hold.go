package durablehost

import (
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// While the cluster is held after a restore, entities handle commands and Sends, but nothing reaches the outside world
// and no alarm runs. An effect waits before its attempt begins, so it uses up neither its timeout nor its retries. The
// timer index wakes only entities with work in progress.

func (t *Type) isHeld() bool { return t.Held != nil && t.Held() }

func (k keeperHost) Held() bool { return k.host.shard.Type.isHeld() }

// awaitRelease returns once the cluster is not held, or the shard has ended.
func (h *Host) awaitRelease() {
	for h.shard.Type.isHeld() && h.shard.Context.Err() == nil {
		_ = wait.For(h.shard.Context, shardlog.HoldPoll)
	}
}
