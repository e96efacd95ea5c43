package faultsim

import (
	"time"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A run that reshards without Options.Copy keeps the second type in a database that all nodes share. Opening a shard's
// log fences all earlier ones. A record may commit after its process has ended, or after its log has reported a loss.

// sharedShard is what the database has of a shard.
type sharedShard struct {
	epoch  sharding.Epoch
	writer *sharedLog
	rows   table
}

// sharedLog is one connection of a shard to the database.
type sharedLog struct {
	r             *shardRun
	opening, open bool
	rows          table
	appended      int
	committed     int
	lastCommit    int64 // when the last record reaches the database
	waiters       []commitWaiter
}

type commitWaiter struct {
	record int
	then   func()
}

// shares returns the type that keeps its state in the database, if there is one.
func (w *world) shares() sharding.TypeName {
	if !w.opts.reshard || w.opts.Keep {
		return ""
	}
	return w.types[1].name
}

func (w *world) inDatabase(s sharding.ShardID) *sharedShard {
	if w.splits.database[s] == nil {
		w.splits.database[s] = &sharedShard{}
	}
	return w.splits.database[s]
}

// isOpen begins to open the log if it is not open.
func (l *sharedLog) isOpen() bool {
	if r := l.r; !l.opening {
		l.opening = true
		r.h.p.later(10*time.Millisecond, func() {
			if s := r.h.p.w.inDatabase(r.key.Shard); r.shared == l && r.epoch >= s.epoch {
				s.epoch, s.writer, l.rows, l.open = r.epoch, l, s.rows, true
				r.wake()
			}
		})
	}
	return l.open
}

func (l *sharedLog) append(record []replication.Row) {
	r, p, w := l.r, l.r.h.p, l.r.h.p.w
	l.rows = l.rows.with(record)
	l.appended++
	rows, number, takes := l.rows, l.appended, w.upTo(5*time.Millisecond)
	if !w.calm && w.rng.IntN(10) == 0 {
		takes = w.upTo(100 * time.Millisecond)
	}
	l.lastCommit = max(l.lastCommit, w.now+int64(takes))
	w.schedule(l.lastCommit, nil, func() {
		s := w.inDatabase(r.key.Shard)
		if s.writer != l {
			w.schedule(w.now, p, l.lose)
			return
		}
		s.rows = rows
		w.schedule(w.now+int64(time.Millisecond), p, func() { l.advance(number) })
	})
	r.mirror(record)
}

func (l *sharedLog) advance(committed int) {
	if l.r.shared != l {
		return
	}
	l.committed = max(l.committed, committed)
	for len(l.waiters) > 0 && l.waiters[0].record <= l.committed {
		then := l.waiters[0].then
		l.waiters = l.waiters[1:]
		then()
	}
	l.r.drained()
}

func (l *sharedLog) whenCommitted(then func()) {
	if l.isIdle() {
		then()
	} else {
		l.waiters = append(l.waiters, commitWaiter{l.appended, then})
	}
}

func (l *sharedLog) isIdle() bool { return l == nil || l.committed == l.appended }

// lose ends the log, and the shard restarts with another one.
func (l *sharedLog) lose() {
	if r := l.r; r.shared == l {
		r.shared = &sharedLog{r: r}
		r.restarted()
		r.wake()
		r.drained()
	}
}

// keep ends a message. Its reply waits for all records that it rests on.
func (l *sharedLog) keep(entity string, reply func()) {
	if !l.open || l.r.killed {
		return
	}
	if l.r.h.p.w.rng.IntN(4) > 0 {
		l.append(l.r.update(entity))
	}
	l.whenCommitted(l.r.acknowledging(entity, reply))
}
