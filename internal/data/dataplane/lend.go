package dataplane

import (
	"context"

	"github.com/droverhq/drover/internal/data/entity"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Lend gives the log of a shard that this node serves to a backup or a restore.
func (p *Plane) Lend(ctx context.Context, at journal.Place, purpose entity.Purpose) (*entity.Loan, error) {
	s := p.shell(at.Type)
	if s == nil || s.runtime == nil {
		return nil, entity.ErrNotHere
	}
	return s.runtime.LendFor(ctx, at.Shard, purpose)
}
