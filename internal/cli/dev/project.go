package dev

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
)

// task is a shell command, and the directory in which it runs.
type task struct{ dir, line string }

// project says how the code that a configuration names is built and started.
type project struct {
	builds  []task        // write the .wasm files of strategies and services
	modules []config.Type // the services among those

	start  task          // serves the types in served; empty if there are none
	served []config.Type // those with the first loopback URL's origin
}

// starts are the commands that run the services of generated projects, with a file that tells their language.
var starts = []struct{ file, line string }{
	{"service.py", "python3 service.py"}, {"go.mod", "go run ."}, {"package.json", "npm start -s"},
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// findProject derives the commands that the options leave open from the files of generated projects.
func findProject(o options, types []config.Type) (p project, err error) {
	home := filepath.Dir(o.config)
	var origin string
	for _, t := range types {
		if path, is := t.StrategyPath(); is {
			p.addBuild(filepath.Dir(path))
		}
		if path, is := config.ModulePath(t.Service); is {
			p.addBuild(filepath.Dir(path))
			p.modules = append(p.modules, t)
		}
		if host := loopbackHost(t.URL); t.Entity == "http" && host != "" && (origin == "" || host == origin) {
			origin, p.served = host, append(p.served, t)
		}
	}
	if o.build != "" {
		p.builds = []task{{home, o.build}}
	}
	p.start = task{home, o.start}
	switch {
	case len(p.served) == 0 && o.start != "":
		return p, command.UsageError(fmt.Errorf(`%s has no type with entity = "http" and a loopback url`, o.config),
			"run other programs with --also")
	case len(p.served) == 0 || o.start != "":
		return p, nil
	}
	for _, s := range starts {
		if exists(home, s.file) {
			p.start.line = s.line
			return p, nil
		}
	}
	return p, command.UsageError(fmt.Errorf("cannot tell how to start the service of type %s", p.served[0].Name),
		"name its command with --start, or start it yourself and pass --nodes-only")
}

func (p *project) addBuild(dir string) {
	t := task{dir, "make -s"}
	switch {
	case exists(dir, "Makefile"):
	case exists(dir, "package.json"):
		t.line = "npm run -s build"
	default:
		return
	}
	if !slices.Contains(p.builds, t) {
		p.builds = append(p.builds, t)
	}
}

// loopbackHost returns the host and port of a plain HTTP URL on loopback, or "".
func loopbackHost(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" {
		return ""
	}
	if ip, _ := netip.ParseAddr(u.Hostname()); u.Hostname() == "localhost" || ip.IsLoopback() {
		return u.Host
	}
	return ""
}

// Only sources count as edits, so that what a build or a running program writes does not start the next build.
var (
	sourceNames      = []string{"Makefile", "package.json", "tsconfig.json", "asconfig.json", "go.mod"}
	sourceExtensions = strings.Fields(".c .cc .cjs .cpp .cts .go .h .hpp .js .mjs .mts .py .rs .toml .ts .wat")
	outputDirs       = strings.Fields("build dist findings target venv")
)

// maxSources bounds the files that are read after each edit.
const maxSources = 20_000

// sources lists the source files below a directory, except for one, and returns a digest of their names and contents.
// It follows symbolic links, and visits each directory once.
func sources(dir, except string) (paths []string, digest [sha256.Size]byte, err error) {
	all, visited := sha256.New(), map[string]bool{}
	for pending := []string{dir}; len(pending) > 0; pending = pending[1:] {
		parent := pending[0]
		target, _ := filepath.Abs(parent)
		target, _ = filepath.EvalSymlinks(target)
		if visited[target] {
			continue
		}
		visited[target] = true
		entries, _ := os.ReadDir(parent) // one that has just been removed has no sources
		for _, entry := range entries {
			name, path := entry.Name(), filepath.Join(parent, entry.Name())
			isOutput := parent == dir && slices.Contains(outputDirs, name)
			switch {
			case name[0] == '.' || name == "node_modules" || isOutput || path == filepath.Clean(except):
			case entry.IsDir() || entry.Type() == fs.ModeSymlink && isDir(path):
				pending = append(pending, path)
			case len(paths) == maxSources:
				return nil, digest, command.UsageError(fmt.Errorf("%s has more than %d source files", dir, maxSources),
					"give the project a directory of its own, or pass --nodes-only")
			case slices.Contains(sourceNames, name) || slices.Contains(sourceExtensions, filepath.Ext(name)):
				text, _ := os.ReadFile(path) // the build reports one that it cannot read
				fmt.Fprintf(all, "%q %x\n", path, sha256.Sum256(text))
				paths = append(paths, path)
			}
		}
	}
	return paths, [sha256.Size]byte(all.Sum(nil)), nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
