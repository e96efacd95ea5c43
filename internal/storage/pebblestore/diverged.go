package pebblestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/droverhq/drover/internal/protocol"
)

// A store has diverged if it has writes that its cluster has lost (cluster/metadata/counts.go). Its node marks it
// and exits. The next start sets the directory aside for a salvage, and continues as with a replaced disk.
const (
	confirmedFile = "CONFIRMED" // the latest count that the cluster has confirmed; older releases ignore it
	// DivergedFile marks a store that has diverged. It stays in a directory that was set aside.
	DivergedFile = "DIVERGED"

	confirmedFormat = "%s %d %d %x" // the store's ID, the count, and the process
)

// Confirm persists a count that the cluster has recorded. It does not wait for the disk.
func (s *Store) Confirm(c protocol.ConfirmedCount) {
	s.confirmed.Store(&c)
	signal(s.confirmedChanged)
}

// Confirmed returns the count that was last persisted, or zero if it cannot be read.
func (s *Store) Confirmed() (c protocol.ConfirmedCount) {
	text, _ := note{s.cfg.FS, s.cfg.Dir, confirmedFile}.text()
	var id string
	var process []byte
	_, err := fmt.Sscanf(text, confirmedFormat, &id, &c.Count.Start, &c.Count.Records, &process)
	if err != nil || id != s.id.String() || len(process) != len(c.Process) || s.Count().Less(c.Count) {
		return protocol.ConfirmedCount{}
	}
	copy(c.Process[:], process)
	return c
}

// persistConfirmed keeps the note up to date until the store is closed.
func (s *Store) persistConfirmed() {
	var retry <-chan time.Time
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.confirmedChanged:
		case <-retry:
		}
		retry = nil
		c, n := s.confirmed.Load(), note{s.cfg.FS, s.cfg.Dir, confirmedFile}
		// Not note.set, which removes the note from a full disk: an earlier count is better than none.
		text := fmt.Sprintf(confirmedFormat, s.id, c.Count.Start, c.Count.Records, c.Process[:])
		err := n.replace(n.fs.PathJoin(n.dir, n.name), checksum(text)+"\n"+text)
		if err != nil || n.syncDir() != nil { // the writer reports a failing disk
			retry = time.After(lastRetry)
		}
	}
}

// HasDiverged reports whether the store in a directory is marked.
func HasDiverged(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, DivergedFile))
	return err == nil
}

// SetAside renames the directory of a store that is not open, and returns its new path. It first moves the node's Raft
// log into it, unless raftDir is empty: that log may differ from the leader's at equal terms and indexes, which Raft
// cannot detect. After a crash, SetAside can be repeated.
func SetAside(dir, raftDir string) (string, error) {
	cfg := Config{Dir: dir}.withDefaults()
	to, err := quarantineTarget(cfg, divergedStores)
	if err != nil {
		return "", err
	}
	if raftDir != "" {
		err = os.Rename(raftDir, filepath.Join(dir, filepath.Base(raftDir)))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	parent := note{fs: cfg.FS, dir: filepath.Dir(dir)}
	if err := parent.syncDir(); err != nil {
		return "", err
	}
	if err := os.Rename(dir, to); err != nil {
		return "", err
	}
	return to, parent.syncDir()
}

// DivergedBeside lists the stores that were set aside from a directory.
func DivergedBeside(dir string) []string {
	return quarantined(Config{Dir: dir}.withDefaults(), divergedStores)
}

// Diverged lists the stores that were set aside, until an operator removes them. It does not wait for the disk.
func (s *Store) Diverged() []string { return *s.diverged.Load() }
