package entity

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/storage/journal"
)

// A restore seals an empty shard, fills it, and unseals it. No entity of a sealed shard can read its state, so none
// handles a message or an alarm. The seal is a row of the shard itself. So it outlives the process, and goes wherever
// the shard's state goes. Its key is too short for the index, and lies before all keys of that.
const sealKey = "\x00"

// Why a shard is not served, or takes no part in a restore.
var (
	ErrSealed   = errors.New("the shard is being restored from a backup, and the restore has to finish first")
	ErrNotEmpty = errors.New("it has state")
	ErrUnsealed = errors.New("it is served already")
)

// seal is what a shardStorage knows of that row.
type seal struct {
	step  iolock.Mutex // held during each step of a restore
	state atomic.Uint32
}

const (
	sealUnread uint32 = iota
	sealOff
	sealOn
)

// IsSeal says that a row is the seal of a shard whose restore is not finished.
func IsSeal(r journal.Row) bool { return r.Entity == "" && string(r.Key) == sealKey }

// learn takes the first rows of the shard itself, unless the state is known.
func (s *seal) learn(first []journal.Row) {
	found := sealOff
	if len(first) > 0 && IsSeal(first[0]) {
		found = sealOn
	}
	s.state.CompareAndSwap(sealUnread, found)
}

// served gives nil if the shard has no seal. It reads only if the first look through the index has not told.
func (f *shardStorage) served(ctx context.Context, log journal.Log) error {
	if err := f.live(ctx, log); err != nil {
		return err
	}
	if f.seal.state.Load() == sealUnread {
		first, err := log.Rows(ctx, 0, "", nil, 1)
		if err != nil && !errors.Is(err, journal.ErrDamaged) { // a damaged index does not end all entities
			return err
		}
		f.seal.learn(first)
	}
	if f.seal.state.Load() == sealOn {
		return ErrSealed
	}
	return nil
}

// Empty gives nil if the shard has no row, and ErrNotEmpty if it has one.
func (l *Loan) Empty(ctx context.Context) error { return l.atMost(ctx, 0) }

// atMost returns ErrNotEmpty if the shard has an entity, or more than n rows of its own.
func (l *Loan) atMost(ctx context.Context, n int) error {
	own, err := l.log.Rows(ctx, l.storage.latest(), "", nil, n+1)
	if err != nil {
		return err
	}
	ids, err := l.log.Entities(ctx, "", 1)
	if len(own) > n || len(ids) > 0 {
		return ErrNotEmpty
	}
	return err
}

// Seal seals an empty shard. One that is sealed stays as it is.
func (l *Loan) Seal(ctx context.Context) error {
	f := l.storage
	f.seal.step.Lock()
	defer f.seal.step.Unlock()
	err := f.served(ctx, l.log)
	if errors.Is(err, ErrSealed) {
		return f.wait(ctx, f.latest())
	}
	if err == nil {
		err = l.Empty(ctx)
	}
	if err == nil {
		err = l.admit(ctx)
	}
	if err != nil {
		return err
	}

	// Entities that are in memory believe that they have no state, and may still write some.
	f.seal.state.Store(sealOn)
	if err = f.shard.vacate(ctx); err == nil {
		err = l.Empty(ctx)
	}
	if err == nil {
		_, err = f.append(l.log, []journal.Row{{Key: []byte(sealKey), Value: []byte{}}})
	}
	if err != nil {
		l.serve()
		return err
	}
	return f.wait(ctx, f.latest())
}

func (l *Loan) admit(ctx context.Context) error {
	if l.Fence == nil {
		return nil
	}
	return l.Fence(ctx)
}

// vacate returns once the entities that are in memory now have left it.
func (s *shard) vacate(ctx context.Context) error {
	s.mu.Lock()
	cells := maps.Clone(s.cells)
	s.mu.Unlock()
	for len(cells) > 0 {
		for _, c := range s.idleCells() {
			c.passivate()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
		s.mu.Lock()
		maps.DeleteFunc(cells, func(id string, c *cell) bool { return s.cells[id] != c })
		s.mu.Unlock()
	}
	return nil
}

// Fill adds rows to a sealed shard, and returns once they are durable.
func (l *Loan) Fill(ctx context.Context, rows []journal.Row) error {
	l.storage.seal.step.Lock()
	defer l.storage.seal.step.Unlock()
	switch err := l.storage.served(ctx, l.log); {
	case err == nil:
		return ErrUnsealed
	case !errors.Is(err, ErrSealed):
		return err
	}
	if err := l.admit(ctx); err != nil {
		return err
	}
	return l.write(ctx, rows...)
}

// Unseal has the shard served. One without a seal stays as it is.
func (l *Loan) Unseal(ctx context.Context) error { return l.unseal(ctx, false) }

// Release is Unseal for a restore that is abandoned. It returns ErrSealed if the shard has been filled.
func (l *Loan) Release(ctx context.Context) error { return l.unseal(ctx, true) }

func (l *Loan) unseal(ctx context.Context, onlyEmpty bool) error {
	l.storage.seal.step.Lock()
	defer l.storage.seal.step.Unlock()
	if err := l.storage.served(ctx, l.log); !errors.Is(err, ErrSealed) {
		return err
	}
	if onlyEmpty {
		switch err := l.atMost(ctx, 1); {
		case errors.Is(err, ErrNotEmpty):
			return ErrSealed
		case err != nil:
			return err
		}
	}
	if err := l.admit(ctx); err != nil {
		return err
	}
	if err := l.write(ctx, journal.Row{Key: []byte(sealKey)}); err != nil {
		return err
	}
	l.serve()
	return nil
}

// serve lets entities read, and wakes them as if the shard had just come to this node.
func (l *Loan) serve() {
	f := l.storage
	f.seal.state.Store(sealOff)
	f.allChanged()
	f.need(1)
	f.look(l.log, nil)
	if rt := f.shard.rt; rt.cfg.Habits.Remember && rt.cfg.Store != nil {
		rt.fresh.add(f.shard.id)
	}
}
