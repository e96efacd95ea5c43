package dev

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/service/launch"
)

// draft is a type's strategy that has passed only its scenarios.
//
// After an edit, make builds the draft, and the session swaps it in. The whole build then runs in the background until
// the next edit. Only that writes the file in node.toml, which the nodes of another cluster may watch.
type draft struct{ typeName, target string }

// addDraft notes the draft of the strategy in a file, if the Makefile beside it has a rule for one.
func (p *project) addDraft(typeName, path string) {
	dir, name := filepath.Dir(path), filepath.Base(path)
	d, t := draft{typeName, "build/dev/" + name}, task{dir, makeLine}
	rules, _ := os.ReadFile(filepath.Join(dir, "Makefile")) // without one, there is no draft
	if command.IsProjectName(strings.TrimSuffix(name, ".wasm")) && strings.Contains(string(rules), "\n"+d.target+":") {
		p.drafts[t] = append(p.drafts[t], d)
	}
}

// lineOf returns the command that an edit waits for. The nodes cannot start before a whole build.
func (s *session) lineOf(t task) string {
	line := t.line
	for _, d := range s.drafts[t] {
		if s.up {
			line += " " + d.target
		}
	}
	return line
}

// swapDrafts swaps in the drafts that a task has built, and starts their other tests.
func (s *session) swapDrafts(ctx context.Context, t task) (ok bool) {
	if len(s.drafts[t]) == 0 {
		return true
	}
	ok = true
	for _, d := range s.drafts[t] {
		s.console.say("rehearsing and swapping the strategy of %s", d.typeName)
		s.awaitFileRead(ctx, d.typeName, filepath.Join(t.dir, filepath.Base(d.target)))
		ok = s.change(ctx, "strategy", "swap", "--", d.typeName, filepath.Join(t.dir, d.target)) && ok
	}
	s.console.say("running the other tests and the search in the background")
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	s.stopTests[t] = func() { cancel(); <-ended }
	c := s.shell(t, "test")
	go func() {
		defer close(ended)
		err := launch.Run(ctx, c)
		switch {
		case ctx.Err() != nil:
			s.console.say("stopped the tests in the background")
		case err != nil:
			s.console.say("The tests have failed (%v). Do not deploy this edit elsewhere.", err)
		default:
			s.console.say("All tests have passed.")
		}
	}()
	return ok
}

// fileReadTimeout is how long after its change a node may still be about to read a strategy's file.
const fileReadTimeout = 5 * time.Second

// awaitFileRead waits until the nodes have read the tested file of the previous edit. One that read it after the next
// swap would bring that older module back.
func (s *session) awaitFileRead(ctx context.Context, typeName, path string) {
	info, err := os.Stat(path)
	if err != nil {
		return
	}
	wasm, _ := os.ReadFile(path) // the nodes report a file that cannot be read
	tested := digest.Of(wasm).String()
	isUnread := func(v spec.StrategyView) bool {
		differs := func(d spec.DriftView) bool { return d.Digest != tested }
		return string(v.Type) == typeName &&
			(slices.ContainsFunc(v.Drift, differs) || len(v.Drift) == 0 && v.Digest != tested)
	}
	for began := time.Now(); max(time.Since(info.ModTime()), time.Since(began)) < fileReadTimeout; {
		var view spec.StrategiesView
		output, _ := s.output(ctx, "strategy", "list", "--json") // the swap meets the error too
		_, object, _ := strings.Cut(output, "{")                 // warnings may surround it
		_ = json.NewDecoder(strings.NewReader("{" + object)).Decode(&view)
		if !slices.ContainsFunc(view.Strategies, isUnread) || wait.For(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}

// replaceDrafts swaps in the tested strategies at the start, because the cluster may have drafts of the last session.
func (s *session) replaceDrafts(ctx context.Context) {
	for t, drafts := range s.drafts {
		for _, d := range drafts {
			s.change(ctx, "strategy", "swap", "--", d.typeName, filepath.Join(t.dir, filepath.Base(d.target)))
		}
	}
}

// shareCache makes a node use the machine code that drover's commands have compiled, unless it has its own.
func shareCache(ctx context.Context, dataDir string) {
	link, shared := filepath.Join(dataDir, "cache"), strategy.CacheDir()
	if target, _ := os.Readlink(link); target != "" && filepath.Base(target) == "drover" {
		_ = os.Remove(link) // an earlier session's, whose target may have become unusable
	}
	rt, err := host.NewRuntime(ctx, host.Options{CacheDir: shared}) // creates and checks the directory
	if err == nil && rt.Close(ctx) == nil && shared != "" {
		_ = os.Symlink(shared, link) // without it, the node only compiles again
	}
}
