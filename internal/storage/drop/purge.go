package drop

import (
	"context"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The pause after a failed deletion doubles from firstRetry to lastRetry.
const (
	firstRetry = time.Second
	lastRetry  = time.Minute
)

// Run deletes the state of dropped types until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var wg sync.WaitGroup
	if s.cfg.Database != nil {
		wg.Go(func() { s.follow(ctx, "postgres", s.purgeDatabase) })
	}
	s.follow(ctx, "embedded", s.cfg.Disk)
	wg.Wait()
}

func (s *Service) purgeDatabase(ctx context.Context, d protocol.Drop) error {
	if !d.Pending {
		return nil
	}
	if err := s.cfg.Database(ctx, d); err != nil {
		return err
	}
	s.cfg.Logger.Info("the rows of a dropped type are deleted from PostgreSQL", "type", d.Type)
	return s.finish(ctx, d)
}

// follow calls purge for each tombstone of the map until it has succeeded once.
func (s *Service) follow(ctx context.Context, store string, purge Purge) {
	advanced, stop := s.cfg.Map.MapAdvances()
	defer stop()
	purged := map[sharding.TypeName]uint64{}
	for pause := firstRetry; ; {
		wake, retry := advanced, (<-chan time.Time)(nil)
		for _, d := range s.cfg.Map.Drops() {
			if purged[d.Type] >= d.Index {
				continue
			}
			switch err := purge(ctx, d); {
			case ctx.Err() != nil:
				return
			case err == nil:
				purged[d.Type] = d.Index
			default:
				s.cfg.Logger.Warn("the state of a dropped type cannot be deleted yet", "type", d.Type, "store", store,
					"error", err, "retry", pause)
				wake, retry = nil, time.After(pause)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
			pause = firstRetry
		case <-retry:
			pause = min(2*pause, lastRetry)
		}
	}
}
