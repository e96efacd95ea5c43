package shardlog

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// A restore seals an empty shard, fills it, and unseals it. No entity of a sealed shard can read its state, so none
// handles a message or an alarm. The seal is a row of the shard itself. So it outlives the process, and goes wherever
// the shard's state goes. Its key is too short for the index, and lies before all keys of that.
const sealKey = "\x00"

// Why a shard is not served, or takes no part in a restore.
var (
	ErrSealed = reason.New(reason.Restoring,
		"the shard is being restored from a backup, and the restore has to finish first")
	ErrNotEmpty = errors.New("it has state")
	ErrUnsealed = errors.New("it is served already")
)

// seal is what a Log knows of that row.
type seal struct {
	step  iolock.Mutex // held during each step of a restore
	state atomic.Uint32
	count atomic.Uint64 // see Seals
}

const (
	sealUnread uint32 = iota
	sealOff
	sealOn
)

// IsSeal reports whether a row is the seal of a shard whose restore is not finished.
func IsSeal(r journal.Row) bool { return r.Entity == "" && string(r.Key) == sealKey }

// learn sets the state from the first rows of the shard itself, unless it is known.
func (s *seal) learn(first []journal.Row) {
	found := sealOff
	if len(first) > 0 && IsSeal(first[0]) {
		found = sealOn
	}
	s.state.CompareAndSwap(sealUnread, found)
}

// CheckServing returns nil if entities may read the shard, and ErrSealed during a restore or a split. It reads the
// seal only if the first scan of the index has not.
func (l *Log) CheckServing(ctx context.Context, log journal.Log) error {
	if err := l.ensureLive(ctx, log); err != nil {
		return err
	}
	if l.seal.state.Load() == sealUnread {
		first, err := log.Rows(ctx, 0, "", nil, 1)
		if err != nil && !errors.Is(err, journal.ErrDamaged) { // a damaged index does not end all entities
			return err
		}
		l.seal.learn(first)
	}
	if l.seal.state.Load() == sealOn {
		return ErrSealed
	}
	return nil
}

// Seals counts how often this generation has begun to seal the shard.
func (l *Log) Seals() uint64 { return l.seal.count.Load() }

// UnlessSealed calls do, unless Seals has changed since the caller found the shard serving. No seal begins meanwhile.
func (l *Log) UnlessSealed(seals uint64, do func() error) error {
	l.seal.step.Lock()
	defer l.seal.step.Unlock()
	if l.Seals() != seals {
		return ErrSealed
	}
	return do()
}

// OpenServing is Open followed by CheckServing.
func (l *Log) OpenServing(ctx context.Context) (journal.Log, error) {
	log, err := l.Open(ctx)
	if err != nil {
		return nil, err
	}
	return log, l.CheckServing(ctx, log)
}

// Empty returns nil if the shard has no row, and ErrNotEmpty if it has one.
func (h *Handle) Empty(ctx context.Context) error { return h.atMost(ctx, 0) }

// atMost returns ErrNotEmpty if the shard has an entity, or more than n rows of its own.
func (h *Handle) atMost(ctx context.Context, n int) error {
	own, err := h.journal.Rows(ctx, h.log.Latest(), "", nil, n+1)
	if err != nil {
		return err
	}
	ids, err := h.journal.Entities(ctx, "", 1)
	if len(own) > n || len(ids) > 0 {
		return ErrNotEmpty
	}
	return err
}

// Seal seals an empty shard. One that is sealed stays as it is.
func (h *Handle) Seal(ctx context.Context) error {
	l := h.log
	l.seal.step.Lock()
	defer l.seal.step.Unlock()
	err := l.CheckServing(ctx, h.journal)
	if errors.Is(err, ErrSealed) {
		return l.Wait(ctx, l.Latest())
	}
	if err == nil {
		err = h.Empty(ctx)
	}
	if err == nil {
		err = h.checkFence(ctx)
	}
	if err != nil {
		return err
	}

	// Entities that are in memory believe that they have no state, and may still write some.
	l.seal.state.Store(sealOn)
	l.seal.count.Add(1)
	err = l.owner.PassivateAll(ctx)
	if err == nil {
		err = h.Empty(ctx)
	}
	if err == nil {
		unbuilt := journal.Row{Key: []byte(split.ProgressKey)} // indexes and feeds must be built from the new rows
		_, err = l.Append(h.journal, []journal.Row{{Key: []byte(sealKey), Value: []byte{}}, unbuilt})
	}
	if err != nil {
		h.serve()
		return err
	}
	return l.Wait(ctx, l.Latest())
}

func (h *Handle) checkFence(ctx context.Context) error {
	if h.Fence == nil {
		return nil
	}
	return h.Fence(ctx)
}

// Fill adds rows to a sealed shard, and returns once they are durable.
func (h *Handle) Fill(ctx context.Context, rows []journal.Row) error {
	h.log.seal.step.Lock()
	defer h.log.seal.step.Unlock()
	if err := h.log.CheckServing(ctx, h.journal); !errors.Is(err, ErrSealed) {
		return cmp.Or(err, ErrUnsealed)
	}
	if err := h.checkFence(ctx); err != nil {
		return err
	}
	return h.Write(ctx, rows...)
}

// Unseal lets the shard be served. One without a seal stays as it is.
func (h *Handle) Unseal(ctx context.Context) error { return h.unseal(ctx, false) }

// UnsealIfEmpty is Unseal for a restore that is abandoned. It returns ErrSealed if the shard has been filled.
func (h *Handle) UnsealIfEmpty(ctx context.Context) error { return h.unseal(ctx, true) }

func (h *Handle) unseal(ctx context.Context, onlyEmpty bool) error {
	h.log.seal.step.Lock()
	defer h.log.seal.step.Unlock()
	if err := h.log.CheckServing(ctx, h.journal); !errors.Is(err, ErrSealed) {
		return err
	}
	if onlyEmpty {
		err := h.atMost(ctx, 1)
		switch {
		case errors.Is(err, ErrNotEmpty):
			return ErrSealed
		case err != nil:
			return err
		}
	}
	if err := h.checkFence(ctx); err != nil {
		return err
	}
	if err := h.Write(ctx, journal.Row{Key: []byte(sealKey)}); err != nil {
		return err
	}
	h.serve()
	return nil
}

// serve lets entities read, and wakes them as if the shard had just started on this node.
func (h *Handle) serve() {
	l := h.log
	l.seal.state.Store(sealOff)
	l.Subscribers.notifyAll(false, func(string) bool { return true })
	l.addRefs(1)
	l.scanTimers(h.journal, nil)
	l.owner.Unsealed()
}
