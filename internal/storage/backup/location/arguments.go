package location

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

// Target returns where a new backup goes, and makes sure that the name is free.
func Target(ctx context.Context, arg, endpoint string) (l *Location, name string, err error) {
	if l, name, err = split(arg, endpoint); err != nil {
		return nil, "", err
	}
	if name == "" {
		return l, Name(time.Now(), ""), nil
	}
	if f, err := l.store.open(ctx, name); err == nil {
		return nil, "", errors.Join(errExists(f.Path), f.Close())
	}
	return l, name, nil
}

func errExists(path string) error { return fmt.Errorf("%s already exists", path) }

// Open opens a backup, or the newest of a location. If cluster is not empty, only the scheduled backups of the cluster
// whose ID begins with it count. It is needed if several clusters have scheduled backups there.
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
	all := slices.Clone(backups)
	backups = slices.DeleteFunc(backups, func(e Entry) bool { return !strings.HasPrefix(e.Cluster, cluster) })
	newest, err := l.newest(backups, cluster)
	if err == nil {
		err = l.checkChoice(newest, all)
	}
	if err != nil {
		return nil, err
	}
	f, err := l.store.open(ctx, newest.Name)
	if err == nil {
		isManual := func(e Entry) bool { return e.Cluster == "" }
		f.Ambiguous = !isManual(newest) && slices.ContainsFunc(backups, isManual)
	}
	return f, err
}

// checkChoice refuses a backup that may not be the one with the latest state.
func (l *Location) checkChoice(chosen Entry, all []Entry) error {
	if time.Until(chosen.Began) > time.Hour {
		return fmt.Errorf("the newest backup, %s, is dated in the future, so some clock is wrong", l.Path(chosen.Name))
	}
	for _, e := range slices.Backward(all) {
		if e.Cluster == "" && e.Began.After(chosen.Began) {
			return fmt.Errorf("the newest scheduled backup of that cluster is %s, but an operator has taken %s since, "+
				"of an unknown cluster", l.Path(chosen.Name), l.Path(e.Name))
		}
	}
	return nil
}

func (l *Location) newest(backups []Entry, cluster string) (Entry, error) {
	var clusters, choices []string
	for _, e := range slices.Backward(backups) {
		if e.Cluster != "" && !slices.Contains(clusters, e.Cluster) {
			clusters = append(clusters, e.Cluster)
			choices = append(choices,
				fmt.Sprintf("%s (newest of %s, %d bytes)", e.Cluster, e.Began.Format(time.RFC3339), e.Bytes))
		}
	}
	switch {
	case len(clusters) > 1:
		return Entry{}, fmt.Errorf("%s has backups of several clusters, so choose one with --cluster: %s", l.Path(""),
			strings.Join(choices, "; "))
	case len(backups) > 0:
		return backups[len(backups)-1], nil
	case cluster != "":
		return Entry{}, fmt.Errorf("%s has no backup of a cluster whose ID begins with %.40q", l.Path(""), cluster)
	}
	return Entry{}, fmt.Errorf("%s has no file with a name like drover-TIME.backup", l.Path(""))
}
