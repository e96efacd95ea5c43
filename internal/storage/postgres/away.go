package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
)

// unread is what those hear who could not read, or open a shard. It has the store look whether the database is there:
// while nobody gets as far as a change, no change finds out.
func (s *Store) unread(err error) error {
	s.leaveReadOnly(err)
	if !s.seeking.Swap(true) {
		go s.seek()
	}
	return fmt.Errorf("%w: %w", journal.ErrUnavailable, plain(err))
}

// seek has the store refuse changes until the database can be reached.
func (s *Store) seek() {
	defer s.seeking.Store(false)
	for {
		ctx, cancel := context.WithTimeout(s.ctx, slowAfter)
		err := s.pool.Ping(ctx)
		cancel()
		switch {
		case s.ctx.Err() != nil:
			return
		case err == nil:
			if s.queue.Refuse(journal.Away, nil) {
				s.cfg.Logger.Info("the database can be reached again")
			}
			return
		}
		why := fmt.Errorf("%w: the database cannot be reached: %w", journal.ErrUnavailable, plain(err))
		if s.queue.Refuse(journal.Away, why) {
			s.cfg.Logger.Error("the database cannot be reached: durable entities reject writes",
				"reason", plain(err))
		}
		select {
		case <-time.After(againAfter):
		case <-s.ctx.Done():
			return
		}
	}
}

// Health returns when the database last answered a ping, and why it takes no changes now. Only a node with open shards
// pings it.
func (s *Store) Health() (answered time.Time, err error) {
	if at := s.pinged.Load(); at != nil {
		answered = *at
	}
	if why := s.Refuses(); why != nil {
		err = errors.New(journal.Cause(why))
	}
	return answered, err
}
