package gossip

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// trio opens a, b and c, which know one another.
func trio(t *testing.T, change func(*Config)) (a, b, c *Cluster, wa, wb, wc *watcher) {
	a, wa = open(t, "a", change)
	t.Cleanup(func() { a.Close() })
	joins := func(cfg *Config) {
		cfg.Join = []string{a.Addr()}
		if change != nil {
			change(cfg)
		}
	}
	b, wb = open(t, "b", joins)
	t.Cleanup(func() { b.Close() })
	c, wc = open(t, "c", joins)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, b.Join(t.Context()))
	require.NoError(t, c.Join(t.Context()))
	for _, w := range []*watcher{wa, wb, wc} {
		for _, name := range []string{"a", "b", "c"} {
			require.Eventually(t, sees(w, name, Up), patience, poll)
		}
	}
	return a, b, c, wa, wb, wc
}

// A node that returns while the others are still told to forget it is up everywhere, by itself. Serf erases it from
// the list some seconds after its return, though it lives.
func TestForgottenMemberReturns(t *testing.T) { bubble.Test(t, testForgottenMemberReturns) }

func testForgottenMemberReturns(t *testing.T) {
	var log lockedBuffer
	a, b, _, wa, _, wc := trio(t, func(cfg *Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	at := b.Addr()
	require.NoError(t, b.Close())
	require.Eventually(t, sees(wa, "b", Failed), patience, poll)
	require.Eventually(t, sees(wc, "b", Failed), patience, poll)
	b, _ = open(t, "b", func(cfg *Config) { cfg.Bind, cfg.Join = at, []string{a.Addr()} })
	defer b.Close()
	require.NoError(t, b.Join(t.Context()))
	require.Eventually(t, sees(wa, "b", Up), patience, poll)
	require.Eventually(t, sees(wc, "b", Up), patience, poll)

	require.NoError(t, a.Forget("b"))
	require.Eventually(t, func() bool {
		wa.mu.Lock()
		defer wa.mu.Unlock()
		isErased := func(list []Member) bool { return len(list) == 2 && list[1].Name == "c" }
		return slices.ContainsFunc(wa.past, isErased) || log.count("is alive and rejoins gossip") > 0
	}, patience, poll, "Serf erases it")
	require.Eventually(t, sees(wa, "b", Up), patience, poll)
	require.Eventually(t, sees(wc, "b", Up), patience, poll)

	require.NoError(t, b.Close())
	require.Eventually(t, sees(wa, "b", Failed), patience, poll, "a crash shows as one")
	require.Eventually(t, sees(wc, "b", Failed), patience, poll)
}

// island says which gossip addresses a test has cut off from one another.
type island struct {
	mu   sync.Mutex
	away map[string]bool
}

func (i *island) set(addresses ...string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.away = map[string]bool{}
	for _, a := range addresses {
		i.away[a] = true
	}
}

// to gives the cut as a node sees it that is on the island, or is not.
func (i *island) to(isOn bool) func(string) bool {
	return func(address string) bool {
		i.mu.Lock()
		defer i.mu.Unlock()
		return len(i.away) > 0 && i.away[address] != isOn
	}
}

// gone waits until a member is in a list no more.
func gone(t *testing.T, w *watcher, name string) {
	t.Helper()
	require.Eventually(t, func() bool { _, ok := w.find(name); return !ok }, patience, poll)
}

// Serf gives up who has been away for a day, and nobody looks for it any more: both sides of a cut cluster would
// stay alone for ever. Here a day is a moment. Who was forgotten meanwhile is not looked for.
func TestMembersCutOffForDaysFindEachOther(t *testing.T) {
	bubble.Test(t, testMembersCutOffForDaysFindEachOther)
}

func testMembersCutOffForDaysFindEachOther(t *testing.T) {
	cut := &island{}
	dir := t.TempDir()
	node := func(name string, isOn bool, join ...string) (*Cluster, *watcher) {
		c, w := open(t, name, func(cfg *Config) {
			cfg.Join, cfg.LostAfter, cfg.cut = join, 400*time.Millisecond, cut.to(isOn)
			cfg.Remember = dir + "/" + name + ".json"
			cfg.Info.Server = sharding.NewIncarnation()
		})
		require.NoError(t, c.Join(t.Context()))
		t.Cleanup(func() { c.Close() })
		return c, w
	}
	a, wa := node("a", false)
	b, wb := node("b", false, a.Addr())
	c, wc := node("c", true, a.Addr())
	d, wd := node("d", true, a.Addr())
	all := map[string]*watcher{"a": wa, "b": wb, "c": wc, "d": wd}
	whole := func() {
		for _, w := range all {
			for name := range all {
				require.Eventually(t, sees(w, name, Up), patience, poll)
			}
		}
	}
	whole()
	cut.set(c.Addr(), d.Addr())
	for _, w := range []*watcher{wa, wb} {
		gone(t, w, "c")
		gone(t, w, "d")
	}
	for _, w := range []*watcher{wc, wd} {
		gone(t, w, "a")
		gone(t, w, "b")
	}
	require.Contains(t, a.missing(t.Context()), c.Addr())
	m, err := recall(dir + "/a.json")
	require.NoError(t, err)
	require.Len(t, m, 3, "nor would a restart lose them")
	cut.set()
	whole()

	require.NoError(t, d.Close())
	delete(all, "d")
	for _, w := range all {
		gone(t, w, "d")
	}
	isSought := func(by *Cluster) func() bool {
		return func() bool { return slices.Contains(by.missing(t.Context()), d.Addr()) }
	}
	for _, by := range []*Cluster{a, b, c} {
		require.Eventually(t, isSought(by), patience, poll)
	}
	require.NoError(t, a.Forget("d"))
	for _, by := range []*Cluster{a, b, c} {
		require.Eventually(t, func() bool { return !isSought(by)() }, patience, poll)
	}
}

// A node that comes back at another address, and finds the others by its memory alone, is found there.
func TestRememberingNodeMoves(t *testing.T) { bubble.Test(t, testRememberingNodeMoves) }

func testRememberingNodeMoves(t *testing.T) {
	a, wa := open(t, "a", func(cfg *Config) { cfg.ReclaimAfter = time.Second })
	defer a.Close()
	file := t.TempDir() + "/members.json"
	b, _ := open(t, "b", func(cfg *Config) { cfg.Join, cfg.Remember = []string{a.Addr()}, file })
	require.NoError(t, b.Join(t.Context()))
	require.Eventually(t, sees(wa, "b", Up), patience, poll)
	require.Eventually(t, func() bool { m, err := recall(file); return err == nil && len(m) == 1 }, patience, poll)
	require.NoError(t, b.Close())
	require.Eventually(t, sees(wa, "b", Failed), patience, poll)
	b, _ = open(t, "b", func(cfg *Config) { cfg.Remember, cfg.ReclaimAfter = file, time.Second })
	defer b.Close()
	require.Eventually(t, func() bool {
		m, ok := wa.find("b")
		return ok && m.Status == Up && m.Gossip == b.Addr()
	}, patience, poll)
}

// What a node remembers is not written anew at its start: nobody has come or gone, and the disk has better to do.
func TestMemoryIsWrittenWhenItChanges(t *testing.T) {
	bubble.Test(t, testMemoryIsWrittenWhenItChanges)
}

func testMemoryIsWrittenWhenItChanges(t *testing.T) {
	file := t.TempDir() + "/members.json"
	start := func() os.FileInfo {
		c, _ := open(t, "a", func(cfg *Config) { cfg.Remember = file })
		members := c.Members()
		require.NoError(t, c.Close()) // whose own goroutine writes the file too
		c.remember(members)
		info, err := os.Stat(file)
		require.NoError(t, err)
		return info
	}
	require.True(t, os.SameFile(start(), start()), "the file was replaced")
}

// A node that is told to end right after its start, while it still announces itself, has left: nobody takes it for
// failed. Ten leave at once, so most of their gossip goes to nodes that do not pass it on.
func TestLeavingWhileAnnouncing(t *testing.T) { bubble.Test(t, testLeavingWhileAnnouncing) }

func testLeavingWhileAnnouncing(t *testing.T) {
	a, wa := open(t, "a", nil)
	defer a.Close()
	names := make([]string, 10)
	var nodes sync.WaitGroup
	for i := range names {
		names[i] = fmt.Sprint("b", i)
		b, _ := open(t, names[i], func(cfg *Config) { cfg.Join = []string{a.Addr()} })
		defer b.Close()
		require.NoError(t, b.Join(t.Context()))
		nodes.Go(func() {
			for b.serf.State() == serf.SerfAlive {
				b.announce(t.Context(), a.Addr())
			}
		})
		nodes.Go(func() { assert.NoError(t, b.Leave()) })
	}
	nodes.Wait()
	for _, name := range names {
		require.Eventually(t, sees(wa, name, Left), time.Second, poll, name) // before any periodic exchange
	}
}
