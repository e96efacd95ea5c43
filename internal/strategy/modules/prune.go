package modules

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/strategies"
)

// The modification time of a module's file is the time of its last use.
const (
	// keepUnused is how many unused modules are kept, for replays and for swaps by digest.
	keepUnused = 16
	// gracePeriod protects a module from its upload until the commit, which takes at most 5 minutes.
	gracePeriod = 10 * time.Minute
)

// Touch notes that a module is used, or is about to be.
func (s *Store) Touch(d digest.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.touch(d)
}

func (s *Store) touch(d digest.Digest) {
	now := time.Now()
	_ = os.Chtimes(s.path(d), now, now) // it may not be here; at worst, it is fetched again
}

// Prune deletes modules with their signatures, and returns their digests. It keeps those in use, those used within
// gracePeriod, and the latest keepUnused of all that are not in use. It also keeps the built-in modules of all
// releases: recorded calls name them, and nobody has their files.
func (s *Store) Prune(inUse []digest.Digest) (deleted []digest.Digest, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	used, err := s.lastUses()
	if err != nil {
		return nil, err
	}
	for _, d := range inUse {
		s.touch(d)
		delete(used, d)
	}
	maps.DeleteFunc(used, func(d digest.Digest, _ time.Time) bool {
		_, builtin := strategies.NameOf(d)
		return builtin
	})
	unused := slices.SortedFunc(maps.Keys(used), func(a, b digest.Digest) int { return used[b].Compare(used[a]) })
	for _, d := range unused[min(keepUnused, len(unused)):] {
		if time.Since(used[d]) < gracePeriod {
			continue
		}
		if failed := errors.Join(remove(s.path(d)), remove(s.signaturePath(d))); failed != nil {
			err = errors.Join(err, failed)
		} else {
			deleted = append(deleted, d)
		}
	}
	return deleted, err
}

// lastUses lists the modules of which the store has code or signatures. It ignores all other files.
func (s *Store) lastUses() (map[digest.Digest]time.Time, error) {
	entries, err := os.ReadDir(s.dir)
	used := map[digest.Digest]time.Time{}
	for _, e := range entries {
		hex, _, _ := strings.Cut(e.Name(), ".")
		d, err := digest.Parse(digest.Prefix + hex)
		if path := filepath.Join(s.dir, e.Name()); err != nil || path != s.path(d) && path != s.signaturePath(d) {
			continue
		}
		if info, err := e.Info(); err == nil && info.ModTime().After(used[d]) {
			used[d] = info.ModTime()
		}
	}
	return used, err
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
