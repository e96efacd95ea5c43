package backup

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// share is one owner's part of a cut.
type share struct {
	shards    []pinned
	snapshots map[journal.Store]journal.Snapshot
}

// pinned is a shard in a cut.
type pinned struct {
	place    journal.Place
	from     journal.Place // see shardlog.Handle.Rows
	has      func(journal.Row) bool
	handle   *shardlog.Handle // nil once it is closed
	epoch    sharding.Epoch
	at       journal.Position
	snapshot journal.Snapshot
	// unapplied are the changes of a blocked shard that snapshot may lack.
	unapplied []journal.Row
}

// readCut is the goroutine of a cut's cursor. It takes the steps that cut.go describes, and then reads the shards in
// the order of the request.
//
// It gives an empty page when a step is done, and another before it begins the next. Since give waits until the page
// is taken, the coordinator sets the pace: doStep takes the page before a step, and the one after it.
func (o *Owner) readCut(ctx context.Context, shards []ShardList, give func(Page) error) error {
	s := &share{snapshots: map[journal.Store]journal.Snapshot{}}
	defer s.close()
	awaitStep := func() error {
		if err := give(Page{}); err != nil {
			return err
		}
		return give(Page{})
	}
	err := s.prepare(ctx, o.acquire, places(shards))
	if err == nil {
		err = awaitStep()
	}
	if err == nil {
		err = s.pin(ctx, awaitStep)
	}
	if s.closeHandles(); err == nil {
		err = give(Page{})
	}
	for i := 0; i < len(s.shards) && err == nil; i++ {
		err = s.shards[i].read(ctx, give)
	}
	return err
}

func (s *share) prepare(ctx context.Context, acquire Acquire, all []journal.Place) error {
	s.shards = make([]pinned, len(all))
	var opening errgroup.Group
	opening.SetLimit(stepsAtOnce)
	for i, p := range all {
		opening.Go(func() error {
			handle, err := acquire(ctx, p, shardlog.ForSnapshot)
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
			s.shards[i] = pinned{place: p, handle: handle, epoch: handle.Epoch()}
			s.shards[i].from, s.shards[i].has = handle.Rows()
			return nil
		})
	}
	if err := opening.Wait(); err != nil {
		return err
	}
	for i := range s.shards {
		p := &s.shards[i]
		store := p.handle.Store()
		if s.snapshots[store] == nil {
			snapshotter, ok := store.(journal.Snapshotter)
			if !ok {
				return fmt.Errorf("the store of %s takes no snapshots", p.place)
			}
			snapshot, err := snapshotter.NewSnapshot(ctx)
			if err != nil {
				return err
			}
			s.snapshots[store] = snapshot
		}
		p.snapshot = s.snapshots[store]
	}
	return nil
}

// pin pauses the shards, waits until those of all other owners are paused, and takes the snapshots. Writes resume when
// it returns, or after maxPause.
func (s *share) pin(ctx context.Context, awaitOthers func() error) error {
	paused, resume := context.WithTimeout(ctx, maxPause)
	defer resume()
	if err := s.each(func(p *pinned) error { return p.handle.Pause(paused) }); err != nil {
		return err
	}
	if err := awaitOthers(); err != nil {
		return err
	}
	err := s.each(func(p *pinned) (err error) {
		p.at, p.unapplied, err = p.handle.Flush(paused)
		if err != nil {
			return fmt.Errorf("its latest writes are not committed: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, snapshot := range s.snapshots { // unordered: nothing changes meanwhile
		if err := snapshot.Pin(paused); err != nil {
			return err
		}
	}
	return s.each(func(p *pinned) error { return p.handle.Unchanged(paused) })
}

func (s *share) each(do func(*pinned) error) error {
	for i := range s.shards {
		if err := do(&s.shards[i]); err != nil {
			return fmt.Errorf("%s: %w", s.shards[i].place, err)
		}
	}
	return nil
}

func (p *pinned) read(ctx context.Context, give func(Page) error) error {
	stored := func(each func(journal.Row) error) error { return p.snapshot.Scan(ctx, p.from, p.at, each) }
	return paginate(p.place, p.epoch, give, func(each func(journal.Row) error) error {
		return journal.Overlay(stored, p.unapplied)(func(r journal.Row) error {
			if shardlog.IsSeal(r) {
				return fmt.Errorf("%s: %w", p.place, shardlog.ErrSealed)
			}
			if !p.has(r) {
				return nil
			}
			return each(r)
		})
	})
}

func (s *share) closeHandles() {
	for i := range s.shards {
		if p := &s.shards[i]; p.handle != nil {
			p.handle.Close()
			p.handle = nil
		}
	}
}

func (s *share) close() {
	for _, snapshot := range s.snapshots { // unordered: each is closed alone
		snapshot.Close()
	}
}
