package entity

import (
	"context"

	"github.com/droverhq/drover/internal/data/keeper"
)

var _ keeper.EffectHost = (*keeping)(nil)

// started is an attempt that an entity has asked for. It may still wait for the commit of its turn.
type started struct {
	cancel    context.CancelFunc // nil until an effect has its context
	cancelled bool
}

// EffectOptions implements keeper.EffectHost.
func (k *keeping) EffectOptions() bool {
	version := k.cell.shard.rt.cfg.Version
	return version == nil || version() >= versionOfHandover
}

// CancelAttempt implements keeper.EffectHost.
func (k *keeping) CancelAttempt(number uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s, ok := k.started[number]; ok {
		if k.started[number] = (started{cancelled: true}); s.cancel != nil {
			s.cancel()
		}
	}
}

// onCancel has CancelAttempt call cancel, or calls it at once if that has come first.
func (k *keeping) onCancel(number uint64, cancel context.CancelFunc) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s, ok := k.started[number]; s.cancelled {
		cancel()
	} else if ok {
		k.started[number] = started{cancel: cancel}
	}
}
