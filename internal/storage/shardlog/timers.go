package shardlog

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
)

// The timer index finds the entities that have work due while they are not in memory. It consists of rows of the shard
// itself, which an entity changes in the same record as its state. The key is a time in ns since 1970 (8 bytes, big
// endian), followed by the entity's id.
//
// A row may be out of date, for example if an older release has written it. The entity that it wakes then replaces it.

// AtOnce is the time of an entity that has a Send or an effect in progress. It is woken when its shard starts on a
// node. Later scans skip it, since it stays in memory until that work has completed.
const AtOnce = 1

const (
	// A scan wakes at most WakeBatch entities, and continues after WakePause.
	WakeBatch = 256
	WakePause = 50 * time.Millisecond
	// congestedPause is the delay of a scan while the Owner is congested.
	congestedPause = 250 * time.Millisecond
	// retryDelay is the delay after an error of the store.
	retryDelay = time.Second
	// HoldPoll is the interval at which work that is held checks for its release.
	HoldPoll = time.Second
)

// TimerKey returns the key of a row of the index.
func TimerKey(at int64, id string) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(id)), uint64(at)), id...)
}

// timeIn returns the time in a key of the index, or 0 if the key is too short for one.
func timeIn(key []byte) int64 {
	if len(key) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(key))
}

// Timers are the times of one entity in the index; 0: it has no such row.
type Timers struct {
	Due     int64 // its next work, or AtOnce
	Expires int64 // when it removes expired idempotency records or state history
}

// Has reports whether at is one of the times.
func (t Timers) Has(at int64) bool { return at == t.Due || at == t.Expires }

// Replace returns the changes to the index that replace earlier times with these.
func (t Timers) Replace(id string, was Timers) (rows []journal.Row) {
	if t == was {
		return nil
	}
	for _, at := range [...]int64{was.Due, was.Expires} {
		if at != 0 && !t.Has(at) {
			rows = append(rows, journal.Row{Key: TimerKey(at, id)})
		}
	}
	for _, at := range [...]int64{t.Due, t.Expires} {
		if at != 0 && !was.Has(at) {
			rows = append(rows, journal.Row{Key: TimerKey(at, id), Value: []byte{}})
		}
	}
	return rows
}

// ResetTimer sets the timer again, after the time of day has jumped.
func (l *Log) ResetTimer() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next != 0 && !l.gate.Closed() {
		l.arm()
	}
}

// ScheduleTimer ensures that the index is scanned at a time, or earlier.
func (l *Log) ScheduleTimer(at int64) {
	if at <= AtOnce {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gate.Closed() || l.next != 0 && l.next <= at {
		return
	}
	l.next = at
	l.arm()
}

// arm sets the timer to l.next; l.mu is held.
func (l *Log) arm() {
	pause := max(time.Unix(0, l.next).Sub(l.cfg.Wall()), 0)
	if l.timer == nil {
		l.timer = time.AfterFunc(pause, l.onTimer)
	} else {
		l.timer.Reset(pause)
	}
}

// onTimer scans the index. If the log is closed, opening it does that.
func (l *Log) onTimer() {
	l.mu.Lock()
	log := l.journal
	l.next = 0
	if log != nil {
		l.refs++
	}
	l.mu.Unlock()
	if log != nil {
		l.scanTimers(log, []byte(firstTimer))
		return
	}
	_, err := l.Open(l.ctx)
	if err != nil && !errors.Is(err, journal.ErrFenced) && !l.owner.Leaving() {
		l.ScheduleTimer(l.cfg.Wall().Add(retryDelay).UnixNano())
	}
}

// scanTimers wakes the entities that are due, in batches, and sets the timer for the next one. It releases a reference
// that was added for it.
func (l *Log) scanTimers(log journal.Log, from []byte) {
	next, pause := l.wakeBatch(log, from)
	if pause > 0 {
		time.AfterFunc(pause, func() { l.scanTimers(log, next) })
		return
	}
	l.addRefs(-1)
}

// wakeBatch returns the key at which the scan continues after a pause. Without a pause, the scan is complete.
func (l *Log) wakeBatch(log journal.Log, from []byte) (next []byte, pause time.Duration) {
	if l.owner.Leaving() {
		return nil, 0 // the next owner scans the index
	}
	var rows []journal.Row
	var rest []byte
	err := l.ensureLive(l.ctx, log) // which may change the rows
	now := l.cfg.Wall().UnixNano()
	if err == nil {
		rows, rest, err = l.readTimers(log, from, now)
	}
	if err == nil {
		if from == nil {
			l.seal.learn(rows)
		}
		err = l.CheckServing(l.ctx, log)
	}
	switch {
	case errors.Is(err, ErrSealed):
		return nil, 0 // Unseal scans again
	case errors.Is(err, journal.ErrFenced) || errors.Is(err, journal.ErrLost):
		return nil, 0 // the log has ended, and with it the shard
	case err != nil:
		return from, retryDelay
	}
	for i, r := range rows {
		if len(r.Key) < 8 {
			continue
		}
		at := timeIn(r.Key)
		switch {
		case at > now:
			l.ScheduleTimer(at)
			return nil, 0
		case at > AtOnce && l.cfg.Held != nil && l.cfg.Held():
			l.ScheduleTimer(now + int64(HoldPoll))
			return nil, 0
		case i == WakeBatch:
			return r.Key, WakePause
		case l.owner.Congested(i):
			return r.Key, congestedPause
		}
		l.owner.Wake(string(r.Key[8:]), at)
	}
	if rest != nil && timeIn(rest) <= now {
		return rest, WakePause
	}
	l.ScheduleTimer(timeIn(rest))
	return nil, 0
}

// Lister returns the entities to wake among up to limit that follow an id, and the last of those, or "" at the end.
type Lister func(log journal.Log, after string, limit int) (wake []string, last string, err error)

// WakeAll wakes the entities that list returns, in batches, until the shard leaves. capacity returns how many more fit
// into memory, and full reports that it has stopped the scan.
func (l *Log) WakeAll(capacity func() int, list Lister) (full bool) {
	for after := ""; !l.owner.Leaving(); {
		limit := min(capacity(), WakeBatch)
		if limit <= 0 {
			return true
		}
		var ids []string
		var last string
		log, err := l.OpenServing(l.ctx)
		if err == nil {
			_, err = log.Rows(l.ctx, 0, "", []byte(indexEnd), 1) // see journal.Applying
		}
		if err == nil {
			ids, last, err = list(log, after, limit)
		}
		if errors.Is(err, journal.ErrFenced) || errors.Is(err, journal.ErrLost) || errors.Is(err, ErrSealed) {
			return false
		}
		for _, id := range ids {
			l.owner.Wake(id, 0)
		}
		after = max(after, last)
		pause := WakePause
		switch {
		case errors.Is(err, journal.ErrDamaged): // the others are loaded by their first message
			return false
		case err != nil:
			pause = retryDelay
		case last == "":
			return false
		}
		_ = wait.For(l.ctx, pause)
	}
	return false
}
