package pebblestore

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Bits flip on disks. The database has a checksum for each block of its files, so whoever reads a damaged block hears
// of it. That is no failure of the store: those entities fail whose rows lie there, and all others go on.
//
// The database itself reads its files when it sorts them. sorter.go has it wait after a failure, and
// repair.go removes the damaged block.

// failPause is the pause after something that the database does in the background has failed. It tries some things
// again at once, for ever.
const failPause = 50 * time.Millisecond

// brief is an error of the database without its stack traces: the first line.
type brief struct{ error }

func (b brief) Error() string {
	line, _, _ := strings.Cut(b.error.Error(), "\n")
	return line
}

func (b brief) Unwrap() error { return b.error }

// listen has the log name each trouble once.
func (s *Store) listen(d *database) *pebble.EventListener {
	var told sync.Map
	news := func(what string) bool {
		_, known := told.LoadOrStore(what, true)
		return !known
	}
	return &pebble.EventListener{
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { s.stalls.set(true) },
		WriteStallEnd:   func() { s.stalls.set(false) },
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			s.noteDamage(i.Path, i.Details)
		},
		BackgroundError: func(err error) {
			if !pebble.IsCorruptionError(err) && d.guard.err() == nil && news(brief{err}.Error()) {
				s.cfg.Logger.Warn("a compaction of the store failed; retrying", "error", brief{err})
			}
			if isDamage(err) {
				d.blocked.Store(true)
				d.sorter.pause(sortAgain)
			} else {
				d.sorter.pause(sortSoon)
			}
			select {
			case <-time.After(failPause):
			case <-d.guard.shut:
			}
		},
	}
}

// noteDamage records that a table file is damaged, and logs that once.
func (s *Store) noteDamage(path string, why error) {
	if _, known := s.damaged.LoadOrStore(path, true); !known {
		s.cfg.Logger.Error("a file of the store is damaged: entities with state in it reject all messages; others "+
			"are not affected", "file", path, "error", brief{why},
			"hint", "check the disk; docs/operations/recovery.md says how to restore or discard the state")
	}
}

// isDamage says that a read has found a damaged block, or that the disk cannot read it.
func isDamage(err error) bool { return pebble.IsCorruptionError(err) || errors.Is(err, syscall.EIO) }

// unread says in the user's words why something cannot be read.
func unread(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case isDamage(err):
		return fmt.Errorf("%w: %s cannot be read: restore a copy of data_dir/store, or discard its state: "+
			"docs/operations/recovery.md says how", journal.ErrDamaged, what)
	}
	return brief{err}
}

// unopened says why the files cannot be opened. What the machine does not refuse is damaged or missing.
func unopened(dir string, err error) error {
	if strings.Contains(err.Error(), "format major version") { // the database has no error of its own for that
		return fmt.Errorf("the store in %q cannot be opened: %w: start the release that wrote it", dir, brief{err})
	}
	if refused, ok := errors.AsType[syscall.Errno](err); ok && refused != syscall.ENOENT {
		return fmt.Errorf("the store in %q cannot be opened: %w", dir, brief{err})
	}
	return fmt.Errorf("%w: files of the store in %q are damaged or missing: %w", journal.ErrDamaged, dir, brief{err})
}

// heads are the ends of the logs that this process has written to. A log whose head is damaged goes on from there, and
// from its beginning if there is none: positions and epochs are compared with those of this process alone.
type heads struct {
	mu sync.Mutex
	of map[place]head
}

func (h *heads) get(p place) head {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of[p]
}

func (h *heads) put(some map[place]head) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of == nil {
		h.of = map[place]head{}
	}
	maps.Copy(h.of, some)
}

func (h *heads) copyTo(to map[place]head) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.Copy(to, h.of)
}
