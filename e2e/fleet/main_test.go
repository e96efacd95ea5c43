//go:build linux

// Package fleet tests clusters as people run them: machines with an address and a disk of their own each, found by one
// DNS name, all started from one template, which come back elsewhere, are replaced, and lose their disks, under load.
//
// Each machine is a real `drover run` process in a network namespace of its own. All of them hang on one bridge, and
// the test itself runs beside it: TestMain starts the test binary again in new namespaces for network and mounts. So
// nothing that a story does can reach the network of the host, and all of it goes with the last process, however that
// ends.
//
// A plain run takes a short form of each story; -fleet.long takes all rounds.
package fleet

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

var (
	long = flag.Bool("fleet.long", false, "take all rounds of each story, with five nodes where that says more")
	slow = flag.Float64("fleet.slow", 1, "multiply every bound by this, for a machine that is slow or busy")
	seed = flag.Uint64("fleet.seed", 0, "draw the moments of this seed; 0: of a new one, which is printed")
	logs = flag.String("fleet.logs", "", "directory for the whole logs of all nodes")
	easy = flag.Bool("fleet.easy", false,
		"spare the nodes what 37c307f could not do: bind to their own address, and resolve the name without it")
	prebuilt = flag.String("fleet.binary", "",
		"test this drover binary; only for the tests of health, because the others need an instrumented build")
)

// needEnv makes a failure of what would be a skip.
const needEnv = "ALL_NAMESPACES"

// insideEnv holds the directory of the run, for the test binary in its namespaces.
const insideEnv = "FLEET_INSIDE"

// missing says why no story can be played here; empty: all can.
var missing string

func TestMain(m *testing.M) {
	flag.Parse()
	var code int
	var err error
	if dir := os.Getenv(insideEnv); dir != "" {
		code, err = inside(m, dir)
	} else {
		code, err = outside(m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "fleet:", err)
		code = 1
	}
	os.Exit(code)
}

// need ends a story that cannot be played here.
func need(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts nodes")
	}
	if missing == "" {
		return
	}
	if os.Getenv(needEnv) != "" {
		t.Fatalf("%s is set, and this machine cannot play the story: %s", needEnv, missing)
	}
	t.Skip(missing)
}

// outside builds drover, and runs the tests in new namespaces.
func outside(m *testing.M) (int, error) {
	if flag.Lookup("test.short").Value.String() == "true" { // need skips every test that starts a node
		return m.Run(), nil
	}
	if missing = lacks(); missing != "" {
		return m.Run(), nil
	}
	tidy()
	dir, err := os.MkdirTemp("", fmt.Sprintf("%s%d-", dirPrefix, os.Getpid()))
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if err := build(dir); err != nil {
		return 1, fmt.Errorf("drover does not build: %w", err)
	}
	self, err := os.Executable()
	if err != nil {
		return 1, err
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), insideEnv+"="+dir)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = namespaces()
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	if err := cmd.Start(); err != nil {
		return 1, err
	}
	go func() {
		for s := range interrupts {
			cmd.Process.Signal(s)
		}
	}()
	err = cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() > 0 {
		return exit.ExitCode(), nil
	}
	return 0, err
}

// namespaces are those in which the tests run.
func namespaces() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
}

// lacks says what this machine has not got of what every story needs.
func lacks() string {
	if os.Geteuid() != 0 {
		return "namespaces with a network of their own need root"
	}
	for tool, of := range map[string]string{"ip": "iproute2", "nsenter": "util-linux", "mkfs.ext4": "e2fsprogs"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Sprintf("there is no %s here: install %s", tool, of)
		}
	}
	probe := exec.Command("sh", "-c", "ip link add name br0 type bridge && "+
		"ip link add name v0 type veth peer name v1 && mount -t tmpfs none /tmp")
	probe.SysProcAttr = namespaces()
	if out, err := probe.CombinedOutput(); err != nil {
		return fmt.Sprintf("the kernel gives no namespaces, bridges or mounts: %v: %s", err,
			strings.TrimSpace(string(out)))
	}
	return ""
}

const dirPrefix = "drover-fleet-"

// tidy removes the directories of runs that were killed. The rest of them went with their namespaces.
func tidy() {
	all, _ := filepath.Glob(filepath.Join(os.TempDir(), dirPrefix+"*"))
	for _, dir := range all {
		pid, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(dir), dirPrefix), "-")
		n, err := strconv.Atoi(pid)
		if err == nil && errors.Is(syscall.Kill(n, 0), syscall.ESRCH) {
			os.RemoveAll(dir)
		}
	}
}

