//go:build linux

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/pagetest"
)

// checkout is a folder that looks like a checkout to whoever works in it, with
// a cluster that `make cluster` would start there.
type checkout struct {
	t      *testing.T
	dir    string
	port   int
	runner pagetest.Runner
}

// newCheckout starts three nodes as `make cluster` does, on free ports.
func newCheckout(t *testing.T) *checkout {
	t.Helper()
	skipIfShort(t)
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	c := &checkout{t: t, dir: t.TempDir(), port: freePorts(t)}
	linkTracked(t, root, c.dir)
	// The nodes and the command line share what they compile: each alone would take seconds for each strategy in Go.
	cache := filepath.Join(c.dir, "cache", "drover")
	require.NoError(t, os.CopyFS(cache, os.DirFS(warmCache)))
	require.NoError(t, os.Chmod(cache, 0o700))
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, os.Mkdir(filepath.Join(c.dir, "data-"+name), 0o700))
		require.NoError(t, os.Symlink(cache, filepath.Join(c.dir, "data-"+name, "cache")))
	}

	told, err := exec.Command("make", "-n", "-C", root, "cluster").Output()
	require.NoError(t, err)
	require.Contains(t, string(told), "bin/drover dev --nodes 3 --nodes-only ", "what make cluster does")
	args := []string{"dev", "--nodes", "3", "--nodes-only", "--port", strconv.Itoa(c.port)}
	for _, s := range calm { // pages show who leads
		if !strings.HasPrefix(s, "type.") { // pages show the type as it is shipped
			args = append(args, "--set", s)
		}
	}
	args = append(args, "--set", "type.counter.budget=1m") // on a busy machine the clock would end what fuel is to end
	cluster := exec.Command(drover, args...)
	log, err := os.Create(filepath.Join(c.dir, "cluster.log"))
	require.NoError(t, err)
	defer log.Close()
	cluster.Dir, cluster.Stdout = c.dir, log // the nodes' own logs have all of stderr
	cluster.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	require.NoError(t, cluster.Start())
	t.Cleanup(func() {
		require.NoError(t, cluster.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cluster.Wait(), "it stops its nodes")
		if t.Failed() {
			for _, name := range []string{"cluster.log", "data-a/node.log", "data-b/node.log", "data-c/node.log"} {
				text, _ := os.ReadFile(filepath.Join(c.dir, name))
				t.Logf("%s:\n%s", name, tail(string(text), 40))
			}
		}
	})
	env, err := pagetest.Offline(t.Context(), filepath.Join(c.dir, "cache"))
	require.NoError(t, err)
	env = append(env, "PATH="+commands+string(os.PathListSeparator)+os.Getenv("PATH"), "DROVER_ADDRESS="+c.http(0))
	c.runner = pagetest.Runner{Dir: c.dir, Env: env, Again: looks}
	for i := range 3 {
		eventually(t, fmt.Sprintf("node %d is ready", i), func() error {
			answer, err := client.Get("http://" + c.http(i) + "/readyz")
			if err != nil {
				return err
			}
			answer.Body.Close()
			if answer.StatusCode != 200 {
				return errNotYet
			}
			return nil
		})
	}
	return c
}

// linkTracked links what lies at the top of a checkout into a folder, but for what its user has made there.
func linkTracked(t *testing.T, root, dir string) {
	t.Helper()
	linked := map[string]bool{}
	for _, file := range tracked(t, root) {
		top, _, _ := strings.Cut(file, "/")
		if !linked[top] {
			require.NoError(t, os.Symlink(filepath.Join(root, top), filepath.Join(dir, top)))
			linked[top] = true
		}
	}
}

// Whoever has followed a page in the checkout has a strategy of the same name there.
func TestPagesAreFollowedAgain(t *testing.T) {
	beside(t)
	root, dir := t.TempDir(), t.TempDir()
	for _, name := range []string{"written/page.md", "node.toml", "mine/go.mod"} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), nil, 0o600))
	}
	output(t, exec.Command("git", "-C", root, "init", "--quiet"))
	output(t, exec.Command("git", "-C", root, "add", "written", "node.toml"))
	linkTracked(t, root, dir)
	require.FileExists(t, filepath.Join(dir, "written", "page.md"))
	require.FileExists(t, filepath.Join(dir, "node.toml"))
	_, err := os.Lstat(filepath.Join(dir, "mine")) // it would be a link
	require.ErrorIs(t, err, os.ErrNotExist)
}

func (c *checkout) http(node int) string { return fmt.Sprintf("127.0.0.1:%d", c.port+node) }

// freePorts finds the port from which on drover dev finds all of its own free.
func freePorts(t *testing.T) int {
	t.Helper()
	for range 100 {
		port, free := 12200+rand.IntN(18000), true
		for i := range 3 {
			for _, p := range []int{port + i, port - 134 + 1000*i, port - 133 + 1000*i} {
				free = free && claim(p)
			}
		}
		if free {
			return port
		}
	}
	t.Fatal("no free ports")
	return 0
}

