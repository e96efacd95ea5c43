//go:build linux

// Package e2e tests whole nodes: real `drover run` processes on loopback,
// started, signalled, paused and killed as an operator or a fault would.
//
// A plain run takes the stories that are quick; those named TestLong… run with -e2e.long.
// How soon things recover is printed, and judged with -e2e.bounds alone, because a loaded
// machine would make any bound fail. -e2e.race builds the node with the race detector.
// Nothing waits for a time to pass: every wait is for a condition, with generous patience.
package e2e

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	long   = flag.Bool("e2e.long", false, "run the stories named TestLong… too")
	bounds = flag.Bool("e2e.bounds", false, "judge the times of recovery that docs/guarantees.md promises")
	logs   = flag.String("e2e.logs", "", "directory in which to keep the whole log of every node")
	raced  = flag.Bool("e2e.race", false, "build the node with the race detector")
)

var (
	// drover is the binary under test, built once a run, and commands the directory of the one that
	// readers of pages type: with the race detector strategies would take longer in it than they may.
	drover, commands string
	// warmCache is a directory with the compiled strategies that most tests use, as
	// a node leaves it. Compiling takes a second or two of a core; with three nodes
	// in each test that would be most of a run's time, and crowd out heartbeats.
	warmCache string
)

// noDWARF is a flag that makes the linker faster. Stack traces do not need DWARF.
const noDWARF = "-w"

func TestMain(m *testing.M) {
	if os.Getenv(faultyEnv) != "" {
		os.Exit(runFaulty())
	}
	if os.Getenv(workerEnv) != "" {
		os.Exit(runWorkers())
	}
	if os.Getenv(serverEnv) != "" {
		os.Exit(runServer())
	}
	// Tests mostly wait for their clusters, so more run at once than there are processors, unless -parallel is given.
	if err := flag.Set("test.parallel", strconv.Itoa(2*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	flag.Parse()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if !*long {
		skip := strings.TrimSuffix("^TestLong|"+flag.Lookup("test.skip").Value.String(), "|")
		if err := flag.Set("test.skip", skip); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			return 1
		}
	}
	if *logs != "" {
		if err := os.MkdirAll(*logs, 0o750); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			return 1
		}
	}
	dir, err := os.MkdirTemp("", "drover-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	defer os.RemoveAll(dir)
	commands = filepath.Join(dir, "bin")
	drover = filepath.Join(commands, "drover")
	builds := [][]string{{"-o", drover}}
	if *raced {
		drover = filepath.Join(dir, "drover")
		args := []string{"-race", "-o", drover}
		// As in `make race`, wazero's compiler is not instrumented: a strategy in Go would take minutes to compile.
		for _, p := range []string{"backend/...", "frontend", "ssa"} {
			args = append(args, "-gcflags=github.com/tetratelabs/wazero/internal/engine/wazevo/"+p+"=-race=false")
		}
		builds = append(builds, args)
	}
	for _, args := range builds {
		build := exec.Command("go", append(append([]string{"build", "-ldflags", noDWARF}, args...),
			"github.com/droverhq/drover/cmd/drover")...)
		if args[0] == "-race" { // with the Go release and the settings of `make race`
			env, err := exec.Command("make", "-s", "--no-print-directory", "-C", "..", "race-env").Output()
			if err != nil {
				fmt.Fprintln(os.Stderr, "e2e:", err)
				return 1
			}
			build.Env = append(os.Environ(), strings.Fields(string(env))...)
		}
		build.Stdout, build.Stderr = os.Stderr, os.Stderr
		if err := build.Run(); err != nil {
			fmt.Fprintln(os.Stderr, "e2e: drover does not build:", err)
			return 1
		}
	}
	warmCache = filepath.Join(dir, "warm")
	// The cache is keyed by wazero's version. Under Go 1.26, that differs in the test binary that faulty nodes run.
	for i, warm := range []struct {
		strategy string
		faulty   bool
	}{{"leastshard", false}, {"hash", false}, {"leastshard", true}} {
		cache, err := compile(filepath.Join(dir, strconv.Itoa(i)), "builtin:"+warm.strategy, warm.faulty)
		if err == nil {
			err = os.CopyFS(warmCache, os.DirFS(cache))
			if warm.faulty && errors.Is(err, os.ErrExist) { // both binaries have the same key
				continue
			}
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "e2e: a first node:", err)
			return 1
		}
	}
	if *raced {
		client.Timeout = patience // compiling takes several times as long
	}
	return m.Run()
}

// compile runs a node until it has compiled the strategy, and gives its cache.
func compile(dir, strategy string, faulty bool) (string, error) {
	const anyPort = "127.0.0.1:0"
	n := &node{
		c: &cluster{}, name: "warm", dir: dir, config: shippedConfig, faulty: faulty,
		gossip: anyPort, transport: anyPort, http: anyPort, set: []string{"type.counter.strategy=" + strategy},
	}
	cmd, err := n.process()
	if err := errors.Join(err, os.Mkdir(dir, 0o700)); err != nil {
		return "", err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := cmd.StderrPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	late := time.AfterFunc(patience, func() { cmd.Process.Kill() })
	defer late.Stop()
	ready := false
	var said strings.Builder
	for lines := bufio.NewScanner(log); lines.Scan(); {
		fmt.Fprintln(&said, lines.Text())
		if !ready && strings.Contains(lines.Text(), "strategy ready") {
			ready = true
			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				return "", err
			}
		}
	}
	if err := cmd.Wait(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, &said)
	}
	if !ready {
		return "", fmt.Errorf("it ended before its strategy was ready\n%s", &said)
	}
	return filepath.Join(n.data(), "cache"), nil
}
