package pebblestore

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// The store counts the records that it has ever written, and notes the number under which the cluster last let it
// begin. The cluster keeps both in mind, and knows an old state of the disk by them (cluster/metadata/counts.go).
//
// They are the head of a log that belongs to no type: its epoch is the number, and its position the count. The head is
// part of each batch, so the count is as durable as the records.
var ownLog = place{}

// Count says how far the store has come. Whatever has been told to be durable is counted.
func (s *Store) Count() protocol.StoreCount { return *s.count.Load() }

// Begin makes the number of a start durable. It fails while the store takes nothing.
func (s *Store) Begin(ctx context.Context, start uint64) error {
	t := s.queue.Tail(journal.Place{}, sharding.Epoch(start), func(journal.Position, error) {})
	defer t.Close()
	return s.queue.Do(ctx, t, journal.Begin)
}

func (h head) count() protocol.StoreCount {
	return protocol.StoreCount{Start: uint64(h.epoch), Records: uint64(h.at)}
}

// recount reads how far the files have come. A store that is opened anew must have all that it had acknowledged: the
// disk has lied about it otherwise.
func (s *Store) recount(d *database) error {
	b, err := read(d.DB, ownLog.key(keyHead))
	if err != nil {
		return err
	}
	var h head
	if b != nil {
		if h, err = decodeHead(b); err != nil {
			return err
		}
		d.checkpoint = decodeCheckpoint(b[len(h.encode()):])
	}
	now := h.count()
	if had := s.count.Load(); had != nil && now.Less(*had) {
		return fmt.Errorf("the disk has lost acknowledged writes: it has %d records, and had %d: replace the disk, "+
			"and start the node again", now.Records, had.Records)
	}
	s.count.Store(&now)
	return nil
}
