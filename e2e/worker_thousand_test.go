//go:build linux

package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const thousand, thousandShards = 1000, 10_000

var thousandKeys = []string{fmt.Sprint("worker.expect = ", thousand), `load.metrics = ["cost"]`}

// startThousand starts 1,000 workers in one process, and waits until they have their shards.
func startThousand(c *cluster) *workerFleet {
	f := newWorkerFleet(c, thousandShards)
	f.order.Every = 250 * time.Millisecond
	f.start(ids("w", thousand)...).awaitJoined()
	f.awaitShares(thousand, 90)
	return f
}

// While 1,000 workers join, and one more crashes again and again under new names, a replicated type fails no request.
// Each new name gets its share until the first one has expired. From then on, no shard of the healthy workers stops.
func TestLongWorkersBesideEntities(t *testing.T) {
	config := withWorkerType(t, keepingConfig(t, "embedded"), thousandShards, thousandKeys...)
	c := keepers(t, append([]string{"type.kv.shards=16"}, production...), func(n *node) { n.config = config })
	load := startSteadyLoad(c, 100)
	load.progress()
	c.nodes[0].awaitReplicas()
	f := startThousand(c)
	crashes := 0
	crashFor := func(d time.Duration) {
		for began := time.Now(); time.Since(began) < d; crashes++ {
			f.start(fmt.Sprint("crash", crashes)).awaitJoined().kill()
			load.progress()
		}
	}
	const expiry, share = 12 * time.Second, thousandShards / thousand // a lease with its margin
	before := f.starts()
	crashFor(expiry)
	trusted := crashes
	crashFor(expiry + 5*time.Second) // their shards return meanwhile
	f.awaitHeld()
	require.LessOrEqual(t, f.starts()-before, int64(trusted*share), "starts of shards as the crashes begin")

	before = f.starts()
	crashFor(45 * time.Second)
	t.Logf("%d crashes", crashes)
	f.awaitHeld()
	load.end()
	require.Equal(t, before, f.starts(), "starts of shards")
	f.check()
}

// costStrategy builds the strategy of `drover strategy new`, edited as the manual says to balance the metric cost.
func costStrategy(t *testing.T) []byte {
	dir := filepath.Join(t.TempDir(), "by-cost")
	cli(t, "strategy", "new", dir, "--lang", "go")
	source := filepath.Join(dir, "strategy.go")
	text, err := os.ReadFile(source)
	require.NoError(t, err)
	edited := strings.Replace(string(text), `{Of: policy.Shards}`, `{Of: "cost"}`, 1)
	require.NotEqual(t, string(text), edited)
	require.NoError(t, os.WriteFile(source, []byte(edited), 0o600))
	out, err := exec.Command("make", "-C", dir, "build").CombinedOutput()
	require.NoError(t, err, "%s", out)
	module, err := os.ReadFile(filepath.Join(dir, "build", "by-cost.wasm"))
	require.NoError(t, err)
	return module
}

// imbalance returns the highest load of a worker, as a multiple of the mean.
func (f *workerFleet) imbalance() float64 {
	loads, total := map[holder]float64{}, 0.0
	for shard, h := range f.awaitHeld() {
		loads[h.holder] += shardCost(shard)
		total += shardCost(shard)
	}
	return slices.Max(slices.Collect(maps.Values(loads))) * thousand / total
}

// On 1,000 workers, a user's strategy moves nothing as a shadow, evens out the reported load once it is promoted, and
// is rolled back. One that does harm is refused.
func TestLongWorkersStrategy(t *testing.T) {
	const route = "/cluster/strategies/" + workerType
	module := costStrategy(t)
	config := withWorkerType(t, "", thousandShards,
		slices.Concat(thousandKeys, []string{`on_finding = "enforce"`, "config.max_moves = 100"})...)
	c := keepers(t, []string{"sharding.rebalance_interval=1s", "sharding.move_cooldown=1s"},
		func(n *node) { n.config = config })
	f, a := startThousand(c), c.nodes[0]
	skewed, starts := f.imbalance(), f.starts()
	require.Greater(t, skewed, 1.5)

	body, err := json.Marshal(map[string]any{"module": module})
	require.NoError(t, err)
	a.must(http.MethodPut, route+"?shadow=1", body, nil)
	eventually(t, "the shadow would move shards", func() error {
		s, err := a.strategy()
		if err == nil && (s.Shadow == nil || s.Shadow.Differed < 3) {
			err = fmt.Errorf("the strategy is %+v, and its shadow %+v", s, s.Shadow)
		}
		return err
	})
	require.Equal(t, starts, f.starts(), "starts of shards under a shadow")

	a.must(http.MethodPost, route+"/promote", nil, nil)
	began := time.Now()
	c.awaitStrategy(fmt.Sprintf("sha256:%x", sha256.Sum256(module)), "active")
	eventually(t, "the load is even", func() error {
		if x := f.imbalance(); x > 1.15 {
			s, _ := a.strategy()
			return fmt.Errorf("a worker has %.2f of the mean, under %+v", x, s)
		}
		return nil
	})
	t.Logf("the highest load has fallen from %.2f to %.2f of the mean in %s, with %d moves",
		skewed, f.imbalance(), time.Since(began).Round(time.Second), f.starts()-starts)

	a.must(http.MethodPost, route+"/rollback", nil, nil)
	_, leastshard := builtin(t, "leastshard")
	c.awaitStrategy(leastshard, "active")
	f.awaitShares(thousand, 90)

	harmful, err := os.ReadFile(looping)
	require.NoError(t, err)
	err = a.do(http.MethodPut, route, harmful, nil)
	p, refused := errors.AsType[*problem](err)
	require.True(t, refused, "a harmful strategy: %v", err)
	require.Contains(t, p.Raw, "failed-call")
	c.awaitStrategy(leastshard, "active")
	f.check()
}
