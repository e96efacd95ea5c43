package replica

import "github.com/droverhq/drover/internal/storage/replication"

// refusesMessage returns why the disk does not take what a peer sends, or nil. A standby at its reserve admits the
// same records as an owner, so that deletes work when all replicas are full.
func (s *Store) refusesMessage(msg *replication.Message) error {
	if msg.Kind == replication.Ack {
		return nil
	}
	if msg.Kind == replication.Offer || msg.Kind == replication.Piece {
		return s.cfg.Disk.Tight()
	}
	for _, r := range msg.Records {
		if err := s.cfg.Disk.Admits(msg.Place, r.Rows); err != nil {
			return err
		}
	}
	return s.cfg.Disk.Admits(msg.Place, nil)
}
