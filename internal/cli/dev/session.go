package dev

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/launch"
)

const (
	startTimeout = 10 * time.Minute // until a service listens, which includes its compilation
	recheckEvery = 5 * time.Second  // the sources of a task that still runs, at first
	remindEvery  = 30 * time.Second // of a node that is not ready

	// The pause between two scans for edits is at least minPollPause, and pollPauseFactor times as long as a scan.
	minPollPause    = 250 * time.Millisecond
	pollPauseFactor = 10
)

// session is one run of the command.
type session struct {
	*cluster
	project
	scanner
	front  *front                             // nil if no type is served by a process
	others map[string]func() (succeeded bool) // stops each command of --also that an edit restarts

	stopTests map[task]func() // ends what a build runs in the background, and waits for that

	up             bool // the nodes have been ready
	workers        []*launch.Process
	unwatchWorkers func() // keeps their ends from being reported

	watched []string      // the configuration and the sources, at the last scan
	scanned time.Duration // how long that took
	budget  restartBudget
	built   map[task][sha256.Size]byte // the sources that each task has last run on
	file    *config.Config             // as it was last applied
	defined map[string]string          // the cluster's indexes and feeds, by the names of their settings
	synced  map[string]string          // the files of names, as they were last synced
	recheck time.Duration              // doubles with each stopped task, since a build may change its own sources
	invalid string                     // the file's error that was last shown
}

func newSession(o options, out *console) (*session, error) {
	drover, err := os.Executable()
	if err != nil {
		return nil, err
	}
	s := &session{
		cluster: &cluster{options: o, drover: drover, console: out},
		built:   map[task][sha256.Size]byte{}, defined: map[string]string{}, recheck: recheckEvery,
		others: map[string]func() bool{}, synced: map[string]string{}, stopTests: map[task]func(){},
	}
	s.file, err = s.load(s.settings(0))
	if errors.Is(err, config.ErrNoFile) {
		return nil, command.UsageError(err, "run this in a project, such as one of drover service new or strategy new")
	} else if err != nil {
		return nil, command.UsageError(err, "every key is explained in the output of 'drover config example'")
	}
	s.types, s.https = s.file.Types, s.file.HTTP.HasTLS()
	if !o.nodesOnly {
		s.project, err = findProject(o, s.types)
		err = cmp.Or(err, s.findWorker())
		if err != nil {
			return nil, err
		}
	}
	return s, s.check()
}

