package dev

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/cli/command"
)

// What tools and nodes write must not start the next build, even without a .gitignore, which can override these.
var (
	generated = strings.Fields(`.*/ __pycache__/ data-[a-j]/ *.wasm *.log *.db *.db-* *.sqlite* *.tsbuildinfo
		package-lock.json Cargo.lock *~ .*.sw? .#* \#*# .DS_Store`)
	outputDirs = strings.Fields("/build/ /dist/ /findings/ /target/ /venv/")
)

const (
	// maxSources bounds the files that are checked for an edit.
	maxSources = 20_000
	// timeResolution is the longest in which a file system gives two writes the same time.
	timeResolution = 2 * time.Second
)

// scanner finds the sources of a project. It reads a file again only if its size or time has changed.
type scanner struct {
	mu      sync.Mutex
	files   map[string]scannedFile
	changed string // the file that was last found to be new or different
}

type scannedFile struct {
	info   fs.FileInfo
	read   time.Time
	digest []byte
}

// sourceDir is a directory that has yet to be listed.
type sourceDir struct {
	path  string
	rules ignoreRules
	// linked is set within a workspace package. Its build output is what gets imported, so .gitignore does not apply.
	linked bool
}

// sources lists the source files of a directory, except for one, and returns a digest of their names and contents.
// It follows symbolic links, and visits each directory once, except for those of some tasks.
func (s *scanner) sources(dir, except string, skip ...task) (paths []string, digest [sha256.Size]byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, _ = filepath.Abs(dir)
	config, _ := os.Stat(except)
	stdout, _ := os.Stdout.Stat()
	stderr, _ := os.Stderr.Stat()
	inherited, _ := inheritedRules(dir)
	rules := append(ignoreRules{}.with(dir, generated...).with(dir, outputDirs...), inherited...)
	pending := []sourceDir{{path: dir, rules: rules}}
	for below := dir; below != filepath.Dir(below); below = filepath.Dir(below) { // a workspace hoists its links
		pending = append(pending, linkedPackages(filepath.Join(filepath.Dir(below), "node_modules"), dir)...)
	}
	all, visited := sha256.New(), map[string]bool{}
	for _, t := range skip {
		path, _ := filepath.Abs(t.dir)
		target, _ := filepath.EvalSymlinks(path)
		visited[target] = path != dir
	}
	for ; len(pending) > 0; pending = pending[1:] {
		d := pending[0]
		target, _ := filepath.EvalSymlinks(d.path)
		if visited[target] || d.path != dir && (exists(d.path, "pyvenv.cfg") || exists(d.path, "conda-meta")) {
			continue
		}
		visited[target] = true
		if !d.linked {
			d.rules = d.rules.withFile(d.path, ".gitignore")
		}
		entries, _ := os.ReadDir(d.path) // one that has just been removed has no sources
		for _, entry := range entries {
			name, path := entry.Name(), filepath.Join(d.path, entry.Name())
			info, err := os.Stat(path)
			isEnv := err == nil && !info.IsDir() && (name == ".env" || strings.HasPrefix(name, ".env."))
			switch {
			case name == "node_modules":
				pending = append(pending, linkedPackages(path, dir)...)
			case err != nil || name == ".git" || !isEnv && d.rules.ignores(path, info.IsDir()):
			case info.IsDir():
				pending = append(pending, sourceDir{path, d.rules, d.linked})
			case os.SameFile(info, config) || os.SameFile(info, stdout) || os.SameFile(info, stderr):
			case len(paths) == maxSources:
				return nil, digest, command.UsageError(fmt.Errorf("%s has more than %d source files", dir, maxSources),
					"list generated files in .gitignore, or pass --nodes-only")
			case info.Mode().IsRegular():
				fmt.Fprintf(all, "%q %x\n", path, s.digestOf(path, info))
				paths = append(paths, path)
			}
		}
	}
	return paths, [sha256.Size]byte(all.Sum(nil)), nil
}

// linkedPackages returns the packages that a node_modules links to, other than installed ones and those in a project.
func linkedPackages(modules, project string) (dirs []sourceDir) {
	project, _ = filepath.EvalSymlinks(project)
	entries, _ := os.ReadDir(modules)
	for _, entry := range entries {
		path := filepath.Join(modules, entry.Name())
		if entry.Name()[0] == '@' {
			dirs = append(dirs, linkedPackages(path, project)...)
		} else if entry.Type() == fs.ModeSymlink {
			target, err := filepath.EvalSymlinks(path)
			within, _ := filepath.Rel(project, target)
			if err == nil && !strings.Contains(target, "node_modules") && !filepath.IsLocal(within) {
				dirs = append(dirs, sourceDir{target, ignoreRules{}.with(target, generated...), true})
			}
		}
	}
	return dirs
}

func (s *scanner) digestOf(path string, info fs.FileInfo) []byte {
	was := s.files[path]
	if os.SameFile(was.info, info) && was.info.Size() == info.Size() && was.info.ModTime().Equal(info.ModTime()) &&
		was.read.Sub(info.ModTime()).Abs() > timeResolution {
		return was.digest
	}
	now, sum := scannedFile{info: info, read: time.Now()}, sha256.New()
	file, err := os.Open(path)
	if err == nil { // the build reports a file that it cannot read
		_, _ = io.Copy(sum, file)
		_ = file.Close()
	}
	now.digest = sum.Sum(nil)
	if !slices.Equal(now.digest, was.digest) {
		s.changed = path
	}
	if s.files == nil {
		s.files = map[string]scannedFile{}
	}
	s.files[path] = now
	return now.digest
}

// digestsOf returns the digests that some files had when they were last read.
func (s *scanner) digestsOf(paths []string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	digests := make(map[string]string, len(paths))
	for _, path := range paths {
		digests[path] = string(s.files[path].digest)
	}
	return digests
}

// takeChanged returns a file that has changed since the last call, or "".
func (s *scanner) takeChanged() (path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	path, s.changed = s.changed, ""
	return path
}
