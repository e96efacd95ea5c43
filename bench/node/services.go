package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// serviceTurn is the default length of a turn in the command services. Seven rounds then take about three minutes.
const serviceTurn = 400 * time.Millisecond

// isolatedDir is the environment variable that marks the benchmark's copy in a network namespace. It names the
// directory with what the parent has built, because a build may need the network.
const isolatedDir = "DROVER_BENCH_ISOLATED"

// services is the command services, with its flags.
type services struct {
	options
	nodeModules string // has workerd and Restate
	program     string // the stock binary
	root        string // of the checkout
	dir         string // for all files of this run
	notIsolated error  // why the peers must not start; nil in the network namespace
}

func (s *services) addFlags() {
	flag.StringVar(&s.nodeModules, "node-modules", "", "the node_modules `directory` that has "+
		"workerd and Restate; they run in a network namespace that has only loopback")
}

// run builds what the selected sides need, and measures them: in a new network namespace if a peer is among them.
func (s *services) run(o options, binaries []string) (err error) {
	s.options = o
	plan, notes := s.plan()
	if len(plan) == 0 {
		return errors.New(strings.Join(append(notes,
			`-only selects nothing; it is matched against "SECTION: SIDE: LOAD", such as `+
				`"counters: TypeScript: asks, 64 in flight, 1 entity"`), "\n"))
	}
	if s.root, err = checkout(); err != nil {
		return err
	}
	s.dir = os.Getenv(isolatedDir)
	isolated := s.dir != ""
	if !isolated {
		if s.dir, err = os.MkdirTemp("", "drover-bench"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(s.dir)) }()
	}
	s.program = filepath.Join(s.dir, "drover")
	if len(binaries) > 0 {
		_, path, _ := strings.Cut(binaries[0], "=")
		s.program = cmp.Or(path, binaries[0])
	}
	if isolated {
		if err := enterIsolation(); err != nil {
			return err
		}
		return report(o, s.measure)
	}
	if err := s.build(plan, len(binaries) == 0 && o.profiles == ""); err != nil {
		return err
	}
	if uses(plan, workerd) || uses(plan, workerdChat) || uses(plan, restate) {
		child, err := startIsolated(s.dir)
		if err == nil {
			return child.Wait()
		}
		s.notIsolated = fmt.Errorf("it only runs in a network namespace, and none can be created: %w", err)
	}
	return report(o, s.measure)
}

// enterIsolation prepares the network namespace in which startIsolated has started this process.
func enterIsolation() error {
	if err := onlyLoopback(); err != nil {
		return err
	}
	if err := enableLoopback(); err != nil {
		return fmt.Errorf("enable loopback in the network namespace: %w", err)
	}
	return nil
}

// startIsolated starts this program again, with the same arguments, in a new network namespace.
func startIsolated(dir string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, os.Args[1:]...) //nolint:noctx // it ends by itself
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), isolatedDir+"="+dir)
	if err := isolate(cmd); err != nil {
		return nil, err
	}
	return cmd, cmd.Start()
}

func (s *services) goModule() string { return filepath.Join(s.dir, "counter.wasm") }

func (s *services) build(plan []section, stock bool) error {
	if stock {
		if _, err := buildDrover(s.dir); err != nil {
			return err
		}
	}
	if !uses(plan, goModule) {
		return nil
	}
	//nolint:noctx // it ends by itself
	build := exec.Command("go", "build", "-C", filepath.Join(s.root, "bench"), "-trimpath", "-buildmode=c-shared",
		"-ldflags=-w", "-o", s.goModule(), "./node/counter")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the module in Go: %w: %s", err, out)
	}
	return nil
}

// plan returns the comparisons that -only selects and whose sides are installed, and notes on the missing sides.
func (s *services) plan() (plan []section, notes []string) {
	missing := map[*side]error{}
	installed := func(d *side) bool {
		if _, known := missing[d]; !known && d.installed != nil {
			if missing[d] = d.installed(s); missing[d] != nil {
				notes = append(notes, fmt.Sprintf("%s is left out: %v.", d.name, missing[d]))
			}
		}
		return missing[d] == nil
	}
	for _, all := range serviceSections {
		some := all
		some.pairs = nil
		for _, p := range all.pairs {
			p.loads = s.loads(all.name+": "+cmp.Or(p.selector, p.ours).name, all.loads)
			if len(p.loads) > 0 && installed(p.ours) && installed(p.theirs) {
				some.pairs = append(some.pairs, p)
			}
		}
		if len(some.pairs) > 0 {
			plan = append(plan, some)
		}
	}
	return plan, notes
}

func uses(plan []section, d *side) bool {
	return slices.ContainsFunc(plan, func(c section) bool { return slices.Contains(c.sides(), d) })
}

func (s *services) measure(_ options, out table) error {
	// The disk baseline refuses a temporary directory that is in memory.
	_, _, stop, err := startDisk(settings{})
	if err != nil {
		return err
	}
	if err := stop(); err != nil {
		return err
	}
	plan, notes := s.plan()
	if s.profiles != "" {
		if err := os.MkdirAll(s.profiles, 0o750); err != nil {
			return err
		}
		notes = append(notes, "With -profiles, the nodes are embedded in the benchmark's program.")
	}
	for _, note := range notes {
		fmt.Fprintf(out, "\n%s\n", note)
	}
	for _, c := range plan {
		if err := s.compare(c, out); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// compare starts the sides of a section, lets them take turns, verifies their counters, and stops them.
func (s *services) compare(c section, out table) (err error) {
	fmt.Fprintf(os.Stderr, "%s starting %s\n", time.Now().Format(time.TimeOnly), c.name)
	b := &testbed{services: s, section: c.name, clusters: map[string]*nodeGroup{}}
	defer func() { err = errors.Join(err, b.stop()) }()
	running := map[*side]*runner{}
	for _, d := range c.sides() {
		if running[d], err = b.start(d); err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
	}
	if err := b.settle(); err != nil {
		return err
	}
	var results []result
	for _, l := range c.loads {
		l.For = s.turn
		sides := c.with(l).sides()
		if len(sides) == 0 {
			continue
		}
		var players []*runner
		for _, d := range sides {
			players = append(players, running[d])
		}
		turns, err := contest(l, s.rounds, players...)
		if err != nil {
			return fmt.Errorf("%s: %w", l, err)
		}
		r := result{load: l, turns: map[*side][]turn{}}
		for i, d := range sides {
			r.turns[d] = turns[i]
		}
		results = append(results, r)
	}
	fmt.Fprintln(os.Stderr)
	var verified []*runner
	for _, d := range c.sides() {
		r := running[d]
		err := r.verify()
		if err == nil && r.check != nil {
			err = r.check()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		verified = append(verified, r)
	}
	out.sides(c, verified, results)
	out.targets(c, results)
	return nil
}
