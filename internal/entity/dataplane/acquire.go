package dataplane

import (
	"context"

	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// Acquire returns a handle to the log of a shard that this node serves to a backup or a restore.
func (p *Plane) Acquire(ctx context.Context, at journal.Place, purpose shardlog.Purpose) (*shardlog.Handle, error) {
	s := p.shell(at.Type)
	if s == nil || s.runtime == nil {
		return nil, entity.ErrNotHere
	}
	return s.runtime.Acquire(ctx, at.Shard, purpose)
}
