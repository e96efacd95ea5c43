package pebblestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/storage/journal"
)

// A store that is too corrupt to open is quarantined if other nodes have all of its data (replicated.go): Open renames
// the directory, and creates an empty store with the same ID. The cluster treats that like a replaced disk. It admits
// the node once no shard depends on the old contents, and rebuilds its replicas. So a note that is out of date makes
// shards wait for an operator, who still has the directory.
//
// A running node never replaces its store, because the cluster judges a store only when a process registers. It exits
// instead (Config.OnCorrupt), and recovers at its next start.

// maxQuarantined is how many corrupt stores are kept. Open then fails, because only an operator may delete one.
const maxQuarantined = 2

// quarantine is a reason to move a store aside. It is part of the directory's name, and has a limit of its own.
type quarantine string

const (
	corruptStores  quarantine = "corrupt"
	divergedStores quarantine = "diverged" // see diverged.go
)

func (q quarantine) path(dir string, n int) string { return fmt.Sprintf("%s.%s-%d", dir, q, n) }

// Open opens the store in a directory, or creates it. It replaces a corrupt one where that is safe.
func Open(cfg Config) (*Store, error) {
	cfg = cfg.withDefaults()
	s, err := openStore(cfg)
	if !errors.Is(err, journal.ErrDamaged) || !isReplicated(cfg) {
		return s, err
	}
	to, refused := quarantineTarget(cfg, corruptStores)
	if refused == nil {
		refused = cfg.FS.Rename(cfg.Dir, to)
	}
	if refused != nil {
		return nil, fmt.Errorf("%w; the store cannot be replaced automatically: %w", err, refused)
	}
	cfg.Logger.Error("the store is corrupt and was moved aside; its replicas are rebuilt from other nodes",
		"moved_to", to, "error", withoutAdvice(err),
		"hint", "check the disk, and delete that directory once drover cluster replication shows no "+
			"under-replicated shard")
	if err := (note{fs: cfg.FS, dir: cfg.FS.PathDir(cfg.Dir)}).syncDir(); err != nil {
		return nil, fmt.Errorf("move the corrupt store to %q: %w", to, err)
	}
	return openStore(cfg)
}

// quarantineTarget returns an unused name for the store's directory.
func quarantineTarget(cfg Config, q quarantine) (string, error) {
	if info, err := os.Lstat(cfg.Dir); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		return "", errors.New("it is a symbolic link, so the new store would be on another disk")
	}
	kept := quarantined(cfg, q)
	for n := 1; n <= maxQuarantined; n++ {
		if path := q.path(cfg.Dir, n); !slices.Contains(kept, path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("earlier %s stores are still in %s: check the disk, and delete them", q,
		strings.Join(kept, " and "))
}

// quarantined lists the stores that are kept. A name that cannot be checked counts as used.
func quarantined(cfg Config, q quarantine) (paths []string) {
	for n := 1; n <= maxQuarantined; n++ {
		path := q.path(cfg.Dir, n)
		if _, err := cfg.FS.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, path)
		}
	}
	return paths
}

// Quarantined lists the corrupt stores that an operator has yet to delete. It does not wait for the disk.
func (s *Store) Quarantined() []string { return *s.quarantined.Load() }

func (s *Store) refreshQuarantined() {
	s.quarantined.Store(new(quarantined(s.cfg, corruptStores)))
	s.diverged.Store(new(quarantined(s.cfg, divergedStores)))
}

// reportCorruption calls Config.OnCorrupt if a restart would replace the store, which has failed to reopen with err.
func (s *Store) reportCorruption(err error) {
	if s.cfg.OnCorrupt == nil || !errors.Is(err, journal.ErrDamaged) || !isReplicated(s.cfg) {
		return
	}
	if _, refused := quarantineTarget(s.cfg, corruptStores); refused == nil {
		s.cfg.OnCorrupt(fmt.Errorf("the store cannot be reopened: %s", withoutAdvice(err)))
	}
}

// withoutAdvice omits the manual steps from the error of a corrupt write-ahead log.
func withoutAdvice(err error) string {
	text, _, _ := strings.Cut(err.Error(), logAdvice)
	return text
}
