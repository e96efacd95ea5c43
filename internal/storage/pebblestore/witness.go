package pebblestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/storage/replication"
)

// witness keeps the checkpoint of the last durable batch outside the database, so that the next opening can tell
// whether the end of the log is missing (see internal/storage/replication/lineage.go).
//
// While the store runs, the checkpoint is in a memory-backed file. That costs no fsync, outlives the process, and is
// not rolled back with the disk. A power loss erases it, which is when a disk may drop writes that it has confirmed.
//
// A clean Close moves it to the note CLOSED, which outlives a reboot. An old image that has this note is rejected by
// the cluster, for its start number (see count.go).
type witness struct {
	mu   sync.Mutex
	last replication.Checkpoint
	file *os.File // nil if there is none
}

const closedFile = "CLOSED"

// Lineage changes whenever the store may have lost a durable write.
func (s *Store) Lineage() replication.Lineage { return s.witness.checkpoint().Lineage }

func (w *witness) checkpoint() replication.Checkpoint {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

// record must return before anybody learns that the batch is durable.
func (w *witness) record(c replication.Checkpoint) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last = c; w.file == nil {
		return
	}
	if _, err := w.file.WriteAt(appendCheckpoint(nil, c), 0); err != nil {
		w.closeFile(true) // an outdated witness would vouch for a log that lacks this batch
	}
}

// closeFile needs w.mu.
func (w *witness) closeFile(remove bool) {
	if w.file == nil {
		return
	}
	if remove {
		_ = os.Remove(w.file.Name()) // this process owns it, so it can only be gone already
	}
	_ = w.file.Close() // nothing is buffered
	w.file = nil
}

// resumeLineage decides the lineage of a database that has just opened. It is the last step that can fail.
func (s *Store) resumeLineage(d *database) (err error) {
	seen := s.witness.checkpoint()
	if seen.Lineage == 0 && s.cfg.WitnessDir != "" {
		if seen, err = s.openWitness(d); err != nil {
			return err
		}
	}
	d.checkpoint = d.checkpoint.Resume(seen, replication.Lineage(rand.Uint64()|1))
	s.witness.record(d.checkpoint)
	return nil
}

// openWitness returns what the previous process has left, or zero.
func (s *Store) openWitness(d *database) (replication.Checkpoint, error) {
	closed := note{s.cfg.FS, s.cfg.Dir, closedFile}
	text, _ := closed.text() // an unreadable note proves nothing
	err := closed.fs.Remove(closed.fs.PathJoin(closed.dir, closed.name))
	if err == nil {
		err = closed.syncDir()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return replication.Checkpoint{}, err
	}
	// A clone in another directory has the same ID, and must not share the file.
	dir, err := filepath.Abs(s.cfg.Dir)
	if err != nil {
		return replication.Checkpoint{}, err
	}
	name := fmt.Sprintf("drover-%s-%s", d.id, checksum(dir))
	if s.witness.file, err = sys.OpenPrivate(filepath.Join(s.cfg.WitnessDir, name)); err != nil {
		s.cfg.Logger.Info("after a crash, this node will need another replica to confirm its log", "error", err,
			"hint", "make "+s.cfg.WitnessDir+" writable")
		return decodeCheckpoint([]byte(text)), nil
	}
	b := make([]byte, checkpointSize)
	if n, _ := s.witness.file.ReadAt(b, 0); n == 0 { // otherwise the last process crashed, whatever the disk says
		b = []byte(text)
	}
	return decodeCheckpoint(b), nil
}

// closeWitness runs after the last write.
func (s *Store) closeWitness() {
	if s.cfg.WitnessDir == "" {
		return
	}
	last := appendCheckpoint(nil, s.witness.checkpoint())
	moved := s.lastErr == nil && note{s.cfg.FS, s.cfg.Dir, closedFile}.set(string(last)) == nil
	s.witness.mu.Lock()
	defer s.witness.mu.Unlock()
	s.witness.closeFile(moved)
}

// checkpointSize covers lineage, start and batches (8 bytes each), and their CRC-32.
const checkpointSize = 3*8 + 4

func appendCheckpoint(b []byte, c replication.Checkpoint) []byte {
	from := len(b)
	for _, n := range [...]uint64{uint64(c.Lineage), c.Start, c.Batches} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b[from:]))
}

// decodeCheckpoint returns zero unless b begins with a valid checkpoint.
func decodeCheckpoint(b []byte) replication.Checkpoint {
	be := binary.BigEndian
	if len(b) < checkpointSize || be.Uint32(b[24:]) != crc32.ChecksumIEEE(b[:24]) {
		return replication.Checkpoint{}
	}
	return replication.Checkpoint{Lineage: replication.Lineage(be.Uint64(b)), Start: be.Uint64(b[8:]),
		Batches: be.Uint64(b[16:])}
}
