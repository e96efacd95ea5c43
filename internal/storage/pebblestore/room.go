package pebblestore

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// A store takes nothing while its disk is full or hangs, or its database is being opened anew. Whoever wants to write
// hears the reason at once. It goes on by itself.
//
// Before the disk is full, the store reaches its reserve. It then takes only what frees space or moves shards away.

const (
	// mostReserve of the disk stays free, or a sixteenth of it where that is less: the database needs room to make
	// room.
	mostReserve = 128 << 20
	// hangsAfter is how long the disk may take before the store takes nothing more.
	hangsAfter = 3 * time.Second
	// lookPause is that between two looks while the store writes: less is written in it than the reserve has.
	lookPause = 10 * time.Millisecond
	// lookEvery is the pause between two looks at a disk that is full.
	lookEvery = 200 * time.Millisecond
)

// room looks whether the disk has more than what is to stay free. It has where nobody can tell.
func (s *Store) room() (enough bool, reserve uint64) {
	u, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir)
	reserve = min(mostReserve, u.TotalBytes/16)
	return err != nil || u.AvailBytes >= reserve, reserve
}

// memTableSize is such that the reserve has room for the memtables and their logs, also on a small disk.
func (s *Store) memTableSize() uint64 {
	if _, reserve := s.room(); reserve > 0 {
		return max(reserve/8, 64<<10)
	}
	return mostReserve / 8
}

// scarce says that most of the reserve is used up.
func (s *Store) scarce() bool {
	u, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir)
	return err == nil && u.AvailBytes < min(mostReserve, u.TotalBytes/16)/8
}

// look has the store refuse records when the disk is nearly full. The writer and tend call it every now and then.
func (s *Store) look() {
	u, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir)
	reserve := min(mostReserve, u.TotalBytes/16)
	if s.tight.Store(err == nil && u.AvailBytes < 2*reserve); err == nil && u.AvailBytes < reserve {
		s.fills(false)
	}
}

// Notice takes the free bytes that somebody else has found in data_dir. If they are few, the store looks at once, so
// that one report never shows a full disk and a store that takes shards.
func (s *Store) Notice(free uint64) {
	if free < mostReserve {
		s.look()
	}
}

// Space says whether the store is at its reserve, and whether it was too tight for new copies at its last look.
func (s *Store) Space() (full, tight bool) { return s.full.Load() != nil, s.tight.Load() }

// fills has the store refuse records until there is room: all of them if a write is blocked, or else those that Admits
// does not exempt.
func (s *Store) fills(blocked bool) {
	_, reserve := s.room()
	why := fmt.Errorf("%w: free %d MiB at least", journal.ErrDiskFull, reserve>>20+1)
	s.filling.Lock()
	defer s.filling.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	if blocked {
		s.queue.Refuse(journal.Full, why)
	}
	if s.full.Swap(&why) == nil {
		s.cfg.Logger.Error("durable entities reject writes: the disk is full",
			"hint", fmt.Sprintf("free %d MiB at least", reserve>>20+1))
		go s.awaitRoom()
	}
}

// Refuses returns why the store does not take every change at present, or nil.
func (s *Store) Refuses() error {
	err := s.queue.Refuses()
	if full := s.full.Load(); err == nil && full != nil {
		return *full
	}
	return err
}

// smallWrite is the most bytes that a record may write in order to delete little.
const smallWrite = 4 << 10

// Admits is Refuses for one record. At its reserve, the store still takes a record without rows, and one that frees
// space. Only then does Admits read from the disk. It also takes a split's marker, without which the parent cannot
// delete the departed rows, and a feed's acknowledgement.
func (s *Store) Admits(p journal.Place, rows []journal.Row) error {
	full := s.full.Load()
	if err := s.queue.Refuses(); err != nil || full == nil || len(rows) == 0 {
		return err
	}
	if len(rows) == 1 && split.IsMarker(rows[0]) || acknowledges(rows) || s.frees(p, rows) {
		return nil
	}
	return *full
}

// acknowledges reports whether a record only advances a feed. Each new cursor replaces a mark of about its size, at
// the latest with the last page of the log.
func acknowledges(rows []journal.Row) bool {
	advances := false
	for _, row := range rows {
		if split.IsFeedCursor(row) || (split.IsFeedMark(row) || split.IsFeedFailure(row)) && row.Value == nil {
			advances = true
		} else if !journal.IsErase(row) {
			return false
		}
	}
	return advances
}

// frees reports whether a record writes little, and either shrinks the shard or halves a row of an entity. The latter
// admits the deletion of a small entity that also records an idempotency key.
func (s *Store) frees(p journal.Place, rows []journal.Row) bool {
	db, done, err := s.hold()
	if err != nil {
		return false
	}
	defer done()
	it, err := db.NewIter(nil)
	if err != nil {
		return false
	}
	defer it.Close() // a row that cannot be read counts as absent
	at, _ := db.find(p)
	before, after, halved := 0, 0, false
	for _, row := range rows {
		if row.Value != nil && split.IsFeedMark(row) { // a deletion needs it, and its delivery removes it
			continue
		}
		was, is := storedSize(it, at, row), rowSize(row)
		before, after, halved = before+was, after+is, halved || row.Entity != "" && 2*is < was
	}
	return (halved || after < before) && after <= max(smallWrite, before/2)
}

func rowSize(row journal.Row) int {
	if row.Value == nil {
		return 0
	}
	return len(row.Entity) + len(row.Key) + len(row.Value)
}

// storedSize returns the size of the row that a row replaces, or 0 if there is none or it cannot be read.
func storedSize(it *pebble.Iterator, p place, row journal.Row) int {
	key := append(p.entity(row.Entity), row.Key...)
	it.SetBounds(key, successor(key))
	if !it.First() {
		return 0
	}
	return len(row.Entity) + len(row.Key) + len(it.Value())
}

// waitsForRoom says that a write has found the disk full, and tries again.
func (s *Store) waitsForRoom() bool {
	db := s.db.Load()
	return db != nil && db.guard.isFull()
}

func (s *Store) awaitRoom() {
	for wait.For(s.ctx, lookEvery) == nil && !s.foundRoom() {
	}
}

// foundRoom ends the refusals that no longer apply, and reports whether all have ended.
func (s *Store) foundRoom() bool {
	enough, _ := s.room()
	s.filling.Lock()
	defer s.filling.Unlock()
	if s.waitsForRoom() {
		return false
	}
	if s.queue.Refuse(journal.Full, nil); enough {
		s.full.Store(nil)
		s.cfg.Logger.Info("durable entities accept writes again: the disk has free space")
	}
	return enough
}

// hangs has the store refuse records while the disk does not answer.
func (s *Store) hangs() {
	s.queue.Refuse(journal.Slow, fmt.Errorf("%w: the disk of data_dir has not answered for %s", journal.ErrUnavailable,
		hangsAfter))
	if s.waitsForRoom() { // the log has said that the disk is full
		return
	}
	s.cfg.Logger.Error("durable entities reject writes: the disk does not answer")
}

// answers ends that.
func (s *Store) answers() {
	if s.queue.Refuse(journal.Slow, nil) {
		s.cfg.Logger.Info("durable entities accept writes again: the disk answers")
	}
}
