// Package location reads and writes backups in a directory, or under a prefix of an S3 bucket. It is the only importer
// of the S3 library.
//
// A backup gets its name only once it is complete, so whatever List returns can be restored. Choose, Branches and
// Retention decide from a listing, and do no I/O of their own.
package location

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/droverhq/drover/internal/storage/backup"
)

// Location is a directory or a prefix with backups.
type Location struct {
	store store
}

// store is what a directory and a bucket have in common. Names have no path.
type store interface {
	path(name string) string
	// prepare fails if nothing can be written because the store is missing, unless it may create it.
	prepare(create bool) error
	// list returns Name and Bytes of the files whose names sort after some name.
	list(ctx context.Context, after string) ([]Entry, error)
	open(ctx context.Context, name string) (*File, error)
	write(ctx context.Context, name string, fill func(io.Writer) error) error
	remove(ctx context.Context, name string) error
	// removeUnfinished discards what interrupted writes have left, if their name and time match.
	removeUnfinished(ctx context.Context, matches func(name string, at time.Time) bool) error
}

// New returns the location of a directory or an s3:// URL. It does not contact it. If endpoint is empty, the
// environment names the S3 server.
func New(where, endpoint string) (*Location, error) {
	scheme, rest, isURL := strings.Cut(where, "://")
	switch {
	case where == "":
		return nil, errors.New("the location is empty")
	case !isURL && strings.HasPrefix(where, "s3:"):
		return nil, errors.New("write s3://BUCKET/PREFIX for a bucket, or begin with ./ for a directory")
	case !isURL:
		return &Location{directory(where)}, nil
	case scheme != "s3":
		return nil, fmt.Errorf("%.20s:// is not supported: name a directory, or s3://BUCKET/PREFIX", scheme)
	}
	b, err := newBucket(rest, endpoint)
	if err != nil {
		return nil, err
	}
	return &Location{b}, nil
}

// Path returns the path or URL of a backup. That of "" is the location's own.
func (l *Location) Path(name string) string { return l.store.path(name) }

// List returns the backups, oldest first.
func (l *Location) List(ctx context.Context) ([]Entry, error) { return l.list(ctx, "") }

// ListNewest returns the newest n backups, oldest first. If that many have begun since some time, the older ones cost
// nothing.
func (l *Location) ListNewest(ctx context.Context, n int, since time.Time) ([]Entry, error) {
	backups, err := l.list(ctx, since.UTC().Format(timeLayout))
	if err == nil && len(backups) < n {
		backups, err = l.List(ctx)
	}
	return backups[max(len(backups)-n, 0):], err
}

func (l *Location) list(ctx context.Context, after string) ([]Entry, error) {
	files, err := l.store.list(ctx, after)
	var backups []Entry
	for _, f := range files {
		if e, ok := parseName(f.Name); ok {
			e.Bytes = f.Bytes
			backups = append(backups, e)
		}
	}
	slices.SortFunc(backups, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return backups, err
}

// Prepare fails if the location is a directory that is missing, unless it may create it.
func (l *Location) Prepare(create bool) error { return l.store.prepare(create) }

// MissingBucket returns a warning if the location is in a bucket that is known not to exist, and otherwise "". Some
// servers create a bucket at its first upload, which would hide a misspelt name.
func (l *Location) MissingBucket(ctx context.Context) string {
	b, isBucket := l.store.(*bucket)
	if !isBucket {
		return ""
	}
	var exists bool
	err := b.request(ctx, retries{stall: impatientRetries.stall}, "", func(ctx context.Context, _ func()) (err error) {
		exists, err = b.client.BucketExists(ctx, b.name)
		return err
	})
	if err != nil || exists {
		return ""
	}
	return "the bucket " + b.name + " does not exist, although the server may now create it: check its spelling"
}

// Write stores what fill writes, unless that fails. It never replaces a backup, and creates no directory.
func (l *Location) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	return l.store.write(ctx, name, fill)
}

// Expect returns the location with room for a backup of several times some size. Only a bucket needs that.
func (l *Location) Expect(bytes int64) *Location {
	return l.withBucket(func(b *bucket) { b.partBytes = max(b.partBytes, partSize(bytes)) })
}

// Impatient returns the location with few retries, for a caller that has a deadline of seconds.
func (l *Location) Impatient() *Location {
	return l.withBucket(func(b *bucket) { b.retry = impatientRetries })
}

// IsBucket reports whether the location is in S3.
func (l *Location) IsBucket() bool {
	_, ok := l.store.(*bucket)
	return ok
}

func (l *Location) withBucket(change func(*bucket)) *Location {
	b, ok := l.store.(*bucket)
	if !ok {
		return l
	}
	b = new(*b)
	change(b)
	return &Location{b}
}

// Remove deletes a backup.
func (l *Location) Remove(ctx context.Context, name string) error { return l.store.remove(ctx, name) }

// RemoveUnfinished discards the remains of the interrupted backups that match.
func (l *Location) RemoveUnfinished(ctx context.Context, matches func(Entry) bool) error {
	return l.store.removeUnfinished(ctx, func(name string, _ time.Time) bool {
		e, ok := parseName(name)
		return ok && matches(e)
	})
}

// File is an open backup.
type File struct {
	Path string
	Size int64
	// Ambiguous is set if Open has preferred it to an older backup that does not name its cluster.
	Ambiguous bool
	// Keys decrypt it, if it is encrypted.
	Keys []age.Identity

	content   io.ReaderAt
	close     func() error
	versioned bool // its bucket keeps the objects that are deleted
}

// readBytes is the size of one read, and so of one request to a bucket.
const readBytes = 8 << 20

// Reader returns a new reader of the whole backup, decrypted.
func (f *File) Reader() io.Reader {
	stored := bufio.NewReaderSize(io.NewSectionReader(f.content, 0, f.Size), int(min(f.Size, readBytes)))
	return backup.Decrypt(stored, f.Keys...)
}

// Close releases the file.
func (f *File) Close() error { return f.close() }
