// Package reload keeps values that are parsed from small files, such as certificates and tokens, up to date.
//
// A Watcher polls the contents of the files instead of subscribing to file system events. That works however a file is
// replaced: in place, by a rename, by a swapped symbolic link as in Kubernetes, or on a network file system.
//
// New contents apply only when two consecutive polls have read the same bytes, so that a file which is being written,
// or a certificate whose key is still to follow, is not used. Contents that do not parse leave the last good value in
// use. They are parsed again at every poll, because the reason can pass: a certificate may not be valid yet.
//
// Goroutines: the caller of Run, which also calls the parse and OnChange functions.
package reload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// interval is the time between polls. A change applies within two of them.
	interval = 500 * time.Millisecond
	// patience is the number of consecutive failed polls after which a failure is reported.
	patience = 10
)

// Watcher reloads a set of values. A nil Watcher reloads nothing.
type Watcher struct {
	log *slog.Logger

	mu      sync.Mutex
	sources []*source
}

// source is the files of one value.
type source struct {
	name  string
	paths []string
	apply func(contents [][]byte) error
	// reject, if set, is called with contents that do not parse, or with nil while a file is missing.
	reject func(contents [][]byte)

	// Owned by the goroutine that polls.
	applied, seen [][]byte
	failures      int

	failure atomic.Pointer[error] // set once failures has reached patience
}

// NewWatcher returns a Watcher without values.
func NewWatcher(log *slog.Logger) *Watcher { return &Watcher{log: log} }

// Value is the result of the last successful parse of some files.
type Value[T any] struct {
	current atomic.Pointer[T]

	mu        sync.Mutex
	listeners []func(T)
}

// Open reads and parses files, and has w repeat that when they change. The name identifies the value in logs, warnings
// and metrics. The errors of parse are shown to operators, so they must not quote secrets.
func Open[T any](w *Watcher, name string, paths []string, parse func(contents [][]byte) (T, error)) (*Value[T], error) {
	v := &Value[T]{}
	s := &source{name: name, paths: paths, apply: func(contents [][]byte) error {
		parsed, err := parse(contents)
		if err == nil {
			v.set(parsed)
		}
		return err
	}}
	if err := w.add(s); err != nil {
		return nil, err
	}
	return v, nil
}

// Follow is Open for a file whose contents grant access, which must not outlast them. It passes the contents to apply.
// At each later poll at which that fails it passes them to reject, and nil if the file is missing.
func Follow(w *Watcher, name, path string, apply func([]byte) error, reject func([]byte)) error {
	return w.add(&source{
		name: name, paths: []string{path},
		apply:  func(contents [][]byte) error { return apply(contents[0]) },
		reject: func(contents [][]byte) { reject(slices.Concat(contents...)) },
	})
}

// add applies the present contents of a source, and polls it from then on.
func (w *Watcher) add(s *source) error {
	contents, err := readAll(s.paths)
	if err == nil {
		err = s.apply(contents)
	}
	if err != nil {
		return err
	}
	s.applied, s.seen = contents, contents
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.sources = append(w.sources, s)
	}
	return nil
}

// Get returns the last good value.
func (v *Value[T]) Get() T { return *v.current.Load() }

// OnChange registers a function that is called with each later value, after Get has begun to return it.
func (v *Value[T]) OnChange(f func(T)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.listeners = append(v.listeners, f)
}

func (v *Value[T]) set(value T) {
	v.current.Store(&value)
	v.mu.Lock()
	listeners := v.listeners
	v.mu.Unlock()
	for _, f := range listeners {
		f(value)
	}
}

// Run polls the files until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, s := range w.all() {
			s.poll(w.log)
		}
		ticker.Reset(interval) // a slow poll must not be followed by another at once
	}
}

func (w *Watcher) all() []*source {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sources
}

func (s *source) poll(log *slog.Logger) {
	contents, err := readAll(s.paths)
	stable := slices.EqualFunc(contents, s.seen, bytes.Equal)
	s.seen = contents
	if err == nil && !slices.EqualFunc(contents, s.applied, bytes.Equal) {
		if !stable {
			return
		}
		if err = s.apply(contents); err == nil {
			s.applied = contents
			log.Info("reloaded files", "name", s.name, "files", strings.Join(s.paths, ", "))
		}
	}
	if err == nil {
		s.failures = 0
		s.failure.Store(nil)
		return
	}
	if s.reject != nil && stable && (contents != nil || errors.Is(err, fs.ErrNotExist)) {
		s.reject(contents)
		s.applied = nil // so that the previous contents apply if they return
	}
	if s.failures++; s.failures >= patience && s.failure.Swap(&err) == nil {
		log.Warn("cannot reload files", "name", s.name, "error", err, "effect", s.effect())
	}
}

// effect says what applies while the files of a source do not load.
func (s *source) effect() string {
	if s.reject != nil {
		return "nothing new in it applies, and what was deleted has stopped working unless the file is unreadable"
	}
	return "its previous value stays in use"
}

// Status is the state of one value.
type Status struct {
	Name string
	Err  error // why its files have not loaded for five seconds, or nil
}

// Statuses returns the state of each value, in the order in which they were opened.
func (w *Watcher) Statuses() (statuses []Status) {
	for _, s := range w.all() {
		status := Status{Name: s.name}
		if err := s.failure.Load(); err != nil {
			status.Err = *err
		}
		statuses = append(statuses, status)
	}
	return statuses
}

// Warnings describes the values whose files do not load.
func (w *Watcher) Warnings() (warnings []string) {
	for _, s := range w.all() {
		if err := s.failure.Load(); err != nil {
			warnings = append(warnings, fmt.Sprintf("cannot reload %s, so %s: %v", s.name, s.effect(), *err))
		}
	}
	return warnings
}
