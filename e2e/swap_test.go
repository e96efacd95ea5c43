//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/strategies"
)

type strategyRow struct {
	Type, Name, Digest, Source, State string
	Calls, Failures                   uint64
	Fuel                              struct {
		Last  *uint64
		Limit uint64
	}
	Shadow *struct {
		Digest, Since             string
		Calls, Compared, Differed uint64
	}
	Drift []struct {
		Node, Source, Digest string
		Differs              []string
	}
}

// strategy gives the counter's strategy, as a node tells it.
func (n *node) strategy() (strategyRow, error) {
	var view struct{ Strategies []strategyRow }
	if err := n.get("/cluster/strategies", &view); err != nil {
		return strategyRow{}, err
	}
	if len(view.Strategies) != 1 {
		return strategyRow{}, fmt.Errorf("there are %d strategies", len(view.Strategies))
	}
	return view.Strategies[0], nil
}

// awaitStrategy waits until every live node tells of one digest in one state.
func (c *cluster) awaitStrategy(digest, state string) {
	c.t.Helper()
	for _, n := range c.live() {
		eventually(c.t, fmt.Sprintf("node %s: strategy %s is %s", n.name, digest, state), func() error {
			s, err := n.strategy()
			if err == nil && (s.Digest != digest || s.State != state) {
				err = fmt.Errorf("it is %+v", s)
			}
			return err
		})
	}
}

// awaitName waits until a node tells what the strategy in force calls itself, which is known once it is ready.
func (n *node) awaitName(name string) {
	n.c.t.Helper()
	eventually(n.c.t, fmt.Sprintf("node %s: the strategy is %s", n.name, name), func() error {
		s, err := n.strategy()
		if err == nil && s.Name != name {
			err = fmt.Errorf("it is %+v", s)
		}
		return err
	})
}

func builtin(t *testing.T, name string) (wasm []byte, digest string) {
	t.Helper()
	wasm, digest, ok := strategies.Builtin(name)
	require.True(t, ok)
	return wasm, "sha256:" + digest
}

const looping = "testdata/three-nodes-loop.wasm"

// Strategies come and go under load without an error: by PUT, by command, by digest. One that loops as
// soon as it sees three nodes is stopped by its fuel, and after three failures the one before is back.
func TestSwaps(t *testing.T) {
	c := newCluster(t, calm...)
	nodes, _ := settledThree(t, c)
	l := startLoad(t, 6, ids("swap", 24), nodes...)
	l.progress(100)

	wasm, digest := builtin(t, "hash")
	var row strategyRow
	nodes[1].must(http.MethodPut, "/cluster/strategies/counter?source=builtin:hash", wasm, &row)
	require.Equal(t, digest, row.Digest)
	require.Equal(t, "builtin:hash", row.Source)
	c.awaitStrategy(digest, "active")
	nodes[2].awaitName("hash")
	l.progress(100)

	file := filepath.Join(t.TempDir(), "rendezvous.wasm")
	wasm, digest = builtin(t, "rendezvous")
	require.NoError(t, os.WriteFile(file, wasm, 0o600))
	cli(t, "strategy", "swap", "counter", file, "--address", nodes[2].http)
	c.awaitStrategy(digest, "active")
	l.progress(100)

	_, digest = builtin(t, "leastshard")
	nodes[0].must(http.MethodPut, "/cluster/strategies/counter",
		fmt.Appendf(nil, `{"digest":%q,"config":{"threshold":1,"max_moves":100}}`, digest), nil)
	c.awaitStrategy(digest, "active")
	nodes[0].awaitCounts(34, 33, 33)
	l.progress(100)

	// With the limits as shipped. On a machine so busy that the clock ends some
	// calls first, those count for nothing, and fuel ends others.
	bad, err := os.ReadFile(looping)
	require.NoError(t, err)
	nodes[1].must(http.MethodPut, "/cluster/strategies/counter?source=three-nodes-loop.wasm&force=1", bad, &row)
	c.awaitStrategy(digest, "reverted")
	before := nodes[0].shards()
	l.progress(200)
	l.end(nodes[2])
	l.unfailing()
	require.Zero(t, nodes[0].shards().moves(before), "the looping strategy has moved nothing, and the old one finds "+
		"all as it left it")
	failures := 0.0
	for _, n := range nodes { // who led may have changed
		failures += n.metric("drover_strategy_failures_total", `type="counter"`)
	}
	require.GreaterOrEqual(t, failures, 3.0)
}

