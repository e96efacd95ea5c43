package replica

import (
	"context"

	"github.com/droverhq/drover/internal/storage/pebblestore"
)

// OnPurge is that of the disk.
func (s *Store) OnPurge(announce func(context.Context) bool) { s.cfg.Disk.OnPurge(announce) }

// Erasure is that of the disk.
func (s *Store) Erasure() (pebblestore.ErasureStatus, error) { return s.cfg.Disk.Erasure() }

// PendingErasure is that of the disk.
func (s *Store) PendingErasure() pebblestore.ErasureStatus { return s.cfg.Disk.PendingErasure() }
