package entity

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/journal"
	"github.com/droverhq/drover/sharding"
)

// The index of a shard has a row for each entity that wants to do something by itself. Its key is the time, in ns
// since 1970 (8 bytes, the highest first), and the entity's id. atOnce stands for an entity that waits for the end of
// something: it is called as soon as its shard has come to this node. From then on what it waits for is in memory.
//
// A command that has failed comes again a little later. If its entity leaves memory meanwhile, that time is forgotten
// and its row stays. An entity that is called by such a row takes it away.
const atOnce = 1

func dueKey(at int64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(id)), uint64(at)), id...)
}

// due changes the time of an entity in the index.
func (f *shelf) due(id string, was, at int64) (rows []journal.Row) {
	if was == at {
		return nil
	}
	if was != 0 {
		rows = append(rows, journal.Row{Key: dueKey(was, id)})
	}
	if at != 0 {
		rows = append(rows, journal.Row{Key: dueKey(at, id), Value: []byte{}})
	}
	return rows
}

// remind has the index looked at by a time.
func (f *shelf) remind(at int64) {
	if at <= atOnce {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || f.next != 0 && f.next <= at {
		return
	}
	f.next = at
	f.arm()
}

// arm has the timer fire at f.next; f.mu is held.
func (f *shelf) arm() {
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
	// lookAgain is the pause after which a store is asked again that gave no rows.
	lookAgain = time.Second
)

// ring wakes those whose time has come. Those that wait for an end are in memory already. A log that was closed
// meanwhile is opened for that.
func (f *shelf) ring() {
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
func (f *shelf) look(log journal.Log, from []byte) {
	if next, pause := f.wakeSome(log, from); pause > 0 {
		time.AfterFunc(pause, func() { f.look(log, next) })
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.looks--
}

// wakeSome gives where it is to go on, and after which pause; none: there is nothing more to wake now.
func (f *shelf) wakeSome(log journal.Log, from []byte) (next []byte, pause time.Duration) {
	if f.shard.leaves() {
		return nil, 0 // the next owner looks for itself
	}
	rows, err := log.Rows(f.shard.ctx, f.latest(), "", from, wakeTogether+1)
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
	now := f.shard.rt.cfg.Wall().UnixNano()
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
		for _, id := range stirring {
			s := r.shards.get(id)
			if s == nil {
				continue
			}
			if _, err := s.shelf.open(s.ctx); err != nil && s.ctx.Err() == nil {
				r.fresh.add(id)
			}
		}
		if r.cfg.Habits.Remember {
			r.remember(came)
		}
	}()
}
