package location

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/droverhq/drover/internal/base/datadir"
)

// directory is a store in the file system. A backup is written to NAME.RANDOM.partial, and then renamed.
type directory string

const partial = ".partial"

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) list(context.Context) (files []Entry, err error) {
	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if info, err := os.Stat(d.path(e.Name())); err == nil && info.Mode().IsRegular() { // it follows links
			files = append(files, Entry{Name: e.Name(), Bytes: info.Size()})
		}
	}
	return files, err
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
	if err := os.MkdirAll(string(d), 0o700); err != nil {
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

func (d directory) removeUnfinished(ctx context.Context, matches func(string) bool) error {
	files, err := d.list(ctx)
	for _, f := range files {
		stem, is := strings.CutSuffix(f.Name, partial)
		if is && matches(strings.TrimSuffix(stem, filepath.Ext(stem))) {
			err = errors.Join(err, d.remove(ctx, f.Name))
		}
	}
	return err
}
