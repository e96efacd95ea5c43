package dev

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
)

// task is a shell command, and the directory in which it runs.
type task struct{ dir, line string }

const makeLine = "make -s"

// project says how the code that a configuration names is built and started.
type project struct {
	builds  []task           // write the .wasm files of strategies and services
	modules []config.Type    // the services among those
	drafts  map[task][]draft // of the builds that have a short form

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
	p.drafts = map[task][]draft{}
	for _, t := range types {
		if path, is := t.StrategyPath(); is {
			p.addBuild(filepath.Dir(path))
			p.addDraft(t.Name, path)
		}
		if path, is := config.ModulePath(t.Service); is {
			p.addBuild(filepath.Dir(path))
			p.modules = append(p.modules, t)
		}
		if host := loopbackHost(t.URL); t.Entity == "http" && host != "" && (origin == "" || host == origin) {
			origin, p.served = host, append(p.served, t)
		}
	}
	for _, t := range p.modules { // a service is swapped after the whole build
		path, _ := config.ModulePath(t.Service)
		delete(p.drafts, task{filepath.Dir(path), makeLine})
	}
	if o.build != "" {
		p.builds, p.drafts = []task{{home, o.build}}, nil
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

// webCommands returns the default of --also: the script drover:web, if the package.json in dir has one.
func webCommands(dir string) []string {
	var manifest struct{ Scripts map[string]string }
	text, _ := os.ReadFile(filepath.Join(dir, "package.json"))
	_ = json.Unmarshal(text, &manifest) // npm reports an invalid file
	if manifest.Scripts["drover:web"] == "" {
		return nil
	}
	return []string{"npm run -s drover:web"}
}

func (p *project) addBuild(dir string) {
	t := task{dir, makeLine}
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