// The leader is killed while strategies are swapped through another node: whatever
// the client was told, every node ends on one digest, and it is one of the two.
func TestLeaderDiesDuringSwap(t *testing.T) {
	c := newCluster(t, quick...)
	settledThree(t, c)
	led, _ := c.leader()
	through := c.others(led)[0]
	_, hash := builtin(t, "hash")
	_, least := builtin(t, "leastshard")
	var killed atomic.Bool
	var swapped atomic.Int64
	done := make(chan error, 1)
	begun := make(chan struct{})
	go func() {
		var err error
		begin := sync.OnceFunc(func() { close(begun) })
		defer begin()
		for i := 0; err == nil; i++ {
			to := []string{hash, least}[i%2]
			if i == 3 {
				swapped.Store(3)
				begin() // swaps go through: one is under way at any time
			}
			err = through.do(http.MethodPut, "/cluster/strategies/counter", fmt.Appendf(nil, `{"digest":%q}`, to), nil)
			if killed.Load() {
				break
			}
		}
		done <- err
	}()
	<-begun
	require.EqualValues(t, 3, swapped.Load(), "swaps of a cluster in which nobody has died")
	led.kill()
	killed.Store(true)
	if err := <-done; err != nil {
		p, ok := errors.AsType[*problem](err)
		require.True(t, ok, "%v", err)
		require.Contains(t, []string{"urn:drover:problem:unknown-outcome", "urn:drover:problem:unavailable",
			"urn:drover:problem:conflict"}, p.Type,
			"the swap at the leader's death: %s", p.Raw)
		require.NotEmpty(t, p.Hint)
	}
	c.leader()
	var last string
	eventually(t, "every node tells of one digest", func() error {
		digests := map[string]bool{}
		for _, n := range c.live() {
			s, err := n.strategy()
			if err != nil {
				return err
			}
			if s.State != "active" {
				return fmt.Errorf("%s tells of %+v", n.name, s)
			}
			last = s.Digest
			digests[s.Digest] = true
		}
		if len(digests) != 1 {
			return fmt.Errorf("%v", digests)
		}
		return nil
	})
	require.Contains(t, []string{hash, least}, last)
	led.start()
	led.awaitReady()
	c.awaitStrategy(last, "active")
	touch(t, led, ids("afterwards", 100))
}

// A candidate runs beside the active strategy of three processes, is looked at, promoted and
// rolled back, by command and through every node; the leader is killed between all of these.
func TestShadowPromoteRollback(t *testing.T) {
	c := newCluster(t, quick...)
	nodes, _ := settledThree(t, c)
	l := startLoad(t, 6, ids("shadow", 24), nodes...)
	l.progress(100)
	_, least := builtin(t, "leastshard")
	wasm, rendezvous := builtin(t, "rendezvous")
	file := filepath.Join(t.TempDir(), "mine.wasm")
	require.NoError(t, os.WriteFile(file, wasm, 0o600))
	c.awaitStrategy(least, "active")

	led, _ := c.leader()
	through := c.others(led)[0]
	cli(t, "strategy", "shadow", "counter", file, "--strategy-config", "{}", "--address", through.http)
	compared := func(n *node, since string) (at string) {
		t.Helper()
		eventually(t, "node "+n.name+": the shadow is compared", func() error {
			s, err := n.strategy()
			switch {
			case err != nil:
			case s.Shadow == nil || s.Shadow.Digest != rendezvous || s.Shadow.Compared == 0 || s.Shadow.Since == since:
				err = fmt.Errorf("it is %+v, shadow %+v", s, s.Shadow)
			default:
				at = s.Shadow.Since
			}
			return err
		})
		return at
	}
	since := compared(through, "")
	require.Contains(t, cli(t, "strategy", "shadow", "counter", "--address", through.http), "answers differ")
	before := nodes[0].shards()
	l.progress(100)
	require.Zero(t, through.shards().moves(before), "a shadow moves shards")

	kill := func() {
		led, _ := c.leader()
		led.kill()
		c.leader()
		led.start()
		led.awaitReady()
	}
	kill()
	compared(through, since) // the next leader has it, and compares anew

	cli(t, "strategy", "promote", "counter", "--digest", rendezvous, "--wait", "1m", "--address", through.http)
	c.awaitStrategy(rendezvous, "active")
	kill()
	c.awaitStrategy(rendezvous, "active")
	eventually(t, "a shard is where the promoted strategy wants it", func() error {
		for s := range 100 {
			var e struct{ Digest, Strategy, Verdict string }
			if err := through.get(fmt.Sprintf("/cluster/shards/counter/%d/explain", s), &e); err != nil {
				return err
			}
			if e.Digest == rendezvous && e.Strategy == "mine.wasm" && e.Verdict == "ok" {
				return nil
			}
		}
		return errors.New("none names it")
	})

	cli(t, "strategy", "rollback", "counter", "--from", rendezvous, "--address", through.http)
	c.awaitStrategy(least, "active")
	kill()
	c.awaitStrategy(least, "active")
	var p *problem
	err := through.do(http.MethodPost, "/cluster/strategies/counter/rollback", nil, nil)
	require.ErrorAs(t, err, &p)
	require.Equal(t, "urn:drover:problem:conflict", p.Type, "%s", p.Raw)
	l.end(nodes[2])
}