// build builds the drover command with one difference: its counters note what they have done, each with the line that
// testdata/witness.go.txt writes. Without that nobody could tell a tell that was handled on a node that has ended
// since from one that was lost.
func build(dir string) error {
	if *prebuilt != "" {
		program, err := os.ReadFile(*prebuilt) // a copy, so that a rebuild does not affect a running test
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, "drover"), program, 0o700)
	}
	builtin, err := filepath.Abs(filepath.Join("..", "..", "internal", "entity", "builtin"))
	if err != nil {
		return err
	}
	counter, err := os.ReadFile(filepath.Join(builtin, "counter.go"))
	if err != nil {
		return err
	}
	add := regexp.MustCompile(`(?s)_ (\*durable\.Turn, n int64\).*?c\.Value \+= n)`)
	if found := len(add.FindAll(counter, -1)); found != 1 {
		return fmt.Errorf("internal/entity/builtin/counter.go adds in %d places that %s finds, and not in one",
			found, add)
	}
	patched := filepath.Join(dir, "counter.go")
	counter = add.ReplaceAll(counter, []byte("turn $1\n\t\t\tnote(turn.ID(), n)"))
	if err := os.WriteFile(patched, counter, 0o600); err != nil {
		return err
	}
	witness, err := filepath.Abs(filepath.Join("testdata", "witness.go.txt"))
	if err != nil {
		return err
	}
	overlay := filepath.Join(dir, "overlay.json")
	text := fmt.Sprintf(`{"Replace": {%q: %q, %q: %q}}`,
		filepath.Join(builtin, "counter.go"), patched, filepath.Join(builtin, "witness.go"), witness)
	if err := os.WriteFile(overlay, []byte(text), 0o600); err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-ldflags=-w", "-overlay", overlay, "-o", filepath.Join(dir, "drover"),
		"github.com/droverhq/drover/cmd/drover")
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd.Run()
}

var (
	// drover is the binary under test, template the configuration of every node.
	drover, template string
	// work is a directory in memory, which nothing outside sees.
	work string
	// warmCache holds the compiled strategies, as an image that has run once has them. Compiling takes seconds of a
	// core.
	warmCache string
)

// inside prepares the namespaces and runs the tests.
func inside(m *testing.M, dir string) (int, error) {
	drover, work = filepath.Join(dir, "drover"), filepath.Join(dir, "work")
	resolv := filepath.Join(dir, "resolv.conf")
	resolver := "nameserver " + bridgeAddress + "\noptions timeout:1 attempts:2\n"
	if err := os.WriteFile(resolv, []byte(resolver), 0o644); err != nil {
		return 1, err
	}
	for _, d := range []string{work, namespaceDir} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return 1, err
		}
		if err := unix.Mount("none", d, "tmpfs", 0, "mode=755"); err != nil {
			return 1, fmt.Errorf("a tmpfs on %s: %w", d, err)
		}
	}
	if err := unix.Mount(resolv, "/etc/resolv.conf", "", unix.MS_BIND, ""); err != nil {
		return 1, fmt.Errorf("a resolv.conf of its own: %w", err)
	}
	err := ip(
		"link set lo up",
		"link add name br0 type bridge",
		"addr add "+bridgeAddress+"/16 dev br0",
		"link set br0 up",
	)
	if err != nil {
		return 1, err
	}
	if template, err = filepath.Abs(filepath.Join("testdata", "node.toml")); err != nil {
		return 1, err
	}
	if err := names.serve(); err != nil {
		return 1, err
	}
	if warmCache, err = compile(filepath.Join(work, "warm")); err != nil {
		return 1, fmt.Errorf("a first node: %w", err)
	}
	return m.Run(), nil
}

// compile runs a node by itself until it has compiled its strategy, and gives its cache.
func compile(dir string) (string, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", err
	}
	log := filepath.Join(dir, "log")
	out, err := os.Create(log)
	if err != nil {
		return "", err
	}
	defer out.Close()
	cmd := exec.Command(drover, "run", "--config", template,
		"--set", "name=warm",
		"--set", "data_dir=data",
		"--set", "gossip.join=[]",
		"--set", "gossip.bind=127.0.0.1:7946",
		"--set", "transport.bind=127.0.0.1:7947",
		"--set", "raft.bootstrap_expect=1",
	)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	said := func() string { b, _ := os.ReadFile(log); return string(b) }
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(patience); !strings.Contains(said(), "strategy ready"); {
		select {
		case err := <-ended:
			return "", fmt.Errorf("it ended (%w) before its strategy was ready:\n%s", err, said())
		case <-tick.C:
		}
		if time.Now().After(deadline) {
			cmd.Process.Kill()
			return "", fmt.Errorf("its strategy is not ready after %s:\n%s", patience, said())
		}
	}
	cmd.Process.Signal(syscall.SIGTERM)
	if err := <-ended; err != nil {
		return "", fmt.Errorf("%w\n%s", err, said())
	}
	return filepath.Join(dir, "data", "cache"), nil
}
