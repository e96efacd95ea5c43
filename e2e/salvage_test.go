//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// image copies a directory of a node that stands still, and gives the function that puts the copy in its place.
func (n *node) image(dir string) (goBack func()) {
	t, path := n.c.t, filepath.Join(n.data(), dir)
	image := t.TempDir()
	require.NoError(t, os.CopyFS(image, os.DirFS(path)))
	return func() {
		require.NoError(t, os.RemoveAll(path))
		require.NoError(t, os.CopyFS(path, os.DirFS(image)))
	}
}

func salvage(to string, args ...string) error {
	out, err := exec.Command(drover, append([]string{"cluster", "salvage", to}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

const fewCounters = 16

// countTo adds one to a few counters. Each then has to have a value.
func (n *node) countTo(value int) {
	n.c.t.Helper()
	eachOf(n.c.t, fewCounters, func(i int) error {
		ctx, cancel := context.WithTimeout(n.c.t.Context(), patience)
		defer cancel()
		e := keptEntity{"counter", fmt.Sprint("c", i)}
		for {
			got, err := n.sendKept(ctx, fmt.Sprint(value), e, message{command: "add", value: 1})
			if err == nil && got != fmt.Sprintf(`{"value":%d}`, value) {
				return fmt.Errorf("%s answers %s instead of %d", e.id, got, value)
			}
			if err == nil || ctx.Err() != nil {
				return err
			}
			<-time.After(10 * loadPace)
		}
	})
}

// A standby is given up while its node is away, and more is acknowledged. Then the replicated log is lost. That node's
// copies look complete, and its store knows whom to wait for.
func TestSalvage(t *testing.T) {
	beside(t)
	c := keepers(t, withStandbys, nil)
	a, b, early := c.nodes[0], c.nodes[1], c.nodes[2]
	a.countTo(1)
	a.awaitStandbys()
	early.kill()
	a.countTo(2)
	a.awaitWithout(early)
	a.awaitStandbys()
	a.countTo(3)
	a.awaitStandbys()

	dir := t.TempDir()
	require.ErrorContains(t, salvage(dir, "--from", a.data()), "its node has to be stopped")
	a.kill()
	b.kill()
	require.ErrorContains(t, salvage(dir, "--from", early.data()), "node a and node b may have changes")
	require.ErrorContains(t, salvage(dir, "--from", early.data(), "--from", b.data()), "drover: node a may have")

	for _, args := range [][]string{
		{"--from", early.data(), "--from", a.data(), "--from", b.data()},
		{"--from", b.data(), "--accept-data-loss"}, // it is the owner or the standby of all
	} {
		require.NoError(t, salvage(dir, args...))
		fresh := newCluster(t, calm...).add("fresh")
		fresh.config = a.config
		fresh.start()
		fresh.awaitReady()
		require.NoError(t, fresh.command("cluster", "restore", dir))
		fresh.countTo(3) // a retry gets its first answer
		fresh.countTo(4)
		fresh.terminate()
		require.ErrorContains(t, salvage(dir, "--from", a.data(), "--from", fresh.data()), "different clusters")
	}
}

// The only voter comes back with an old log. The node serves nothing, however often it is started, and its state is
// there for a new cluster.
func TestOldLogUnderANewerStore(t *testing.T) {
	beside(t)
	a := newCluster(t, quick...).add("a")
	a.config = keepingConfig(t, "embedded")
	a.start()
	a.countTo(1)
	a.terminate()
	oldLog := a.image("raft")
	for value := 2; value <= 3; value++ {
		a.start()
		a.countTo(value)
		a.terminate()
	}

	oldLog()
	for _, says := range []string{"the replicated log is older than", "found that the replicated log is older"} {
		a.start()
		require.NotZero(t, a.awaitEnd())
		require.Contains(t, a.log(), says)
	}
	file := filepath.Join(t.TempDir(), "state.backup")
	require.NoError(t, salvage(file, "--from", a.data()))
	require.NoError(t, os.RemoveAll(a.data()))
	a.start()
	a.awaitReady()
	require.NoError(t, a.command("cluster", "restore", file))
	a.countTo(4)
}

// All nodes are killed, and one comes back without its last changes. The log has not heard of those, as a rule.
// The other copies have them.
func TestDiskWithoutItsLastMoments(t *testing.T) {
	beside(t)
	c := keepers(t, slices.Concat(withStandbys, []string{"sharding.lease_ttl=20s"}), nil)
	a := c.nodes[0]
	a.countTo(1)
	a.awaitStandbys()
	a.pause()
	oldStore := a.image("store")
	a.resume()
	a.countTo(2)
	a.awaitStandbys()
	for _, n := range c.nodes {
		n.kill()
	}
	oldStore()
	for _, n := range c.nodes[1:] {
		n.start()
	}
	for _, n := range c.others(a) {
		n.awaitReady()
	}
	a.start() // last: an owner whose standby is away goes on alone
	eventually(t, "it is refused, or gets shards from the strategy", func() error {
		b := c.nodes[1]
		if strings.Contains(a.log(), "has gone back to an old state") ||
			a.get("/readyz", nil) == nil && b.shards().counts()[a.name] > 0 {
			return nil
		}
		return errors.New("it has none")
	})
	c.nodes[1].countTo(3)
}
