//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// devSession is a run of drover dev in a directory.
type devSession struct {
	*node // the first one, for its HTTP methods
	t     *testing.T
	home  string
	dev   *exec.Cmd
	read  int // how much of the log await has passed
}

func startDev(t *testing.T, home string, nodes int, args ...string) *devSession {
	port := freePorts(t)
	s := &devSession{t: t, home: home}
	s.node = &node{c: &cluster{t: t}, name: "a", dir: t.TempDir(), http: fmt.Sprint("127.0.0.1:", port)}
	for i := range nodes {
		cache := filepath.Join(home, "data-"+string(rune('a'+i)), "cache")
		require.NoError(t, os.RemoveAll(cache))
		require.NoError(t, os.CopyFS(cache, os.DirFS(warmCache)))
		require.NoError(t, os.Chmod(cache, 0o700))
	}
	args = append(args, "--port", strconv.Itoa(port), "--nodes", strconv.Itoa(nodes),
		"--set", "raft.heartbeat_timeout=4s", "--set", "sharding.lease_ttl=20s", "--set", "shutdown_timeout=5s")
	log, err := os.Create(filepath.Join(s.dir, "node.log"))
	require.NoError(t, err)
	defer log.Close()
	s.dev = exec.Command(drover, append([]string{"dev"}, args...)...)
	s.dev.Dir, s.dev.Stdout, s.dev.Stderr = home, log, log
	s.dev.Env = append(os.Environ(), "DROVER_CA_FILE=/of/another/cluster.pem") // as after install.md
	s.dev.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	require.NoError(t, s.dev.Start())
	t.Cleanup(func() {
		s.dev.Process.Signal(syscall.SIGTERM)
		s.dev.Wait()
		if t.Failed() {
			t.Log(tail(s.log(), 80))
		}
	})
	return s
}

// await waits for the next match of a pattern in the log, and returns its groups.
func (s *devSession) await(pattern string) (groups []string) {
	s.t.Helper()
	eventually(s.t, "the log has "+pattern, func() error {
		rest, re := s.log()[s.read:], regexp.MustCompile(pattern)
		at := re.FindStringIndex(rest)
		if at == nil {
			return errNotYet
		}
		groups, s.read = re.FindStringSubmatch(rest), s.read+at[1]
		return nil
	})
	return groups
}

// awaitInstall waits for npm, whose time depends on the registry and is not part of Drover's start.
func (s *devSession) awaitInstall() {
	s.t.Helper()
	ended := regexp.MustCompile(`added \d+ packages|npm install: |\[w\d\]`)
	eventuallyWithin(s.t, 5*time.Minute, "npm install has ended", func() error {
		if !ended.MatchString(s.log()) {
			return errNotYet
		}
		return nil
	})
	require.NotContains(s.t, s.log(), "npm install: ")
}

// save replaces a file in one step, as editors do.
func (s *devSession) save(name, text string) {
	path := filepath.Join(s.home, name)
	require.NoError(s.t, os.WriteFile(path+"~", []byte(text), 0o600))
	require.NoError(s.t, os.Rename(path+"~", path))
}

// interrupt sends Ctrl-C, and checks that no process is left in the directory.
func (s *devSession) interrupt() {
	require.NoError(s.t, s.dev.Process.Signal(syscall.SIGINT))
	require.NoError(s.t, s.dev.Wait())
	eventually(s.t, "all processes have ended", func() error {
		links, err := filepath.Glob("/proc/*/cwd")
		for _, link := range links {
			if dir, _ := os.Readlink(link); dir == s.home {
				return fmt.Errorf("%s is left", link)
			}
		}
		return err
	})
}

// The generated worker of each language runs, and hands off its shards when it is edited.
func TestDevRunsWorkers(t *testing.T) {
	beside(t)
	sources := map[string]string{
		"shell": "worker.sh", "python": "worker.py", "go": "worker.go", "typescript": "src/worker.ts",
	}
	for _, tool := range []string{"python3", "npm"} {
		lookPath(t, tool)
	}
	for language, source := range sources {
		t.Run(language, func(t *testing.T) {
			home := filepath.Join(t.TempDir(), "poller")
			cli(t, "worker", "new", home, "--lang", language)
			s := startDev(t, home, 1, "--workers", "2")
			if language == "typescript" {
				s.awaitInstall()
			}
			s.await(`(?s)\[w1\][^\n]* starts with epoch.*\[w2\][^\n]* starts|\[w2\][^\n]* starts.*\[w1\][^\n]* starts`)
			edited := strings.Replace(readWhole(t, filepath.Join(home, source)), "starts with", "begins with", 1)
			require.NoError(t, os.WriteFile(filepath.Join(home, source), []byte(edited), 0o700))
			s.await(`shard 11 begins with epoch`)
			require.NotContains(t, cli(t, "cluster", "events", "--once", "--address", s.http), "lease")
			s.interrupt()
		})
	}
}

