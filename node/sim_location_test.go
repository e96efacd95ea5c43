package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

// The reference model of a backup location is the list of all backups that it has ever had, with their contents. The
// cluster schedules backups into a directory, which the model lists once a second. It requires that:
//
//   - a backup has every write that was acknowledged before it began, and only states that existed while it ran;
//   - no backup is deleted before its time, a minimum always stays, and so does the backup of another cluster;
//   - a restore from the location would use a backup with all the writes that any other has, or refuse.

const (
	simBackupEvery = 15 * time.Second
	simBackupKeep  = 3 * simBackupEvery
	simMinBackups  = 3
)

// simLocation is the directory, and its model.
type simLocation struct {
	s       *simulation
	dir     string
	foreign string // the name of another cluster's backup

	mu      sync.Mutex
	away    int // the number of faults that have unmounted the directory
	samples []versionSample
	backups []*simBackup // in the order in which they were found
}

// versionSample has the versions that had been acknowledged at some time.
type versionSample struct {
	at       time.Time
	versions [simAccountCount]uint64
}

func newSimLocation(s *simulation) *simLocation {
	root, err := os.MkdirTemp(sys.VolatileDir(), "drover-simulation-")
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, os.RemoveAll(root)) })
	l := &simLocation{s: s, dir: filepath.Join(root, "backups")}
	l.foreign = location.Name(time.Now().Add(-time.Hour), "ffffffff-0000-0000-0000-000000000001")
	require.NoError(s.t, os.Mkdir(l.dir, 0o700))
	require.NoError(s.t, os.WriteFile(filepath.Join(l.dir, l.foreign), []byte("theirs"), 0o600))
	return l
}

func (l *simLocation) schedule() config.Backup {
	return config.Backup{To: l.dir, Every: simBackupEvery, Keep: simBackupKeep}
}

// unmountBackups takes the directory away for longer than backups are kept.
func (s *simulation) unmountBackups(*simMachine) (heal func()) {
	l := s.location
	if l == nil || l.newest() == nil { // the first backup may create it
		return func() {}
	}
	l.mu.Lock()
	if l.away++; l.away == 1 {
		require.NoError(s.t, os.Rename(l.dir, l.dir+".away"))
	}
	l.mu.Unlock()
	s.sleep(simBackupKeep)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.away--; l.away > 0 {
			return
		}
		if _, err := os.Stat(l.dir); !errors.Is(err, fs.ErrNotExist) {
			s.failf("a node has created the backup directory again while it was unmounted")
			return
		}
		require.NoError(s.t, os.Rename(l.dir+".away", l.dir))
	}
}

