package pebblestore

import (
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// sorter lets the database sort its files (a compaction), one at a time. A compaction that meets a damaged file fails,
// and the database would begin the same again at once, for ever. The sorter has it wait.
//
// The database asks by TrySchedule. If the answer is no, it remembers what it wants to do, and does not ask again: run
// offers it a turn as soon as one is free.
type sorter struct {
	db    pebble.DBForCompaction
	look  chan struct{} // run looks whether a turn is free
	end   chan struct{}
	ended chan struct{}

	mu      sync.Mutex // of what follows; no method of db is called under it
	running int
	waits   bool        // after a failure
	timer   *time.Timer // ends that
	closed  bool
}

var (
	_ pebble.CompactionScheduler   = (*sorter)(nil)
	_ pebble.CompactionGrantHandle = (*sorter)(nil)
)

// The pauses after a compaction has failed.
const (
	sortAgain = time.Minute     // on damage
	sortSoon  = 2 * time.Second // on an error that is likely to pass
)

func newSorter() *sorter {
	return &sorter{look: make(chan struct{}, 1), end: make(chan struct{}), ended: make(chan struct{})}
}

// Register implements pebble.CompactionScheduler, as do the following.
func (s *sorter) Register(_ int, db pebble.DBForCompaction) {
	s.db = db
	go s.run()
}

// Unregister returns once the database is called no more.
func (s *sorter) Unregister() {
	s.mu.Lock()
	if s.closed = true; s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	close(s.end)
	<-s.ended
}

// TrySchedule takes a turn if one is free.
func (s *sorter) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.free() {
		return false, nil
	}
	s.running++
	return true, s
}

// UpdateGetAllowedWithoutPermission does nothing: there is one turn, however much there is to sort.
func (*sorter) UpdateGetAllowedWithoutPermission() {}

// free says that a compaction may begin; s.mu is held.
func (s *sorter) free() bool { return s.running <= 0 && !s.waits && !s.closed }

func (s *sorter) run() {
	defer close(s.ended)
	for {
		select {
		case <-s.look:
			s.offer()
		case <-s.end:
			return
		}
	}
}

// offer gives the free turn to the database, if it waits for one. The database may take a turn by itself meanwhile.
// Then two compactions run, which does no harm.
func (s *sorter) offer() {
	s.mu.Lock()
	free := s.free()
	s.mu.Unlock()
	if !free {
		return
	}
	waiting, _ := s.db.GetWaitingCompaction()
	if !waiting {
		return
	}
	started := s.schedule()
	if started {
		s.mu.Lock()
		s.running++ // it may be done already: then this makes up for it
		s.mu.Unlock()
		s.wake()
	}
}

// schedule has the database start its waiting compaction, and reports whether it has.
//
// Pebble (2.1.7) keeps its choice of a manual compaction whose caller has given up, and panics at its turn.
// It has then dropped the choice, released its locks and changed nothing else, so the next offer succeeds. Only the
// text tells this panic from others.
func (s *sorter) schedule() bool {
	defer func() {
		why := recover()
		if err, ok := why.(error); ok && strings.HasPrefix(err.Error(), "did not find manual compaction") {
			s.wake()
		} else if why != nil {
			panic(why)
		}
	}()
	return s.db.Schedule(s)
}

func (s *sorter) wake() { signal(s.look) }

// pause has all compactions wait for a while. The database may hold its locks.
func (s *sorter) pause(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.waits && !s.closed {
		s.waits, s.timer = true, time.AfterFunc(d, s.resume)
	}
}

func (s *sorter) resume() {
	s.mu.Lock()
	s.waits = false
	s.mu.Unlock()
	s.wake()
}

// Done implements pebble.CompactionGrantHandle, as do the following: the turn is free again.
func (s *sorter) Done() {
	s.mu.Lock()
	s.running--
	s.mu.Unlock()
	s.wake()
}

// Started is of no interest.
func (*sorter) Started() {}

// MeasureCPU is of no interest.
func (*sorter) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats is of no interest.
func (*sorter) CumulativeStats(pebble.CompactionGrantHandleStats) {}
