package replica

import "github.com/droverhq/drover/internal/storage/replication"

// The disk's writer sets the pace of replication. Append only adds a record to the machine's batch, and wakes the
// writer. Before each disk write, the writer calls flush, which has the machine write and send the records of all
// shards. So one flush makes one disk write and one frame per peer, and a peer answers each of its disk writes with one
// frame. While the disk is busy, the next batch grows.

// flush is called by the disk's writer.
func (s *Store) flush() { s.post(replication.Flush{}) }

// earlyFlush is about half a frame. A larger batch saves little, so it goes to the peers while the disk is still busy.
const earlyFlush = 32 << 10

// noteBatched follows the addition of a record to the batch; s.mu is held.
func (s *Store) noteBatched(first bool, size int) {
	if first {
		s.batchedBytes = 0
		s.cfg.Disk.RequestBatch()
	}
	s.batchedBytes += size
	if s.batchedBytes >= earlyFlush {
		s.step(replication.Flush{})
	}
}
