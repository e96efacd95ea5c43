//go:build linux

package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// small gives a strategy that compiles in no time, zone-spread in C, as the nth
// of any number of modules that behave alike.
func small(t *testing.T, n byte) (wasm []byte, digest string) {
	t.Helper()
	wasm, err := os.ReadFile("../plugins-examples/c/zone-spread.wasm")
	require.NoError(t, err)
	wasm = append(wasm, 0, 3, 1, 'v', n) // a custom section
	return wasm, fmt.Sprintf("sha256:%x", sha256.Sum256(wasm))
}

// put writes a file beside its place and renames it into it.
func put(t *testing.T, path string, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path+".new", data, 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

// own gives a node a strategy file and a node.toml of its own, which names it.
func (n *node) own(t *testing.T, wasm []byte) (module string) {
	t.Helper()
	module, n.config = filepath.Join(n.dir, "strategy.wasm"), filepath.Join(n.dir, "node.toml")
	put(t, module, wasm)
	n.write(t, strings.Replace(shipped(t), `strategy = "builtin:leastshard"`, fmt.Sprintf("strategy = %q", module), 1))
	return module
}

func (n *node) write(t *testing.T, config string) {
	t.Helper()
	put(t, n.config, []byte(config))
}

func (n *node) awaitLog(text string) {
	n.c.t.Helper()
	eventually(n.c.t, fmt.Sprintf("node %s says %q", n.name, text), func() error {
		if !strings.Contains(n.log(), text) {
			return errors.New(tail(n.log(), 10))
		}
		return nil
	})
}

// drift lists the nodes whose files differ, as a node tells it.
func (n *node) drift() (out []string, err error) {
	s, err := n.strategy()
	for _, d := range s.Drift {
		out = append(out, d.Node+" "+strings.Join(d.Differs, " "))
	}
	return out, err
}

func (n *node) awaitDrift(want ...string) {
	n.c.t.Helper()
	eventually(n.c.t, fmt.Sprintf("node %s tells of the drift %v", n.name, want), func() error {
		have, err := n.drift()
		if err == nil && !slices.Equal(have, want) {
			err = fmt.Errorf("it is %v", have)
		}
		return err
	})
}

// A change of the .wasm that a running node sees swaps the whole cluster, under load and
// without an error. A node that is down meanwhile runs the new one when it is back, and
// shows that its own file is the old one. A bad file leaves what runs, and says why.
func TestChangedFile(t *testing.T) {
	beside(t)
	c := newCluster(t, calm...)
	one, first := small(t, 1)
	two, second := small(t, 2)
	three, third := small(t, 3)
	files := map[string]string{}
	var nodes []*node
	for _, name := range []string{"a", "b", "c"} {
		n := c.add(name)
		files[name] = n.own(t, one)
		n.start()
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.awaitReady()
	}
	c.awaitStrategy(first, "active")
	l := startLoad(t, 4, ids("file", 24), nodes...)
	l.progress(100)
	put(t, files["b"], two)
	c.awaitStrategy(second, "active")
	s, err := nodes[2].strategy()
	require.NoError(t, err)
	require.Equal(t, files["b"], s.Source)
	nodes[2].awaitDrift("a module", "c module")
	require.Contains(t, cli(t, "strategy", "list", "--address", nodes[0].http),
		"the file of node c names another strategy")
	l.progress(100)

	// Half a module, as of a copy that broke off.
	put(t, files["b"], two[:len(two)/2])
	nodes[1].awaitLog("event=strategy_file_refused")
	c.awaitStrategy(second, "active")
	put(t, files["b"], two)
	nodes[1].awaitLog("event=strategy_file_same")
	l.progress(100)
	l.end(nodes[2])
	l.unfailing()

	eventually(t, "all three servers vote", func() error {
		if v := nodes[0].metric("drover_raft_voters"); v != 3 {
			return fmt.Errorf("%v do", v)
		}
		return nil
	})
	led, _ := c.leader()
	away := c.others(led)[0]
	through := c.others(led)[1]
	away.terminate() // its file has the first or the second module when it comes back
	put(t, files[through.name], three)
	eventually(t, "the swap goes through without the node that is down", func() error {
		s, err := through.strategy()
		if err == nil && s.Digest != third {
			err = fmt.Errorf("it is %+v", s)
		}
		return err
	})
	away.start()
	away.awaitReady()
	c.awaitStrategy(third, "active")
	away.awaitLog("event=strategy_drift")
	list, err := led.drift()
	require.NoError(t, err)
	require.Contains(t, list, away.name+" module")
	c.awaitStrategy(third, "active")
}

// SIGHUP reads node.toml again: the strategy's entry is proposed, a broken file changes
// nothing and is named with its place, and neither ends the node, before it is ready either.
func TestHangup(t *testing.T) {
	beside(t)
	c := newCluster(t, "sharding.lease_ttl=2s", "raft.heartbeat_timeout=500ms")
	n := c.add("a")
	n.cold = true
	wasm, digest := small(t, 1)
	n.own(t, wasm)
	n.start()
	eventually(t, "the process has begun", func() error { _, err := os.Stat(n.data()); return err })
	n.signal(syscall.SIGHUP)
	n.awaitReady()
	c.awaitStrategy(digest, "active")
	raw, err := os.ReadFile(n.config)
	require.NoError(t, err)
	good := string(raw)

	n.write(t, good+"\nzone = broken\n")
	n.signal(syscall.SIGHUP)
	n.awaitLog("SIGHUP: the configuration is invalid")
	require.Regexp(t, `node\.toml:\d+:\d+: not TOML`, n.log())

	n.write(t, strings.Replace(good, "[type.config]\nthreshold = 1",
		"fuel = 60_000_000\n[type.config]\nthreshold = 3", 1)+"\n# moved\n")
	n.signal(syscall.SIGHUP)
	eventually(t, "the limits of the file are in force", func() error {
		s, err := n.strategy()
		if err == nil && (s.Fuel.Limit != 60_000_000 || s.Digest != digest || len(s.Drift) > 0) {
			err = fmt.Errorf("it is %+v", s)
		}
		return err
	})
	require.Contains(t, n.log(), `keys="type.counter.fuel, type.counter.config"`)

	n.write(t, "zone = \"z1\"\n"+good)
	n.signal(syscall.SIGHUP)
	n.awaitLog("need a restart")
	require.Contains(t, n.log(), "keys=zone")
	require.NotContains(t, n.log(), "z1")
	n.terminate()
}

// Signatures work from the command line to a running cluster: a module that nobody has signed,
// or somebody else, ends a start, and is taken at no door; one that is signed runs everywhere,
// and a node that starts afterwards runs it by the signature that the cluster keeps.
func TestSignedStrategies(t *testing.T) {
	beside(t)
	c := newCluster(t, quick...)
	dir := t.TempDir()
	var key, stranger struct{ Key, Public string }
	for name, k := range map[string]any{"release": &key, "stranger": &stranger} {
		require.NoError(t, json.Unmarshal([]byte(cli(t, "strategy", "keygen", "--out", filepath.Join(dir, name+".pem"),
			"--json")), k))
	}
	c.set = append(slices.Clone(c.set), "type.counter.signing_keys="+quoted([]string{key.Public}))
	one, first := small(t, 1)
	two, second := small(t, 2)
	a := c.add("a")
	module := a.own(t, one)
	a.start()
	require.Equal(t, 2, a.awaitEnd(), "an unsigned file ends the start")
	require.Contains(t, a.log(), "has no signature")
	require.Contains(t, a.log(), "drover strategy sign")
	cli(t, "strategy", "sign", module, "--key", stranger.Key)
	a.start()
	require.Equal(t, 2, a.awaitEnd())
	cli(t, "strategy", "sign", module, "--key", key.Key)
	a.start()
	a.awaitReady()
	c.awaitStrategy(first, "active")

	b, d := c.add("b"), c.add("c")
	for _, n := range []*node{b, d} {
		n.start()
		n.awaitReady()
	}
	eventually(t, "all three servers vote", func() error {
		if v := a.metric("drover_raft_voters"); v != 3 {
			return fmt.Errorf("%v do", v)
		}
		return nil
	})
	file := filepath.Join(dir, "two.wasm")
	require.NoError(t, os.WriteFile(file, two, 0o600))
	p := new(problem)
	require.ErrorAs(t, b.do(http.MethodPut, "/cluster/strategies/counter", two, nil), &p)
	require.Equal(t, "urn:drover:problem:untrusted-strategy", p.Type)
	require.Contains(t, p.Hint, "strategy sign")
	cli(t, "strategy", "sign", file, "--key", key.Key)
	cli(t, "strategy", "swap", "counter", file, "--address", b.http)
	c.awaitStrategy(second, "active")

	led, _ := c.leader()
	led.kill()
	c.leader()
	c.awaitStrategy(second, "active")
	for _, n := range c.live() {
		require.NotContains(t, n.log(), "strategy_forbidden")
	}
}