// run starts everything, and deploys edits until ctx ends or no node is left.
func (s *session) run(parent context.Context) error {
	ctx, end := context.WithCancelCause(parent)
	defer end(nil)
	err := s.prepare(ctx)
	if err == nil {
		err = s.cluster.start(ctx, end)
	}
	if err == nil {
		err = s.awaitCluster(ctx)
	}
	for err == nil {
		err = s.deployEdit(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// prepare returns once the project has been built and its service listens, which may take edits.
func (s *session) prepare(ctx context.Context) (err error) {
	if len(s.served) > 0 {
		if s.front, err = newFront(ctx); err != nil {
			return err
		}
	}
	for _, t := range s.served {
		u, _ := url.Parse(t.URL) // findProject has parsed it
		u.Host = s.front.address
		s.set = append(s.set, settingOf(t, "url", u.String()))
	}
	if s.file, err = s.load(s.settings(0)); err != nil {
		return err
	}
	for {
		_, ok, err := s.rebuild(ctx)
		if ok || err != nil {
			return err
		}
		s.console.say("The nodes start once that is fixed.")
		for changed := false; !changed; {
			if changed, err = s.awaitEdit(ctx); err != nil {
				return err
			}
		}
		clear(s.built)
	}
}

// alsoTask stands for all commands of --also.
var alsoTask = task{dir: "."}

// tasks returns the builds, and then the start of the service.
func (s *session) tasks() []task {
	if s.front == nil {
		return s.builds
	}
	return append(slices.Clone(s.builds), s.project.start)
}

// scan returns the digests of the present sources for each task.
func (s *session) scan() (map[task][sha256.Size]byte, error) {
	began := time.Now()
	digests, watched := map[task][sha256.Size]byte{}, []string{s.config}
	tasks := s.tasks()
	if len(s.others) > 0 && !s.nodesOnly {
		tasks = append(slices.Clip(tasks), alsoTask)
	}
	if s.up && s.worker != "" {
		tasks = append(slices.Clip(tasks), s.workerTask())
	}
	for _, t := range tasks {
		var skip []task
		if t == s.workerTask() { // a strategy is swapped without a restart
			skip = s.builds
		}
		paths, digest, err := s.sources(t.dir, s.config, skip...)
		if err != nil {
			return nil, err
		}
		digests[t], watched = digest, append(watched, paths...)
	}
	s.watched, s.scanned = watched, time.Since(began)
	return digests, nil
}

// awaitEdit waits for the next poll, and reports whether a source has, within the restart budget.
func (s *session) awaitEdit(ctx context.Context) (changed bool, err error) {
	if s.budget.restarted.IsZero() {
		s.budget.restarted = time.Now()
	}
	var poll <-chan time.Time
	if !s.nodesOnly {
		poll = time.After(max(minPollPause, pollPauseFactor*s.scanned))
	}
	select {
	case <-ctx.Done():
		return false, ctx.Err()
	case <-poll:
	}
	digests, err := s.scan()
	for t, digest := range digests {
		changed = changed || digest != s.built[t]
	}
	if !changed {
		return false, err
	}
	allowed := s.budget.allow(time.Now(), s.digestsOf(s.watched))
	if !allowed && !s.budget.warned {
		s.budget.warned = true
		s.console.say("Not restarting: %s changes after every restart. If a program writes it, list it in "+
			".gitignore; otherwise wait %s, and save it again.", cmp.Or(s.takeChanged(), "a file"), restartWindow)
	}
	return allowed, nil
}

// rebuild runs the tasks whose sources have changed. It returns those that have succeeded, and whether all have.
func (s *session) rebuild(ctx context.Context) (done []task, ok bool, err error) {
	digests, err := s.scan()
	ok = err == nil
	for _, t := range s.tasks() {
		if err != nil || digests[t] == s.built[t] {
			continue
		}
		s.built[t] = digests[t]
		if stop := s.stopTests[t]; stop != nil {
			stop()
		}
		s.console.say("running %s", s.lineOf(t))
		failure := s.runTask(ctx, t)
		switch {
		case ctx.Err() != nil:
			err = ctx.Err()
		case errors.Is(failure, context.Canceled):
			ok, s.recheck = false, min(2*s.recheck, startTimeout)
			delete(s.built, t)
			s.console.say("stopped %s for a newer edit", t.line)
		case failure != nil:
			ok = false
			s.console.say("%s has failed: %v", t.line, failure)
		default:
			done = append(done, t)
		}
	}
	return done, ok, err
}

// shell describes the process of a task. Python would miss an edit in the same second as its cached bytecode.
func (s *session) shell(t task, label string) launch.Config {
	return launch.Config{
		Command: []string{"sh", "-c", t.line}, Dir: t.dir, Output: s.console.outputOf(label),
		Env: append(s.clientEnv(), "DROVER="+s.drover, "PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=1",
			"DROVER_DEV=1"),
	}
}

// clientEnv points a process at these nodes. The CA of another cluster would make it use HTTPS.
func (s *session) clientEnv() []string {
	env := []string{"DROVER_ADDRESS=" + s.address()}
	if !s.https {
		env = append(env, "DROVER_CA_FILE=")
	}
	return env
}

// install installs the packages of a task's directory, if it has none yet.
func (s *session) install(ctx context.Context, t task) error {
	if exists(t.dir, "package.json") && !exists(t.dir, "node_modules") {
		if err := launch.Run(ctx, s.shell(task{t.dir, "npm install --no-audit --no-fund"}, "build")); err != nil {
			return fmt.Errorf("npm install: %w", err)
		}
	}
	return nil
}

func (s *session) runTask(ctx context.Context, t task) error {
	if err := s.install(ctx, t); err != nil {
		return err
	}
	current, stop := context.WithCancel(ctx)
	defer stop()
	go s.stopAfterEdit(current, stop, t, s.built[t], s.recheck)
	if s.front == nil || t != s.project.start {
		return launch.Run(current, s.shell(task{t.dir, s.lineOf(t)}, "build"))
	}
	starting, cancel := context.WithTimeout(current, startTimeout)
	defer cancel()
	p, err := launch.Start(starting, s.shell(t, "service"))
	if err != nil {
		return err
	}
	s.front.use(p)
	go func() {
		if err := p.Wait(ctx); ctx.Err() == nil && s.front.isCurrent(p) {
			s.console.say("the service ended (%s); the next edit starts it again", outcome(err))
			p.Stop()
		}
	}()
	return nil
}

// stopAfterEdit stops a task whose sources have changed, so that one that hangs does not hold up its correction.
func (s *session) stopAfterEdit(
	ctx context.Context, stop func(), t task, began [sha256.Size]byte, every time.Duration,
) {
	for wait.For(ctx, every) == nil {
		_, digest, err := s.sources(t.dir, s.config)
		if err == nil && digest != began {
			stop()
		}
	}
}

// awaitCluster returns once the nodes serve the project.
func (s *session) awaitCluster(ctx context.Context) error {
	s.console.say("the dashboard: http://%s/ui", loopback(s.port))
	if s.port != 8080 {
		s.console.say("for drover in another terminal: export DROVER_ADDRESS=%s", loopback(s.port))
	}
	if s.nodes > 1 {
		s.console.say("a further node:\n  %s", s.shellLine(s.nodes))
	}
	s.console.say("Ctrl-C stops everything; in the background: kill %d", os.Getpid())
	up := false
	for node := range s.running {
		up = s.awaitNode(ctx, node) || up
	}
	if !up { // all nodes have ended, which ends ctx
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !s.nodesOnly {
		s.swap(ctx, s.tasks()) // the cluster remembers the modules of the last session
		s.replaceDrafts(ctx)
		s.defined = s.definitionsOfCluster(ctx)
		s.define(ctx, s.file)
		s.syncNames(ctx)
	}
	for _, line := range s.also {
		s.others[line] = func() bool { return false }
	}
	s.up = true
	if err := cmp.Or(s.restartOthers(ctx), s.restartWorkers(ctx)); err != nil {
		return err
	}
	s.takeChanged()
	s.console.say("The cluster is up.")
	return nil
}

// restartOthers starts the commands of --also, unless they have the present sources. One that has succeeded, such as
// a script that creates test data, does not run again.
func (s *session) restartOthers(ctx context.Context) error {
	digests, err := s.scan()
	if was, started := s.built[alsoTask]; err != nil || started && was == digests[alsoTask] {
		return err
	}
	s.built[alsoTask] = digests[alsoTask]
	for line, stop := range s.others {
		succeeded := stop()
		if succeeded {
			delete(s.others, line)
			continue
		}
		p, err := launch.Spawn(s.shell(task{alsoTask.dir, line}, "also"))
		if err != nil {
			return err
		}
		wanted, cancel := context.WithCancel(ctx)
		s.others[line] = func() bool {
			cancel()
			p.Stop()
			return p.Wait(context.WithoutCancel(ctx)) == nil
		}
		go func() {
			err := p.Wait(wanted)
			if wanted.Err() == nil {
				s.console.say("%s ended (%s)", line, outcome(err))
				p.Stop()
			}
		}()
	}
	return nil
}

// awaitNode waits until a node is ready or has ended. It says why if that takes long.
func (s *session) awaitNode(ctx context.Context, node int) (ready bool) {
	for remind := time.Now().Add(remindEvery); ctx.Err() == nil; {
		_, err := s.output(ctx, "ready", "--address", loopback(s.port+node))
		if err == nil {
			return true
		}
		if time.Now().After(remind) {
			s.console.say("waiting for node %s: %v", nameOf(node), err)
			remind = time.Now().Add(remindEvery)
		}
		pause, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		err = s.running[node].Wait(pause)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	return false
}

// deployEdit waits for an edit, and deploys it.
func (s *session) deployEdit(ctx context.Context) error {
	changed, err := s.awaitEdit(ctx)
	if err != nil {
		return err
	}
	if changed {
		began := time.Now()
		path := s.takeChanged()
		if path != "" {
			s.console.say("%s has changed", path)
		}
		done, ok, err := s.rebuild(ctx)
		if err != nil {
			return err
		}
		ok = s.swap(ctx, done) && ok
		for _, t := range done {
			ok = s.swapDrafts(ctx, t) && ok
		}
		s.syncNames(ctx)
		if err := cmp.Or(s.restartOthers(ctx), s.restartWorkers(ctx)); err != nil {
			return err
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case !ok && len(done) == 0 && s.front != nil && !s.front.serves():
			s.console.say("The service is down until the next edit.")
		case !ok && len(done) == 0:
			s.console.say("The old code keeps serving.")
		case !ok && len(s.served)+len(s.modules) == 0:
			s.console.say("The edit is not deployed everywhere; drover strategy list shows what runs.")
		case !ok:
			s.console.say("The edit may be deployed only in part; drover service list shows what runs.")
		case len(s.workers) > 0 && len(done) == 0:
			s.console.say("restarted the workers in %.1f s", time.Since(began).Seconds())
		case len(s.served)+len(s.modules)+len(s.drafts) == 0: // the nodes may still reject a strategy
			s.console.say("built in %.1f s", time.Since(began).Seconds())
		default:
			s.console.say("deployed in %.1f s", time.Since(began).Seconds())
		}
	}
	s.reload(ctx)
	return nil
}

// swap tells the nodes of the services that some tasks have built. They notice a strategy's file by themselves.
func (s *session) swap(ctx context.Context, done []task) (ok bool) {
	var swaps [][]string
	for _, t := range s.modules {
		if slices.ContainsFunc(s.builds, func(b task) bool { return slices.Contains(done, b) }) {
			swaps = append(swaps, []string{t.Name, t.Service.Module})
		}
	}
	for _, t := range s.served {
		if slices.Contains(done, s.project.start) {
			swaps = append(swaps, []string{t.Name, "--from-config"})
		}
	}
	ok = true
	for _, args := range swaps {
		swap := []string{"service", "swap", "--one-way", "--force", "--allow-unreadable"}
		ok = s.change(ctx, append(swap, args...)...) && ok
	}
	return ok
}

// reload applies the changes of the configuration file.
func (s *session) reload(ctx context.Context) {
	next, err := s.load(s.settings(0))
	if err != nil {
		if s.invalid != err.Error() {
			s.console.say("%v\nThe old configuration stays.", err)
		}
		s.invalid = err.Error()
		return
	}
	if !maps.Equal(definitionsOf(s.file), definitionsOf(next)) {
		s.define(ctx, next)
	}
	if slices.ContainsFunc(s.file.Changed(next), func(c config.Change) bool {
		return c.Leaf != "indexes" && c.Leaf != "feeds"
	}) {
		s.console.say("reloading %s", s.config)
		s.signal(syscall.SIGHUP)
	}
	s.file, s.invalid = next, ""
}

// change runs a command of drover, shows its warnings or its error, and reports whether it has succeeded.
func (s *session) change(ctx context.Context, args ...string) bool {
	output, err := s.output(ctx, args...)
	for line := range strings.Lines(output) {
		if warning, is := strings.CutPrefix(line, "drover: warning: "); is {
			s.console.say("warning: %s", strings.TrimSpace(warning))
		}
	}
	if err != nil && ctx.Err() == nil {
		s.console.say("%v", err)
	}
	return err == nil
}

// output runs a command of drover on the cluster. If that fails, the error has its output.
func (s *session) output(ctx context.Context, args ...string) (string, error) {
	var output bytes.Buffer
	err := launch.Run(ctx, launch.Config{
		Command: append([]string{s.drover}, args...), Env: s.clientEnv(), Output: &output,
	})
	if err != nil && output.Len() > 0 {
		return "", errors.New(strings.TrimSpace(output.String()))
	}
	return output.String(), err
}

// stop ends all processes. The service outlives the nodes, which need it while they shut down.
func (s *session) stop(forced context.Context) {
	for _, stop := range s.stopTests {
		stop()
	}
	s.stopWorkers(forced)
	for _, stop := range s.others {
		stop()
	}
	s.cluster.stop(forced)
	if s.front != nil {
		s.front.stop()
	}
}
