package location

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/storage/backup"
)

// A location has the records of purges in files named drover-purges-HASH. HASH is that of the content, so it reveals
// damage, and a write can be repeated. Records never expire, because a copy of an old backup may return.
const (
	purgesPrefix = namePrefix + "purges-"
	// Once there are more than maxPurgeFiles files below smallPurgeFile bytes, they are merged.
	maxPurgeFiles  = 64
	smallPurgeFile = 256 << 10
)

// PurgeFile is the content of such a file, in CBOR.
type PurgeFile struct {
	Purges []backup.Purge `cbor:"0,keyasint"`
	// HeldCluster is the ID of the purging cluster if a restore was holding it. That may be a drill, whose purges must
	// not reach production. So they count only once that cluster has a backup in the location.
	HeldCluster string `cbor:"1,keyasint,omitempty"`
}

var purgeDecoder, _ = cbor.DecOptions{MaxArrayElements: math.MaxInt32}.DecMode() // the options are valid

func purgesName(content []byte) string {
	sum := sha256.Sum256(content)
	return fmt.Sprintf("%s%x", purgesPrefix, sum[:16])
}

// RecordPurges stores a file of purges durably.
func (l *Location) RecordPurges(ctx context.Context, f PurgeFile) error {
	content, err := cbor.Marshal(f)
	if err != nil {
		return err
	}
	name := purgesName(content)
	err = l.store.write(ctx, name, func(to io.Writer) error {
		_, err := to.Write(content)
		return err
	})
	if err == nil {
		return nil
	}
	if _, unread := l.readPurges(ctx, name); unread != nil { // otherwise this was a repeat
		return err
	}
	return nil
}

func (l *Location) readPurges(ctx context.Context, name string) (p PurgeFile, _ error) {
	f, err := l.store.open(ctx, name)
	if err != nil {
		return p, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.NewSectionReader(f.content, 0, f.Size))
	if err != nil {
		return p, err
	}
	if purgesName(content) != name || purgeDecoder.Unmarshal(content, &p) != nil {
		return p, fmt.Errorf("%s is damaged: replace it by an intact copy, or move it away and repeat its purges "+
			"with drover entity repurge", f.Path)
	}
	return p, nil
}

func (l *Location) purgeFiles(ctx context.Context) ([]Entry, error) {
	files, err := l.store.list(ctx, purgesPrefix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(files, func(e Entry) bool {
		return !strings.HasPrefix(e.Name, purgesPrefix) || len(e.Name) != len(purgesName(nil))
	}), err
}

// collectPurges reads some files, and returns the purges that count and the names of their files.
func (l *Location) collectPurges(ctx context.Context, files []Entry, cluster string) (backup.Purges, []string, error) {
	all, counted := backup.Purges{}, []string(nil)
	if len(files) == 0 {
		return all, nil, nil
	}
	backups, err := l.List(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range files {
		f, err := l.readPurges(ctx, e.Name)
		if err != nil {
			return nil, nil, err
		}
		if f.HeldCluster == "" || f.HeldCluster == cluster || len(OfCluster(backups, f.HeldCluster)) > 0 {
			all.Add(f.Purges...)
			counted = append(counted, e.Name)
		}
	}
	return all, counted, nil
}

// Purges returns the recorded purges that may concern a backup of a cluster. A missing directory has none.
func (l *Location) Purges(ctx context.Context, cluster string) (all backup.Purges, err error) {
	for range 2 { // a merge may delete a file after the listing
		var files []Entry
		files, err = l.purgeFiles(ctx)
		if err == nil {
			all, _, err = l.collectPurges(ctx, files, cluster)
		}
		if err == nil {
			return all, nil
		}
	}
	return nil, fmt.Errorf("the records of purges cannot be read: %w", err)
}

// MergePurges replaces many small files of purges by one.
func (l *Location) MergePurges(ctx context.Context) error {
	files, err := l.purgeFiles(ctx)
	files = slices.DeleteFunc(files, func(e Entry) bool { return e.Bytes >= smallPurgeFile })
	if err != nil || len(files) <= maxPurgeFiles {
		return err
	}
	all, names, err := l.collectPurges(ctx, files[:min(len(files), 16*maxPurgeFiles)], "")
	if err != nil || len(names) < 2 {
		return err
	}
	merged := PurgeFile{Purges: slices.SortedFunc(maps.Values(all), func(a, b backup.Purge) int {
		return slices.Compare(a.Entity[:], b.Entity[:])
	})}
	content, _ := cbor.Marshal(merged) // RecordPurges reports a failure
	err = l.RecordPurges(ctx, merged)
	if err == nil {
		_, err = l.readPurges(ctx, purgesName(content))
	}
	for _, name := range names {
		if err == nil && name != purgesName(content) {
			err = l.Remove(ctx, name)
		}
	}
	return err
}

// PurgesBeside returns the Purges of the location that a command's argument names, or that has the backup it names.
func PurgesBeside(ctx context.Context, arg, endpoint, cluster string) (backup.Purges, error) {
	l, _, err := split(arg, endpoint)
	if err != nil {
		return nil, err
	}
	return l.Purges(ctx, cluster)
}