// watch compares the directory with the model until stop is called.
func (l *simLocation) watch() (stop func()) {
	ctx, cancel := context.WithCancel(l.s.ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for sleepIn(ctx, time.Second) {
			if err := l.compare(ctx); err != nil {
				l.s.failf("backup location: %v", err)
			}
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

func (l *simLocation) list(ctx context.Context) ([]location.Entry, error) {
	to, err := location.New(l.dir, "")
	if err != nil {
		return nil, err
	}
	return to.List(ctx)
}

func (l *simLocation) compare(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples = append(l.samples, versionSample{time.Now(), l.s.bank.versions()})
	if l.away > 0 {
		return nil
	}
	entries, err := l.list(ctx)
	if err != nil {
		return err
	}
	has := func(name string) bool {
		return slices.ContainsFunc(entries, func(e location.Entry) bool { return e.Name == name })
	}
	for _, e := range entries {
		known := slices.ContainsFunc(l.backups, func(b *simBackup) bool { return b.entry.Name == e.Name })
		if e.Name != l.foreign && !known {
			err = errors.Join(err, l.add(e))
		}
	}
	for _, b := range l.backups {
		if age := time.Since(b.began); age < simBackupKeep-l.s.clockError() && !b.deleted && !has(b.entry.Name) {
			err = errors.Join(err, fmt.Errorf("%s was deleted at the age of %s", b.entry.Name, age))
		}
		b.deleted = !has(b.entry.Name)
	}
	if !has(l.foreign) || len(entries)-1 < min(len(l.backups), simMinBackups) {
		err = errors.Join(err, fmt.Errorf("of %d backups and a foreign one, only %v remain", len(l.backups), entries))
	}
	return err
}

// add reads a new backup. l.mu is held.
func (l *simLocation) add(e location.Entry) error {
	b := &simBackup{entry: e, began: e.Began.Add(-l.s.clockError()), ended: time.Now()}
	for _, sample := range l.samples {
		if sample.at.Before(b.began) {
			b.versions = sample.versions
		}
	}
	var err error
	if b.file, err = os.ReadFile(filepath.Join(l.dir, e.Name)); errors.Is(err, fs.ErrNotExist) {
		return nil // it took so long that it has expired already
	}
	l.backups = append(l.backups, b)
	l.s.logf("BACKUP %s must have the versions %v", e.Name, b.versions)
	return err
}

func (l *simLocation) newest() *simBackup {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.backups) == 0 {
		return nil
	}
	return l.backups[len(l.backups)-1]
}

// awaitBackup returns a scheduled backup that begins from now on.
func (l *simLocation) awaitBackup() (b *simBackup) {
	now := time.Now().Add(time.Second) // after the next sample
	l.s.await("a scheduled backup", 2*recoveryBound+maxClockStep, func(context.Context) error {
		if b = l.newest(); b == nil || !b.began.After(now) {
			return errors.New("there is no new one")
		}
		return nil
	})
	return b
}

// checkContents checks all backups against the model of the wallets. Both models must have stopped.
func (l *simLocation) checkContents() {
	for _, b := range l.backups {
		if err := l.s.checkBackup(b); err != nil && l.s.ok() {
			l.s.failf("backup %s: %v", b.entry.Name, err)
		}
	}
}

func (s *simulation) checkBackup(b *simBackup) error {
	if b.entry.Empty && b.versions == [simAccountCount]uint64{} { // its types may not exist yet
		return nil
	}
	versions, err := accountVersionsIn(b.file)
	for i, want := range b.versions {
		if err == nil && versions[i] < want {
			return fmt.Errorf("it has version %d of account %d, but %d was acknowledged", versions[i], i, want)
		}
	}
	lines, errWallets := exportFrom(b.file, walletType)
	for _, w := range s.model.wallets {
		line := lines[w.id]
		if state := decodeWallet(line.State, line.Version, line.Key); !w.hadBetween(state, b.began, b.ended) {
			return fmt.Errorf("wallet %s has %+v, which it did not have at that time", w.id, state)
		}
	}
	return errors.Join(err, errWallets)
}

// backedUpState is what the models need of a line of an export.
type backedUpState struct {
	ID      string
	Version int
	State   json.RawMessage
	Key     string // of an entry; in the result of exportFrom, those of all the entity's entries
}

// exportFrom returns the entities of a type in a backup, by ID.
func exportFrom(file []byte, t sharding.TypeName) (map[string]backedUpState, error) {
	var text bytes.Buffer
	err := export.Write(&text, bytes.NewReader(file), export.Options{Type: t})
	lines := map[string]backedUpState{}
	for text := range bytes.Lines(text.Bytes()) {
		var line backedUpState
		err = errors.Join(err, json.Unmarshal(text, &line))
		if entity, ok := lines[line.ID]; ok {
			entity.Key += line.Key
			line = entity
		}
		lines[line.ID] = line
	}
	return lines, err
}

func accountVersionsIn(file []byte) (versions [simAccountCount]uint64, err error) {
	lines, err := exportFrom(file, sharding.TypeName(simAccounts))
	for i := range versions {
		var account struct{ Version uint64 }
		if state := lines[accountRef(i).ID].State; state != nil {
			err = errors.Join(err, json.Unmarshal(state, &account))
		}
		versions[i] = account.Version
	}
	return versions, err
}

// choose returns the backup of a cluster that a restore from the location would use.
func (l *simLocation) choose(cluster string) ([]byte, error) {
	f, err := location.Open(l.s.ctx, l.dir, "", cluster)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return os.ReadFile(f.Path)
}

// checkChoice requires that a restore gets the given versions. If the cluster has diverged, it may refuse instead.
func (l *simLocation) checkChoice(cluster string, want [simAccountCount]uint64, diverged bool) {
	file, err := l.choose(cluster)
	if err != nil && diverged || !l.s.ok() {
		return
	}
	var got [simAccountCount]uint64
	if err == nil {
		got, err = accountVersionsIn(file)
	}
	if err != nil || got != want {
		l.s.failf("a restore from the location gets the versions %v instead of %v: error %v", got, want, err)
	}
}
