// Package modules is the content-addressed store of modules in
// data_dir, and of their signatures. It judges none of them; host and trust do.
package modules

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/droverhq/drover/internal/base/digest"

	"github.com/droverhq/drover/internal/base/datadir"
)

// MaxSize is the largest module that is stored: that of a service. A strategy may have half as much.
const MaxSize = 16 << 20

// ErrNotHere says that the store lacks a module.
var ErrNotHere = errors.New("module is not in this node's store")

// Store keeps modules by digest. Its methods may be called from any goroutine.
type Store struct {
	dir     string
	builtin Set        // those that every build embeds: never missing
	mu      sync.Mutex // held while something is written or removed
}

// Set holds modules in memory. It is never changed, so stores can share it.
type Set map[digest.Digest][]byte

// SetOf hashes the modules.
func SetOf(modules ...[]byte) Set {
	set := Set{}
	for _, m := range modules {
		set[digest.Of(m)] = m
	}
	return set
}

// Open opens the store in dir, making it where needed. builtin modules are always there.
func Open(dir string, builtin Set) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("module store: %w", err)
	}
	return &Store{dir: dir, builtin: builtin}, nil
}

func (s *Store) path(d digest.Digest) string { return filepath.Join(s.dir, d.Hex()+".wasm") }

// Put stores a module durably and returns its digest; a built-in one too: the
// log may name it for longer than builds embed it.
func (s *Store) Put(module []byte) (digest.Digest, error) { return s.put(module, true) }

// Ensure is Put, but does not count as a use of a module that is stored already.
func (s *Store) Ensure(module []byte) (digest.Digest, error) { return s.put(module, false) }

func (s *Store) put(module []byte, isUse bool) (digest.Digest, error) {
	d := digest.Digest(sha256.Sum256(module))
	if len(module) > MaxSize {
		return d, fmt.Errorf("module of %d bytes: at most %d are stored", len(module), MaxSize)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if b, err := os.ReadFile(s.path(d)); err == nil && bytes.Equal(b, module) {
		if isUse {
			s.touch(d)
		}
		return d, nil
	}
	if err := datadir.WriteFile(s.path(d), module); err != nil {
		return d, fmt.Errorf("module %s cannot be stored: %w", d, err)
	}
	return d, nil
}

// Get returns a module. One that is missing gives ErrNotHere; so does one whose
// bytes have changed on disk: it is to be had elsewhere, and Put replaces that copy.
func (s *Store) Get(d digest.Digest) ([]byte, error) {
	if m, ok := s.builtin[d]; ok {
		return m, nil
	}
	b, err := os.ReadFile(s.path(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", d, ErrNotHere)
	}
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", d, err)
	}
	if sha256.Sum256(b) != d {
		return nil, fmt.Errorf("module %s is damaged on disk, in %s: %w", d, s.path(d), ErrNotHere)
	}
	return b, nil
}

// OpenFile opens a file that an operator names for reading. What is no file is an error:
// a named pipe or a terminal would wait for somebody to write, which a node cannot.
func OpenFile(path string) (*os.File, error) {
	// a file is read as ever; the opening of a pipe waits for nobody
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file (%s)", path, info.Mode())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Has says whether a module is here, and sound.
func (s *Store) Has(d digest.Digest) bool {
	_, err := s.Get(d)
	return err == nil
}