// Under calls, each edit of a service takes effect, a broken one changes nothing, and no call fails.
func TestDevDeploysEdits(t *testing.T) {
	beside(t)
	if _, err := exec.LookPath("python3"); err != nil {
		require.Empty(t, os.Getenv("ALL_LANGUAGES"), "python3 is not installed")
		t.Skip("needs python3")
	}
	home := filepath.Join(t.TempDir(), "cart")
	cli(t, "service", "new", home, "--lang", "python")
	source, file := readWhole(t, filepath.Join(home, "service.py")), readWhole(t, filepath.Join(home, "node.toml"))
	edition := func(body string) string {
		const main = `if __name__ == "__main__":`
		return strings.Replace(source, main, "@service.read\ndef edition(cart: Cart) -> int:\n    "+body+"\n"+main, 1)
	}
	s := startDev(t, home, 1, "--also", "echo at $DROVER_ADDRESS; sleep 600", "--set", "type.cart.service.timeout=1m")
	s.await(`(?s)The cluster is up.*\[also\] at ` + s.http + `|\[also\] at ` + s.http + `.*The cluster is up`)

	const path = "/entities/cart/ada?timeout=25s"
	var calls, stop atomic.Int64
	var caller sync.WaitGroup
	defer caller.Wait()
	defer stop.Store(1)
	caller.Go(func() {
		for stop.Load() == 0 && assert.NoError(t, s.do(http.MethodPost, path, []byte(`{"items":{}}`), nil)) {
			calls.Add(1)
		}
	})
	var got int
	for i := range 5 {
		s.save("service.py", edition(fmt.Sprint("return ", i)))
		s.await("deployed in")
		s.must(http.MethodPost, path, []byte(`{"edition":{}}`), &got)
		require.Equal(t, i, got)
	}
	s.save("service.py", edition("return ("))
	s.await(`(?s)\[service\] SyntaxError.*The old code keeps serving`)
	s.must(http.MethodPost, path, []byte(`{"edition":{}}`), &got)
	require.Equal(t, 4, got)

	s.save("service.py", "import time\nprint('hanging')\ntime.sleep(3600)\n")
	s.await(`\[service\] hanging`)
	s.save("service.py", edition("return 5"))
	s.await(`(?s)for a newer edit.*deployed in`)

	s.save("node.toml", file+"[type.indexes.all]\nby = [\"items.tea\"]\n")
	s.await(`type.cart.indexes.all is \{`)
	s.must(http.MethodPost, path, []byte(`{"add":{"item":"tea","count":2}}`), nil)
	eventually(t, "the index finds the cart", func() error {
		var page struct{ Results []json.RawMessage }
		if err := s.get("/indexes/cart/all?equal=[2]", &page); err != nil || len(page.Results) == 1 {
			return err
		}
		return errNotYet
	})
	s.save("node.toml", file+"[type.indexes.all\n")
	s.await("The old configuration stays")
	s.save("node.toml", file)
	s.await("type.cart.indexes.all is removed")

	stop.Store(1)
	caller.Wait()
	assert.Positive(t, calls.Load())

	s.save("service.py", strings.NewReplacer("    items: dict", "    goods: dict", ".items", ".goods").Replace(source))
	s.await(`warning: stored states have fields that the code does not know: "items"`)
	s.interrupt()
}

// A run removes the index that an earlier one has left. Its project is reached through a symbolic link.
func TestDevFollowsChangesBetweenRuns(t *testing.T) {
	beside(t)
	const file = `[[type]]
name = "doc"
entity = "kv"
shards = 2
strategy = "builtin:leastshard"
persistence = "embedded"
`
	home, data := t.TempDir(), t.TempDir()
	link := filepath.Join(data, "link")
	require.NoError(t, os.Symlink(home, link))
	require.NoError(t, os.WriteFile(filepath.Join(home, "node.toml"), []byte(file+"indexes.all.by = [\"a\"]\n"), 0o600))
	args := []string{filepath.Join(link, "node.toml"), "--build", "true", "--also", "exit 3"}
	s := startDev(t, data, 1, args...)
	s.home = home
	s.await(`exit 3 ended`)
	s.save("new.py", "")
	s.await(`(?s)built in.*exit 3 ended|exit 3 ended.*built in`)
	s.interrupt()

	s.save("node.toml", file)
	s = startDev(t, data, 1, args...)
	s.await("type.doc.indexes.all is removed")
	s.interrupt()
}

