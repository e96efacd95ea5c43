package pebblestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Stopped reads the store of a node that does not run. It touches none of the store's files but the lock.
type Stopped struct {
	replication.Remains
	Dir   string
	Epoch sharding.Epoch // the highest of any shard that the store has ever had
	db    *database
	lock  io.Closer
}

// OpenStopped finds out what a store has. No node can start on it before Close.
func OpenStopped(dir string) (*Stopped, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(files, func(f os.DirEntry) bool { return isManifest(f.Name()) || f.Name() == listFile }) {
		return nil, fmt.Errorf(`%q has no store, which only nodes with persistence = "embedded" make`, dir)
	}
	lock, err := vfs.Default.Lock(vfs.Default.PathJoin(dir, "LOCK"))
	if errors.Is(err, syscall.EROFS) {
		lock, err = io.NopCloser(nil), nil
	}
	if err != nil {
		return nil, fmt.Errorf("the store in %q cannot be locked (%w): its node has to be stopped", dir, err)
	}
	s := &Stopped{Dir: dir, lock: lock, db: newDatabase(newGuard(vfs.Default, dir, nil))}
	s.db.guard.wal.readOnly = true
	if err = s.db.guard.check(); err == nil {
		s.db.DB, err = pebble.Open(dir, &pebble.Options{
			FS:            s.db.guard,
			ReadOnly:      true,
			Logger:        &logger{to: slog.New(slog.DiscardHandler), fatal: func(err error) { panic(err) }},
			EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}}, // readers hear it
		})
	}
	if err = cmp.Or(s.db.guard.err(), err); err != nil {
		return nil, errors.Join(unopened(dir, err), s.Close())
	}
	if err := s.survey(); err != nil {
		return nil, errors.Join(fmt.Errorf("the store in %q: %w", dir, brief{err}), s.Close())
	}
	return s, nil
}

func (s *Stopped) survey() (err error) {
	if err = s.db.load(sharding.Incarnation{}); err != nil {
		return err
	}
	s.Store, s.Diverged = s.db.id, HasDiverged(s.Dir)
	if s.Roster, err = s.db.roster(); err != nil {
		return err
	}
	if s.Replicas, err = s.db.copies(); err != nil {
		return err
	}
	listed := map[replication.Place]bool{}
	for _, k := range s.Replicas {
		listed[k.Place], s.Epoch = true, max(s.Epoch, k.Head.Term.Epoch)
	}
	for name, kind := range s.db.kinds {
		if err := s.surveyType(name, kind, listed); err != nil {
			return err
		}
	}
	return nil
}

var errHasRows = errors.New("the shard has rows")

// surveyType adds the shards that have rows, and have never had a second copy.
func (s *Stopped) surveyType(name sharding.TypeName, kind uint32, listed map[replication.Place]bool) (err error) {
	heads := binary.BigEndian.AppendUint32([]byte{keyHead}, kind)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: heads, UpperBound: end(heads)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for it.First(); it.Valid(); it.Next() {
		p := replication.Place{Type: name, Shard: sharding.ShardID(binary.BigEndian.Uint32(it.Key()[len(heads):]))}
		h, err := decodeHead(it.Value())
		if s.Epoch = max(s.Epoch, h.epoch); err == nil && !listed[p] {
			err = s.db.scan(p, func(journal.Row) error { return errHasRows })
		}
		if errors.Is(err, errHasRows) {
			s.Replicas = append(s.Replicas,
				replication.Kept{Place: p, Head: replication.Head{Term: replication.Term{Epoch: h.epoch}}})
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Scan reads one of the Copies as it is after its last record. The rows of an entity are consecutive and ordered.
func (s *Stopped) Scan(k replication.Kept, each func(journal.Row) error) error {
	var changes []journal.Row
	for _, record := range k.Log {
		changes = append(changes, record.Rows...)
	}
	stored := func(each func(journal.Row) error) error { return s.db.scan(k.Place, each) }
	return journal.Overlay(stored, changes)(each)
}

// Close gives the store free.
func (s *Stopped) Close() error { return errors.Join(s.db.close(), s.lock.Close()) }
