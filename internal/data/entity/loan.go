package entity

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// ErrNotHere says that this node does not serve a shard at present.
var ErrNotHere = errors.New("the node does not serve the shard at present")

// Loan is the log of a shard in the hands of a backup or a restore. It is the log that the entities use, since a second
// one would fence theirs.
type Loan struct {
	// Fence, if set, is asked before a step of a restore changes the shard. No other step runs in between.
	Fence func(context.Context) error

	storage *shardStorage
	log     journal.Log // nil if a blocked shard is lent ForSnapshot
	shard   sharding.ShardID
	layout  *split.Layout // nil unless the type has been doubled
	alias   bool          // the log is that of the parent
}

// Purpose says what a loan is for.
type Purpose uint8

const (
	// ForLog needs the shard's log to be open.
	ForLog Purpose = iota
	// ForSnapshot also accepts a shard that cannot commit, and whose log may therefore not open. The holder may pause
	// and flush the shard, but must read it from a snapshot of the store, and must not write.
	ForSnapshot
)

// Lend gives the log of a shard that this node holds a lease for. The shard does not rest before Return, but it may
// leave the node.
func (r *Runtime) Lend(ctx context.Context, id sharding.ShardID) (*Loan, error) {
	return r.LendFor(ctx, id, ForLog)
}

// LendFor is Lend for a purpose.
func (r *Runtime) LendFor(ctx context.Context, id sharding.ShardID, purpose Purpose) (*Loan, error) {
	layout, from := r.splits.layout.Load(), id
	if layout != nil {
		from = layout.Serving(id)
	}
	s := r.shards.get(from)
	if s == nil || s.storage == nil || !s.awaitCover(ctx) || s.leaves() {
		return nil, ErrNotHere
	}
	if from != id && !s.lendAlias(id) {
		return r.lendLater(ctx, id, purpose)
	}
	l := &Loan{storage: s.storage, shard: id, layout: layout, alias: from != id}
	s.storage.need(1)
	if purpose == ForSnapshot {
		if _, blocked := l.blocked(); blocked {
			return l, nil
		}
	}
	var err error
	if l.log, err = s.storage.open(ctx); err == nil {
		err = s.storage.live(ctx, l.log)
	}
	if err != nil {
		l.Return()
		return nil, err
	}
	return l, nil
}

// need counts those for whom the log stays open.
func (f *shardStorage) need(more int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.looks += more
}

// Return ends the loan.
func (l *Loan) Return() {
	if l.storage.need(-1); l.alias {
		s := l.storage.shard
		s.mu.Lock()
		defer s.mu.Unlock()
		s.aliasLoans--
	}
}

// lendAlias keeps a child from switching until the loan is returned. It returns false if it is too late for that.
func (s *shard) lendAlias(child sharding.ShardID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.attempt.Load(); a != nil && a.freeze.Load() != thawed || !s.rt.splits.layout.Load().IsAlias(child) {
		return false
	}
	s.aliasLoans++
	return true
}

func (r *Runtime) lendLater(ctx context.Context, id sharding.ShardID, purpose Purpose) (*Loan, error) {
	if err := sleep(ctx, splitTick/10); err != nil {
		return nil, err
	}
	return r.LendFor(ctx, id, purpose)
}

// Rows says where a snapshot has the shard's rows, and which of the rows there are its own. An alias has those of its
// parent that will depart, and a parent none of them.
func (l *Loan) Rows() (from journal.Place, has func(journal.Row) bool) {
	layout, shard := l.layout, l.shard
	return l.storage.shard.place(), func(r journal.Row) bool {
		if layout == nil {
			return true
		}
		id, ok := split.EntityOf(r)
		return ok && layout.Final(id) == shard
	}
}

// Epoch is that of this node's ownership.
func (l *Loan) Epoch() sharding.Epoch { return l.storage.shard.epoch }

// Scan gives all rows of the shard as of one moment. All that its entities have acknowledged is among them.
func (l *Loan) Scan(ctx context.Context, each func(journal.Row) error) error {
	// A shard that has left may have lost its rows here. So it must still be here once the store has chosen the moment.
	stayed := sync.OnceValue(func() error {
		if l.storage.shard.killed.Load() {
			return ErrNotHere
		}
		return nil
	})
	err := l.log.Scan(ctx, l.storage.latest(), func(r journal.Row) error {
		if err := stayed(); err != nil {
			return err
		}
		if IsSeal(r) {
			return ErrSealed
		}
		return each(r)
	})
	return cmp.Or(err, stayed())
}

// write returns once a record is durable.
func (l *Loan) write(ctx context.Context, rows ...journal.Row) error {
	at, err := l.storage.append(l.log, rows)
	if err != nil {
		return err
	}
	defer l.storage.loanWrites.Add(1)
	return l.storage.wait(ctx, at)
}
