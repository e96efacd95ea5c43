package replica

import "github.com/droverhq/drover/internal/storage/pebblestore"

// Erasure is that of the disk.
func (s *Store) Erasure() (pebblestore.ErasureStatus, error) { return s.cfg.Disk.Erasure() }

// PendingErasure is that of the disk.
func (s *Store) PendingErasure() pebblestore.ErasureStatus { return s.cfg.Disk.PendingErasure() }
