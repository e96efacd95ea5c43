// Package location reads and writes backups in a directory, or under a prefix of an S3 bucket. It is the only importer
// of the S3 library.
//
// A backup gets its name only once it is complete, so whatever List returns can be restored.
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
)

// Location is a directory or a prefix with backups.
type Location struct {
	store store
}

// store is what a directory and a bucket have in common. Names have no path.
type store interface {
	path(name string) string
	list(ctx context.Context) ([]Entry, error) // with only Name and Bytes
	open(ctx context.Context, name string) (*File, error)
	write(ctx context.Context, name string, fill func(io.Writer) error) error
	remove(ctx context.Context, name string) error
	// removeUnfinished discards what interrupted writes of some names have left.
	removeUnfinished(ctx context.Context, matches func(name string) bool) error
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
func (l *Location) List(ctx context.Context) ([]Entry, error) {
	files, err := l.store.list(ctx)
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

// Write stores what fill writes, unless that fails. It never replaces a backup.
func (l *Location) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	return l.store.write(ctx, name, fill)
}

// Remove deletes a backup.
func (l *Location) Remove(ctx context.Context, name string) error { return l.store.remove(ctx, name) }

// RemoveUnfinished discards the remains of a cluster's scheduled backups that began before some time.
func (l *Location) RemoveUnfinished(ctx context.Context, cluster string, before time.Time) error {
	return l.store.removeUnfinished(ctx, func(name string) bool {
		e, ok := parseName(name)
		return ok && e.Cluster == cluster && e.Began.Before(before)
	})
}

// File is an open backup.
type File struct {
	Path string
	Size int64
	// Ambiguous is set if Open has preferred a scheduled backup to a manual one, which may be of another cluster.
	Ambiguous bool

	content io.ReaderAt
	close   func() error
}

// readBytes is the size of one read, and so of one request to a bucket.
const readBytes = 8 << 20

// Reader returns a new reader of the whole backup.
func (f *File) Reader() io.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(f.content, 0, f.Size), int(min(f.Size, readBytes)))
}

// Close releases the file.
func (f *File) Close() error { return f.close() }
