package location

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A command's argument names either one backup or a location. A URL names a backup if it ends in .backup. A path does
// unless it is a directory, or ends in a separator.

// split returns the location of an argument, and the name of a backup or "".
func split(arg, endpoint string) (l *Location, name string, err error) {
	where := arg
	if !strings.Contains(arg, "://") {
		info, err := os.Stat(arg)
		if arg != "" && !os.IsPathSeparator(arg[len(arg)-1]) && (err != nil || !info.IsDir()) {
			where, name = filepath.Dir(arg), filepath.Base(arg)
		}
	} else if strings.HasSuffix(arg, extension) && strings.Count(arg, "/") > 2 {
		at := strings.LastIndex(arg, "/")
		where, name = arg[:at], arg[at+1:]
	}
	l, err = New(where, endpoint)
	return l, name, err
}

// Target returns where a new backup goes. The name is empty if the argument is a location, and otherwise free.
func Target(ctx context.Context, arg, endpoint string) (l *Location, name string, err error) {
	if l, name, err = split(arg, endpoint); err != nil {
		return nil, "", err
	}
	if name == "" {
		return l, "", nil
	}
	if f, err := l.store.open(ctx, name); err == nil {
		return nil, "", errors.Join(errExists(f.Path), f.Close())
	}
	return l, name, nil
}

func errExists(path string) error { return fmt.Errorf("%s already exists", path) }

// Open opens a backup, or the one of a location that Choose returns.
func Open(ctx context.Context, arg, endpoint, cluster string) (*File, error) {
	l, name, err := split(arg, endpoint)
	if err != nil {
		return nil, err
	}
	if name != "" && cluster != "" {
		return nil, fmt.Errorf("%s is one backup: leave out --cluster, or name its location", arg)
	}
	if name != "" {
		return l.store.open(ctx, name)
	}
	backups, err := l.List(ctx)
	if err != nil {
		return nil, err
	}
	chosen, ambiguous, err := Choose(backups, cluster, time.Now(), l.Source(ctx)) // machine clock: no node
	if err != nil {
		return nil, err
	}
	f, err := l.store.open(ctx, chosen.Name)
	if err == nil {
		f.Ambiguous = ambiguous
	}
	return f, err
}
