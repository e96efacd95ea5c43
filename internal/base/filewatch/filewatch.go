// Package filewatch says when files may have changed. It judges nothing:
// whoever is told looks for himself, and compares contents.
//
// It watches the directories in which the files stand, and those of every symbolic link on the way
// to them, so that a file that is renamed into its place, a link that is turned to another target
// (as Kubernetes does with a ConfigMap) and a file that is away for a moment are all seen. What the
// kernel tells nothing of, as a network file system does, is found by a look every few seconds.
//
// One goroutine, which Close ends.
package filewatch

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"
)

const (
	// quiet is how long nothing happens before a look is asked for, most how long it is put off at the most.
	quiet = 100 * time.Millisecond
	most  = time.Second
	// every is how often a look is asked for without any event.
	every = 3 * time.Second
	// maxLinks bounds the symbolic links on the way to a file, as the kernel does.
	maxLinks = 40
)

// Watcher watches files. Its methods may be called from any goroutine.
type Watcher struct {
	log   *slog.Logger
	every time.Duration
	looks chan struct{}
	paths chan []string
	stop  chan struct{}
	done  chan struct{}
}

// Open starts a watcher of nothing. Where the kernel gives no watches, files
// are looked at every few seconds alone, which is said in the log.
func Open(log *slog.Logger) *Watcher { return open(log, every, true) }

// Poll is Open without the kernel's notifications, which a test in virtual time cannot wait for.
func Poll(log *slog.Logger) *Watcher { return open(log, every, false) }

func open(log *slog.Logger, every time.Duration, notify bool) *Watcher {
	w := &Watcher{log: log, every: every, looks: make(chan struct{}, 1), paths: make(chan []string),
		stop: make(chan struct{}), done: make(chan struct{})}
	go w.run(notify)
	return w
}

// Watch replaces the files that are watched. They need not exist.
func (w *Watcher) Watch(paths []string) {
	select {
	case w.paths <- paths:
	case <-w.stop:
	}
}

// Looks gets a value when a file may have changed, at most one at a time. It is never closed.
func (w *Watcher) Looks() <-chan struct{} { return w.looks }

// Close ends the watcher. It is called once.
func (w *Watcher) Close() {
	close(w.stop)
	<-w.done
}

func (w *Watcher) run(notify bool) {
	defer close(w.done)
	var kernel *fsnotify.Watcher
	var events chan fsnotify.Event
	var faults chan error
	if notify {
		var err error
		if kernel, err = fsnotify.NewWatcher(); err != nil {
			w.log.Warn("file notifications are unavailable; polling for changes every few seconds", "every",
				w.every, "error", err)
		} else {
			events, faults = kernel.Events, kernel.Errors
			defer func() { _ = kernel.Close() }() // it holds nothing that could be lost
		}
	}
	var paths []string
	var spots map[string]map[string]bool
	tick := time.NewTicker(w.every)
	defer tick.Stop()
	due := time.NewTimer(time.Hour)
	due.Stop()
	defer due.Stop()
	var since time.Time // of the first event that no look has followed; zero: none
	for {
		select {
		case <-w.stop:
			return
		case paths = <-w.paths:
			spots = w.rewatch(kernel, paths)
			w.look()
		case ev := <-events:
			if names := spots[filepath.Dir(ev.Name)]; !names[filepath.Base(ev.Name)] && spots[ev.Name] == nil {
				continue // another file of the directory
			}
			if since.IsZero() {
				since = time.Now()
			}
			due.Reset(max(0, min(quiet, most-time.Since(since))))
		case err := <-faults: // such as a queue that ran over: something may have happened
			w.log.Debug("file notifications", "error", err)
			due.Reset(quiet)
		case <-due.C:
			since = time.Time{}
			spots = w.rewatch(kernel, paths) // a link may lead elsewhere now
			w.look()
		case <-tick.C:
			if len(paths) > 0 {
				spots = w.rewatch(kernel, paths)
				w.look()
			}
		}
	}
}

func (w *Watcher) look() {
	select {
	case w.looks <- struct{}{}:
	default: // one is asked for already
	}
}

// rewatch watches the directories that matter now, and no others; one that was removed and made again counts as new.
func (w *Watcher) rewatch(kernel *fsnotify.Watcher, paths []string) map[string]map[string]bool {
	spots := map[string]map[string]bool{}
	for _, p := range paths {
		addSpots(spots, p)
	}
	if kernel == nil {
		return spots
	}
	for _, dir := range kernel.WatchList() {
		if spots[dir] == nil {
			_ = kernel.Remove(dir) // gone by itself, perhaps
		}
	}
	for dir := range spots { // unordered: each alone
		if err := kernel.Add(dir); err != nil { // already watched is no error
			w.log.Debug("cannot watch a directory; polling it every few seconds", "dir", dir,
				"every", w.every, "error", err)
		}
	}
	return spots
}

// addSpots adds the places that decide what a path leads to: directory → names in it. These
// are the file and each symbolic link on the way; where something is missing, what is.
func addSpots(spots map[string]map[string]bool, path string) {
	root := string(filepath.Separator)
	if !filepath.IsAbs(path) { // not filepath.Abs: what ".." after a link leads to is for the file system to say
		here, err := os.Getwd()
		if err != nil {
			return
		}
		path = here + root + path
	}
	add := func(dir, name string) {
		if spots[dir] == nil {
			spots[dir] = map[string]bool{}
		}
		spots[dir][name] = true
	}
	at, rest := root, strings.Split(path, root)
	for links := 0; len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		switch name {
		case "", ".":
			continue
		case "..":
			at = filepath.Dir(at)
			continue
		}
		full := filepath.Join(at, name)
		info, err := os.Lstat(full)
		if err != nil {
			add(at, name)
			return
		}
		if info.Mode()&fs.ModeSymlink != 0 {
			add(at, name)
			target, err := os.Readlink(full)
			if links++; err != nil || links > maxLinks {
				return
			}
			if filepath.IsAbs(target) {
				at = root
			}
			rest = append(strings.Split(target, root), rest...)
			continue
		}
		if len(rest) == 0 {
			add(at, name)
		}
		at = full
	}
}
