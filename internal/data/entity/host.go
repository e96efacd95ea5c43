package entity

import (
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// This file is how an entity reads its rows.

var _ keeper.Host = (*keeping)(nil)

// load reads what the entity has kept, unless it is there.
func (k *keeping) load(x *call) (err error) {
	if k.keeper != nil {
		return nil
	}
	k.awaitClock()
	span := x.beginLoadSpan()
	defer func() { span.End(err) }()
	defer k.beginLoad()()
	made := k.cell.shard.rt.cfg.Kind.NewKeeper()
	if e, ok := made.(keeper.Keeper); ok {
		err = e.Load(x, k)
	} else {
		err = k.restore(x, made)
	}
	if err != nil {
		return err
	}
	k.keeper, k.fresh = made, true
	k.indexed, k.stuck = k.wants(made.Due()), int32(k.cell.shard.rt.stuck.get(k.cell.shard, k.cell.id))
	return nil
}

// restore loads a Keeper that is not of package durable.
func (k *keeping) restore(x *call, made sharding.Keeper) error {
	rows, err := k.Rows(nil, 0)
	if err != nil {
		return err
	}
	err = made.Restore(x, rows, k.Rows)
	if unread, ok := errors.AsType[refusal](err); ok {
		return unread
	}
	return cannotRead(x, err) // nothing is written over it: a program that can read it may come
}

func (k *keeping) unreadable(x *call) error {
	if e, ok := k.keeper.(keeper.Keeper); ok {
		return cannotRead(x, e.Unreadable())
	}
	return nil
}

func cannotRead(x *call, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the state of %s/%s exists but cannot be read: %w", x.Type(), x.ID(), err)
}

// Rows implements keeper.Host, as do the following methods.
func (k *keeping) Rows(from []byte, limit int) ([]sharding.Row, error) {
	ctx, id := k.cell.shard.ctx, k.cell.id
	log, err := k.storage.Open(ctx)
	if err == nil {
		err = k.storage.CheckServing(ctx, log)
	}
	if err != nil {
		return nil, refusal{err}
	}
	return ownRows(log.Rows(ctx, max(k.last, k.storage.Uncommitted(id)), id, from, limit))
}

var _ keeper.LogHost = (*keeping)(nil)

// CommittedRows implements keeper.LogHost. What was written before load is visible, because load has waited.
func (k *keeping) CommittedRows(from []byte, limit int) ([]sharding.Row, error) {
	ctx := k.cell.shard.ctx
	log, err := k.storage.Open(ctx)
	if err != nil {
		return nil, refusal{err}
	}
	return ownRows(log.Rows(ctx, 0, k.cell.id, from, limit))
}

func ownRows(kept []journal.Row, err error) ([]sharding.Row, error) {
	if errors.Is(err, journal.ErrDamaged) {
		return nil, err // nobody is told to try it again
	}
	if err != nil {
		return nil, refusal{err}
	}
	rows := make([]sharding.Row, len(kept))
	for i, r := range kept {
		rows[i] = sharding.Row{Key: r.Key, Value: r.Value}
	}
	return rows, nil
}

// recentRow is a row that Row may be asked for, and that the store may not show yet.
type recentRow struct {
	hash uint64 // of its key
	at   journal.Position
}

// Row waits only for the latest write of its key. If it waited for all of the entity's records, a busy entity could
// handle just one request with a key per commit. What was written before load is visible, because load has waited.
func (k *keeping) Row(key []byte) ([]byte, error) {
	ctx := k.cell.shard.ctx
	log, err := k.storage.Open(ctx)
	if err != nil {
		return nil, refusal{err}
	}
	var after journal.Position
	hash := maphash.Bytes(seed, key)
	for _, r := range k.recent {
		if r.hash == hash {
			after = r.at
		}
	}
	read := log.Rows
	if lagging, ok := log.(journal.Lagging); ok {
		read = lagging.AppliedRows
	}
	rows, err := ownRows(read(ctx, after, k.cell.id, key, 1))
	return keeper.ValueOf(key, rows), err
}

// noteRecent adds the rows of the latest record, and drops those that the store shows by now.
func (k *keeping) noteRecent(log journal.Log, rows []sharding.Row) {
	if len(k.recent) > 0 {
		visible := log.Durable
		if lagging, ok := log.(journal.Lagging); ok {
			visible = lagging.Applied
		}
		upTo := visible()
		if i := slices.IndexFunc(k.recent, func(r recentRow) bool { return r.at > upTo }); i >= 0 {
			k.recent = k.recent[i:]
		} else {
			k.recent = nil
		}
	}
	for _, r := range rows {
		if r.Value != nil && keeper.OnDemand(r.Key) {
			k.recent = append(k.recent, recentRow{maphash.Bytes(seed, r.Key), k.last})
		}
	}
}

func (k *keeping) Batches() bool {
	version := k.cell.shard.rt.cfg.Version
	return version == nil || version() >= protocol.VersionOfDelivery
}

func (k *keeping) Run() uint64 { return k.storage.RunID() }

// slowBatch is how long a batch of Sends or answers may keep other messages waiting.
const slowBatch = 50 * time.Millisecond

func (k *keeping) Slow() bool { return time.Since(k.cell.shard.rt.began)-k.clock.at > slowBatch }

func (k *keeping) Panicked(value any, stack []byte) {
	const what = "an entity panicked"
	rt, text := k.cell.shard.rt, fmt.Sprint(value)
	rt.cfg.Panicked()
	if ok, hidden := rt.warned.Pass(what + "|" + text[:min(len(text), 32)]); ok {
		k.cell.logger().Error(what, "panic", text, "stack", string(stack), "repeated", hidden)
	}
}