// looks tells whether a command only looks at the cluster, which takes its time to do what the page tells of.
func looks(line string) bool {
	words := strings.Fields(line)
	switch {
	case strings.Contains(line, " --record "), pagetest.HasBudget(line): // a record is written behind the decision
		return true
	case len(words) < 3 || words[0] != "drover":
		return words[0] == "grep" || words[0] == "cat"
	case words[1] == "strategy":
		return words[2] == "list" || words[2] == "shadow" && len(words) == 4
	}
	return words[1] == "cluster" && slices.Contains([]string{"members", "shards", "workers"}, words[2]) ||
		words[1] == "shard" && words[2] == "explain"
}

// third is what a node has of 100 shards where three have them; one has 34, whichever that is.
var third = regexp.MustCompile(`[█▏▎▍▌▋▊▉]+ 3[34]`)

// follow does what a page says, in order, as somebody who sits in a checkout;
// of what it prints the parts that match varies may be otherwise.
func (c *checkout) follow(page string, varies *regexp.Regexp) {
	c.t.Helper()
	steps := pagetest.Steps(page)
	require.NotEmpty(c.t, steps)
	for _, step := range steps {
		step.Prints = varies.ReplaceAllString(step.Prints, "…")
		if step.Line == "make cluster" { // it runs
			step.Line = "cat cluster.log"
		}
		step.Line = strings.ReplaceAll(step.Line, "localhost:8080", c.http(0))
		if strings.HasPrefix(step.Line, "drover shard explain counter ") {
			step = c.moved(step)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*patience) // make compiles the harness, and searches
		start := time.Now()
		_, err := c.runner.Do(ctx, step)
		cancel()
		require.NoError(c.t, err)
		c.t.Log(time.Since(start), step.File, step.Line)
	}
}

// moved puts a shard that the strategy which the page names has moved in the
// place of the one that the page takes from what its reader sees.
func (c *checkout) moved(step pagetest.Step) pagetest.Step {
	c.t.Helper()
	words := strings.Fields(step.Line)
	shown := words[len(words)-1]
	n := &node{c: &cluster{t: c.t}, name: "a", http: c.http(0)}
	for _, s := range n.shards().Shards {
		var e struct{ Strategy, Cause string }
		n.must(http.MethodGet, fmt.Sprintf("/cluster/shards/counter/%d/explain", s.Shard), nil, &e)
		if e.Cause == "rebalance" && strings.Contains(step.Prints, " "+e.Strategy+" ") {
			step.Line = strings.TrimSuffix(step.Line, shown) + strconv.Itoa(int(s.Shard))
			step.Prints = strings.Replace(step.Prints, "counter "+shown+":", fmt.Sprintf("counter %d:", s.Shard), 1)
			return step
		}
	}
	c.t.Fatal("no shard has moved")
	return step
}

func read(t *testing.T, page string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", "docs", page))
	require.NoError(t, err)
	return string(data)
}

// The README's story: a test finds that the generated policy ignores the cost, and the corrected one evens it out.
func TestReadme(t *testing.T) {
	skipIfShort(t)
	readme, dir := read(t, "../README.md"), t.TempDir()
	require.Contains(t, readme, "drover worker new poller --lang go && cd poller && drover dev\n")
	cli(t, "worker", "new", filepath.Join(dir, "poller"), "--lang", "go")
	s := startDev(t, filepath.Join(dir, "poller"), 1, "--set", "type.poller.budget=1m")
	s.await("The cluster is up")
	cache := filepath.Join(dir, "cache")
	require.NoError(t, os.Mkdir(cache, 0o700))
	require.NoError(t, os.Symlink(filepath.Join(s.home, "data-a", "cache"), filepath.Join(cache, "drover")))
	env, err := pagetest.Offline(t.Context(), cache)
	require.NoError(t, err)
	env = append(env, "PATH="+commands+string(os.PathListSeparator)+os.Getenv("PATH"), "DROVER_ADDRESS="+s.http)
	c := &checkout{t: t, dir: dir, runner: pagetest.Runner{Dir: dir, Env: env, Again: looks}}
	c.follow(readme, third)
}

// Who does what docs/strategies/tutorial.md says has a strategy in
// Go, and one in C, written, tested, shadowed, promoted and rolled back on three
// nodes; and each bad strategy of docs/strategies/failures.md ends there as that page says.
func TestPages(t *testing.T) {
	first, further, ok := strings.Cut(read(t, "strategies/tutorial.md"), "## In another language\n")
	require.True(t, ok)
	c := newCheckout(t)
	c.follow(first, third)
	if exec.Command("sh", "-c", "command -v clang && command -v wasm-ld").Run() == nil {
		c.follow(further, third)
	} else {
		require.Empty(t, os.Getenv("ALL_LANGUAGES"), "clang is not here, or not for wasm")
	}
	c.follow(read(t, "strategies/failures.md"), third)
}
