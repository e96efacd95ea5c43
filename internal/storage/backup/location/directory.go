package location

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
)

// directory is a store in the file system. A backup is written to NAME.RANDOM.partial, and then renamed.
type directory string

const partial = ".partial"

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) prepare(create bool) error {
	if create {
		return os.MkdirAll(string(d), 0o700)
	}
	_, err := os.Stat(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the directory %s has disappeared: mount its volume, or create it again", d)
	}
	return err
}

// statsAtOnce hides the latency of a network file system.
const statsAtOnce = 16

func (d directory) list(ctx context.Context, after string) ([]Entry, error) {
	names, err := d.names()
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name <= after })
	files := make([]Entry, len(names))
	var workers sync.WaitGroup
	for first := range statsAtOnce {
		workers.Go(func() {
			for i := first; i < len(names) && ctx.Err() == nil; i += statsAtOnce {
				info, err := os.Stat(d.path(names[i])) // it follows links
				if err == nil && info.Mode().IsRegular() {
					files[i] = Entry{Name: names[i], Bytes: info.Size()}
				}
			}
		})
	}
	workers.Wait()
	return slices.DeleteFunc(files, func(e Entry) bool { return e.Name == "" }), context.Cause(ctx)
}

func (d directory) names() (names []string, _ error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), namePrefix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (d directory) open(_ context.Context, name string) (*File, error) {
	info, err := os.Stat(d.path(name))
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: to read from a pipe, give -", d.path(name))
	}
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	return &File{Path: f.Name(), Size: info.Size(), content: f, close: f.Close}, nil
}

// write makes a file that only its user can read.
func (d directory) write(_ context.Context, name string, fill func(io.Writer) error) error {
	if err := d.checkFree(name); err != nil {
		return err
	}
	f, err := os.CreateTemp(string(d), name+".*"+partial)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if os.Link(f.Name(), d.path(name)) == nil { // unlike a rename, it fails if the name is taken
		_ = os.Remove(f.Name()) // the backup is complete either way
	} else if err := d.checkFree(name); err != nil {
		return err
	} else if err := os.Rename(f.Name(), d.path(name)); err != nil { // the file system has no hard links
		return err
	}
	return datadir.SyncDir(string(d))
}

func (d directory) checkFree(name string) error {
	_, err := os.Lstat(d.path(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil:
		return errExists(d.path(name))
	}
	return err
}

func (d directory) remove(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d directory) removeUnfinished(ctx context.Context, matches func(string, time.Time) bool) error {
	names, err := d.names()
	for _, name := range names {
		stem, is := strings.CutSuffix(name, partial)
		if !is {
			continue
		}
		info, gone := os.Lstat(d.path(name))
		if gone == nil && matches(strings.TrimSuffix(stem, filepath.Ext(stem)), info.ModTime()) {
			err = errors.Join(err, d.remove(ctx, name))
		}
	}
	return err
}