// An edit of a strategy is active before its search ends, and reaches the file in node.toml only after that.
func TestDevSwapsAStrategyBeforeItsSearch(t *testing.T) {
	beside(t)
	lookPath(t, "clang")
	home := filepath.Join(t.TempDir(), "mine")
	cli(t, "strategy", "new", home, "--lang", "c", "--handwritten")
	read := func(name string) string { return readWhole(t, filepath.Join(home, name)) }
	source, rules := read("strategy.c"), read("Makefile")
	s := startDev(t, home, 1)
	s.await("The cluster is up")
	tested := read("mine.wasm")
	active := func() string { return cli(t, "strategy", "list", "--address", s.http) }

	s.save("Makefile", rules+"UNIT_TESTS = echo waiting; sleep 600\n")
	s.await(`\[test\] waiting`)
	s.save("strategy.c", strings.Replace(source, `"mine"`, `"edited"`, 1))
	s.await("stopped the tests in the background")
	s.await("deployed in")
	eventually(t, "the edit is active", func() error {
		if !strings.Contains(active(), "edited") {
			return errNotYet
		}
		return nil
	})
	s.save("Makefile", rules+"UNIT_TESTS = false\n")
	s.await("The tests have failed")
	require.True(t, tested == read("mine.wasm"))

	s.save("Makefile", rules)
	s.await("All tests have passed")
	require.True(t, strings.Contains(read("mine.wasm"), "edited"))
	s.interrupt()
}

// The nodes wait for the first build that succeeds, and a later one swaps the module.
func TestDevSwapsAModule(t *testing.T) {
	beside(t)
	home := t.TempDir()
	build := func(language string) string {
		return "all:\n\tcp " + absolute(t, "../sdk/"+language+"/conformance/conformance.wasm") + " room.wasm\n"
	}
	require.NoError(t, os.WriteFile(filepath.Join(home, "Makefile"), []byte("all:\n\tfalse\n"), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(home, "node.toml"), []byte(`[[type]]
name = "room"
entity = "wasm"
service.module = "room.wasm"
strategy = "builtin:leastshard"
persistence = "embedded"
`), 0o600))
	s := startDev(t, home, 1)
	s.await("The nodes start once that is fixed")
	s.save("Makefile", build("rust"))
	s.await("The cluster is up")
	digest := regexp.MustCompile(`sha256:\w+`)
	active := func() string { return digest.FindString(cli(t, "service", "list", "--address", s.http)) }
	first := active()
	s.save("Makefile", build("assemblyscript"))
	s.await("deployed in")
	assert.NotEqual(t, first, active())
	s.interrupt()
}

// Nodes that are stopped (SIGSTOP) have not ended. One that does end is reported, and the last ends the command.
func TestDevOutlivesItsNodes(t *testing.T) {
	beside(t)
	s := startDev(t, t.TempDir(), 3, "--nodes-only", "--config", absolute(t, shippedConfig))
	var pids []int
	for _, name := range []string{"a", "b", "c"} {
		pid, err := strconv.Atoi(s.await("node " + name + `: pid (\d+)`)[1])
		require.NoError(t, err)
		pids = append(pids, pid)
	}
	s.await("The cluster is up")
	assert.Regexp(t, `counter +2 +2`, cli(t, "cluster", "replication", "--address", s.http))
	for _, pid := range pids {
		require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
		defer syscall.Kill(pid, syscall.SIGCONT)
	}
	for _, pid := range pids {
		require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		s.await(fmt.Sprintf(`\(pid %d\) ended .*\n.*drover run `, pid))
	}
	s.await("no node is left")
	require.Error(t, s.dev.Wait())
}

// A node whose own ports are free would join the cluster that has the others: none starts. Nor does one without a file.
func TestDevRefuses(t *testing.T) {
	beside(t)
	port := freePorts(t)
	refusal := func(config string) string {
		cmd := exec.CommandContext(t.Context(), drover, "dev", config, "--nodes", "3", "--port", strconv.Itoa(port))
		cmd.Dir = t.TempDir()
		told, err := cmd.CombinedOutput()
		require.Error(t, err, "%s", told)
		left, err := os.ReadDir(cmd.Dir)
		require.NoError(t, err)
		require.Empty(t, left)
		return string(told)
	}
	require.Regexp(t, `^drover: none\.toml: no such file\nhint: .*\n$`, refusal("none.toml"))
	used := port - 133 + 2000 // node c's
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", used))
	require.NoError(t, err)
	defer l.Close()
	require.Regexp(t, fmt.Sprintf(`^drover: port %d is in use, .*\nhint: .* make cluster PORT=\d+\n$`, used),
		refusal(absolute(t, shippedConfig)))
}
