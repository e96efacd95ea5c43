package entity

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// The index of a shard has a row for each entity that wants to do something by itself. Its key is the time, in ns
// since 1970 (8 bytes, the highest first), and the entity's id. atOnce stands for an entity that waits for the end of
// something: it is called as soon as its shard has come to this node. From then on what it waits for is in memory.
//
// An entity with idempotency records or saved states has a second row, for the time at which it removes expired ones.
//
// A row may be out of date, for example if an older release has written it. The entity that it wakes then replaces it.
const atOnce = 1

func dueKey(at int64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(id)), uint64(at)), id...)
}

// indexed are the times of an entity in the index; 0: it has no such row.
type indexed struct{ due, expires int64 }

func (i indexed) has(at int64) bool { return at == i.due || at == i.expires }

// change returns the rows that replace earlier times with these.
func (i indexed) change(id string, was indexed) (rows []journal.Row) {
	if i == was {
		return nil
	}
	for _, at := range [...]int64{was.due, was.expires} {
		if at != 0 && !i.has(at) {
			rows = append(rows, journal.Row{Key: dueKey(at, id)})
		}
	}
	for _, at := range [...]int64{i.due, i.expires} {
		if at != 0 && !was.has(at) {
			rows = append(rows, journal.Row{Key: dueKey(at, id), Value: []byte{}})
		}
	}
	return rows
}

// wants gives the entity's times for the index, from the results of Due.
func (k *keeping) wants(at time.Time, open bool) (i indexed) {
	switch {
	case open:
		i.due = atOnce
	case !at.IsZero():
		i.due = at.UnixNano()
	}
	if e, ok := k.keeper.(keeper.Keeper); ok {
		i.expires = e.Expires()
	}
	return i
}

// repairIndex replaces the row that has woken the entity, if it is out of date. An entity that cannot be read keeps
// its rows, for a release that can.
func (k *keeping) repairIndex(x *call, at int64) error {
	if at == 0 || k.indexed.has(at) || k.unreadable(x) != nil {
		return nil
	}
	log, err := k.storage.open(x)
	if err != nil {
		return err
	}
	return k.append(log, k.indexed.change(k.cell.id, indexed{due: at}))
}

// remind has the index looked at by a time.
func (f *shardStorage) remind(at int64) {
	if at <= atOnce {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gate.Closed() || f.next != 0 && f.next <= at {
		return
	}
	f.next = at
	f.arm()
}

// arm has the timer fire at f.next; f.mu is held.
func (f *shardStorage) arm() {
	pause := max(time.Unix(0, f.next).Sub(f.shard.rt.cfg.Wall()), 0)
	if f.timer == nil {
		f.timer = time.AfterFunc(pause, f.ring)
	} else {
		f.timer.Reset(pause)
	}
}

// wakeTogether is how many entities are woken at once; the others follow after a moment.
const (
	wakeTogether = 256
	wakePause    = 50 * time.Millisecond
	// Alarms stay in the index until their type has room for them. While wakeAhead of its entities run or wait with
	// background work, a shard wakes only one per pause, and none if that one would wait for longer than maxWakeWait.
	// Sends are refused from a shorter wait on, so they cannot keep alarms out.
	wakeAhead    = 2048
	maxWakeWait  = 20 * time.Second
	crowdedPause = 250 * time.Millisecond
	// lookAgain is the pause after which a store is asked again that gave no rows.
	lookAgain = time.Second
)

// ring wakes those whose time has come. Those that wait for an end are in memory already. A log that was closed
// meanwhile is opened for that.
func (f *shardStorage) ring() {
	f.mu.Lock()
	log := f.log
	f.next = 0
	if log != nil {
		f.looks++
	}
	f.mu.Unlock()
	if log != nil {
		f.look(log, dueKey(atOnce+1, ""))
		return
	}
	if _, err := f.open(f.shard.ctx); err != nil && !errors.Is(err, journal.ErrFenced) && !f.shard.leaves() {
		f.remind(f.shard.rt.cfg.Wall().Add(lookAgain).UnixNano())
	}
}

// look wakes the entities of the index whose time has come, a few at a time, and has it looked at again for the next
// one. Who calls it has counted it in looks.
func (f *shardStorage) look(log journal.Log, from []byte) {
	if next, pause := f.wakeSome(log, from); pause > 0 {
		time.AfterFunc(pause, func() { f.look(log, next) })
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.looks--
}

// wakeSome gives where it is to go on, and after which pause; none: there is nothing more to wake now.
func (f *shardStorage) wakeSome(log journal.Log, from []byte) (next []byte, pause time.Duration) {
	if f.shard.leaves() {
		return nil, 0 // the next owner looks for itself
	}
	var rows []journal.Row
	err := f.live(f.shard.ctx, log) // which may change the rows
	if err == nil {
		rows, err = log.Rows(f.shard.ctx, f.latest(), "", from, wakeTogether+1)
	}
	if err == nil {
		if from == nil {
			f.seal.learn(rows)
		}
		err = f.served(f.shard.ctx, log)
	}
	switch {
	case errors.Is(err, ErrSealed):
		return nil, 0 // Unseal looks again
	case errors.Is(err, journal.ErrFenced) || errors.Is(err, journal.ErrLost):
		return nil, 0 // the log has ended, and with it the shard
	case err != nil:
		return from, lookAgain
	}
	rt := f.shard.rt
	now := rt.cfg.Wall().UnixNano()
	for i, r := range rows {
		if len(r.Key) < 8 {
			continue
		}
		at := int64(binary.BigEndian.Uint64(r.Key))
		switch {
		case at > now:
			f.remind(at)
			return nil, 0
		case i == wakeTogether:
			return r.Key, wakePause
		case i > 0 && rt.group.Background() >= wakeAhead, rt.group.Wait(admission.Background) > maxWakeWait:
			return r.Key, crowdedPause
		}
		f.shard.wake(string(r.Key[8:]), at)
	}
	return nil, 0
}

// leaves says that the shard is about to leave this node, or has left it.
func (s *shard) leaves() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopping || s.killed.Load()
}

// fresh are shards that have come to this node since the last look.
type fresh struct {
	mu     sync.Mutex
	shards []sharding.ShardID
}

func (f *fresh) add(id sharding.ShardID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.shards = append(f.shards, id)
}

func (f *fresh) take() []sharding.ShardID {
	f.mu.Lock()
	defer f.mu.Unlock()
	shards := f.shards
	f.shards = nil
	return shards
}

// openTogether is how many shards stir opens at once, so that they share the store's commits.
const openTogether = 64

// stir opens those of the shards that have come lately whose entities want to do something by themselves. Of all
// others nothing is read before the first message, unless entities are to be remembered.
func (r *Runtime) stir() {
	came := r.fresh.take()
	if len(came) == 0 {
		return
	}
	go func() {
		slices.Sort(came)
		stirring, err := r.cfg.Store.Stirring(context.Background(), r.cfg.Type, came)
		if err != nil {
			time.Sleep(wakePause)
			for _, id := range came {
				r.fresh.add(id)
			}
			return
		}
		for part := range slices.Chunk(stirring, openTogether) {
			var opens sync.WaitGroup
			for _, id := range part {
				if s := r.shards.get(id); s != nil {
					opens.Go(func() {
						if _, err := s.storage.open(s.ctx); err != nil && s.ctx.Err() == nil {
							r.fresh.add(id)
						}
					})
				}
			}
			opens.Wait()
		}
		if r.cfg.Habits.Remember {
			r.remember(came)
		}
	}()
}
