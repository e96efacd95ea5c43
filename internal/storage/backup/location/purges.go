package location

import (
	"cmp"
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
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/storage/backup"
)

// A location has the records of purges in files named drover-purges-HASH. HASH is that of the content, so it reveals
// damage, and a write can be repeated. Records never expire, because a copy of an old backup may return.
const (
	purgesPrefix = namePrefix + "purges-"
	// Once there are more than maxPurgeFiles files below smallPurgeFile bytes, they are merged.
	maxPurgeFiles  = 64
	smallPurgeFile = 256 << 10

	purgeFilesPerMerge = 1024
	purgeFilesAtOnce   = 16 // that are read or deleted, to hide the latency of a bucket
	maxPurgeListings   = 5

	// purgeAbandonedAfter far exceeds the timeouts of a purge and of a merge, and the skew of a file server's clock.
	purgeAbandonedAfter = time.Hour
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
	// An upload allocates a whole part, and many purges may run at once.
	small := l.withBucket(func(b *bucket) { b.partBytes = min(b.partBytes, len(content)+1) })
	err = small.store.write(ctx, name, func(to io.Writer) error {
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

// RecordPastPurges records those purges of a cluster's new backup that the location lacks.
func (l *Location) RecordPastPurges(ctx context.Context, sum *backup.Summary) error {
	cluster, past := sum.Cluster.String(), sum.PastPurges
	if len(past) == 0 {
		return nil
	}
	file := PurgeFile{}
	if sum.Held {
		file.HeldCluster = cluster
	}
	// After a release, the records of the hold are written again, for all clusters.
	known, _ := l.Purges(ctx, file.HeldCluster) // a damaged file must fail no backup; a repeat does no harm
	missing := slices.DeleteFunc(slices.Clone(past), known.Covers)
	if len(missing) == 0 {
		return nil
	}
	slices.SortFunc(missing, comparePurges) // the same records then have the same name
	file.Purges = missing
	return l.RecordPurges(ctx, file)
}

func comparePurges(a, b backup.Purge) int { return slices.Compare(a.Entity[:], b.Entity[:]) }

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

// isMissing reports whether an error says that a file does not exist.
func isMissing(err error) bool {
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	return errors.Is(err, fs.ErrNotExist) || reply.Code == minio.NoSuchKey
}

func (l *Location) purgeFiles(ctx context.Context) ([]Entry, error) {
	files, err := l.store.list(ctx, purgesPrefix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(files, func(e Entry) bool { return !isPurgesName(e.Name) }), err
}

func isPurgesName(name string) bool {
	return strings.HasPrefix(name, purgesPrefix) && len(name) == len(purgesName(nil))
}

// RemoveUnfinishedPurges discards the remains of interrupted records. Any node may be writing the recent ones.
func (l *Location) RemoveUnfinishedPurges(ctx context.Context, now time.Time) error {
	return l.store.removeUnfinished(ctx, func(name string, at time.Time) bool {
		return isPurgesName(name) && now.Sub(at) > purgeAbandonedAfter
	})
}

// collectPurges adds the purges of some files to all, if they count, and returns the names of those files. missing says
// that one of the files was deleted after the listing.
func (l *Location) collectPurges(ctx context.Context, all backup.Purges, files []Entry, cluster string) (
	counted []string, missing bool, err error,
) {
	listBackups := sync.OnceValues(func() ([]Entry, error) { return l.List(ctx) })
	var mu sync.Mutex
	readers, reading := errgroup.WithContext(ctx)
	readers.SetLimit(purgeFilesAtOnce)
	for _, e := range files {
		if reading.Err() != nil {
			break
		}
		readers.Go(func() error {
			f, err := l.readPurges(reading, e.Name)
			if err != nil && !isMissing(err) {
				return err
			}
			found := err == nil
			if f.HeldCluster != "" && f.HeldCluster != cluster {
				backups, err := listBackups()
				// An operator may back up a drill, but its schedule runs only after a release.
				isScheduled := func(e Entry) bool { return !e.Manual }
				if err != nil || !slices.ContainsFunc(OfCluster(backups, f.HeldCluster), isScheduled) {
					return err
				}
			}
			mu.Lock()
			defer mu.Unlock()
			missing = missing || !found
			if found {
				all.Add(f.Purges...)
				counted = append(counted, e.Name)
			}
			return nil
		})
	}
	err = cmp.Or(readers.Wait(), context.Cause(ctx))
	return counted, missing, err
}

// Purges returns the recorded purges that may concern a backup of a cluster. A missing directory has none.
//
// It lists the files at least twice. A listing that overlaps with a merge may lack both the merged file and those that
// it replaces, or name files that are then deleted. The next one has the merged file.
func (l *Location) Purges(ctx context.Context, cluster string) (backup.Purges, error) {
	all, read := backup.Purges{}, map[string]bool{}
	for listing := range maxPurgeListings {
		var counted []string
		var missing bool
		files, err := l.purgeFiles(ctx)
		if err == nil {
			files = slices.DeleteFunc(files, func(e Entry) bool { return read[e.Name] })
			counted, missing, err = l.collectPurges(ctx, all, files, cluster)
		}
		if err != nil {
			return nil, fmt.Errorf("the records of purges cannot be read: %w", err)
		}
		if listing > 0 && !missing {
			return all, nil
		}
		for _, name := range counted {
			read[name] = true
		}
	}
	return nil, errors.New("the records of purges cannot be read, because their files keep changing: try again")
}

// MergePurges replaces many small files of purges by few. If it is interrupted, its finished merges stay.
func (l *Location) MergePurges(ctx context.Context) error {
	files, err := l.purgeFiles(ctx)
	files = slices.DeleteFunc(files, func(e Entry) bool { return e.Bytes >= smallPurgeFile })
	if err != nil || len(files) <= maxPurgeFiles {
		return err
	}
	for some := range slices.Chunk(files, purgeFilesPerMerge) {
		if err := l.mergePurges(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

func (l *Location) mergePurges(ctx context.Context, files []Entry) error {
	all := backup.Purges{}
	names, _, err := l.collectPurges(ctx, all, files, "") // another cluster may have merged the missing ones
	if err != nil || len(names) < 2 {
		return err
	}
	merged := PurgeFile{Purges: slices.SortedFunc(maps.Values(all), comparePurges)}
	if err := l.RecordPurges(ctx, merged); err != nil {
		return err
	}
	content, _ := cbor.Marshal(merged) // RecordPurges has encoded it
	own := purgesName(content)
	if _, err := l.readPurges(ctx, own); err != nil {
		return err
	}
	removers, removing := errgroup.WithContext(ctx)
	removers.SetLimit(purgeFilesAtOnce)
	for _, name := range names {
		if name != own {
			removers.Go(func() error { return l.Remove(removing, name) })
		}
	}
	return removers.Wait()
}

// PurgesBeside returns the Purges of the location that a command's argument names, or that has the backup it names.
func PurgesBeside(ctx context.Context, arg, endpoint, cluster string) (backup.Purges, error) {
	l, _, err := split(arg, endpoint)
	if err != nil {
		return nil, err
	}
	return l.Purges(ctx, cluster)
}
