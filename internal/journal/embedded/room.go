package embedded

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/journal"
)

// A store takes nothing while its disk is full or hangs, or its database is being opened anew. Whoever wants to write
// hears the reason at once. It goes on by itself.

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

// look has the store refuse records when the disk is nearly full. The writer calls it every now and then.
func (s *Store) look() {
	if enough, _ := s.room(); !enough {
		s.fills()
	}
}

// fills has the store refuse records until there is room.
func (s *Store) fills() {
	_, reserve := s.room()
	why := fmt.Errorf("%w: %s: free %d MiB at least", journal.ErrUnavailable, journal.DiskFull, reserve>>20+1)
	if s.ctx.Err() != nil || !s.queue.Refuse(journal.Full, why) {
		return
	}
	s.cfg.Logger.Error("entities that keep state take no changes: the disk is full",
		"hint", fmt.Sprintf("free %d MiB at least", reserve>>20+1))
	go s.awaitRoom()
}

// waitsForRoom says that a write has found the disk full, and tries again.
func (s *Store) waitsForRoom() bool {
	db := s.db.Load()
	return db != nil && db.guard.isFull()
}

func (s *Store) awaitRoom() {
	for {
		select {
		case <-time.After(lookEvery):
		case <-s.ctx.Done():
			return
		}
		if enough, _ := s.room(); enough && !s.waitsForRoom() {
			s.queue.Refuse(journal.Full, nil)
			s.cfg.Logger.Info("entities that keep state take changes again: there is room on the disk")
			return
		}
	}
}

// hangs has the store refuse records while the disk does not answer.
func (s *Store) hangs() {
	s.queue.Refuse(journal.Slow, fmt.Errorf("%w: the disk of data_dir has not answered for %s", journal.ErrUnavailable,
		hangsAfter))
	if s.waitsForRoom() { // the log has said that the disk is full
		return
	}
	s.cfg.Logger.Error("entities that keep state take no changes: the disk does not answer")
}

// answers ends that.
func (s *Store) answers() {
	if s.queue.Refuse(journal.Slow, nil) {
		s.cfg.Logger.Info("entities that keep state take changes again: the disk answers")
	}
}
