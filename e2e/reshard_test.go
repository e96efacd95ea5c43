//go:build linux

package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

type reshardView struct {
	State    string
	Shards   int
	Finished int
	Obstacle string
	Active   []struct {
		Parent      int
		Node, State string
	}
}

func reshardPath(kind string) string { return "/cluster/types/" + kind + "/reshard" }

// reshard begins or resumes a reshard, once the cluster version allows it.
func (n *node) reshard(kind string, shards int) {
	n.c.t.Helper()
	eventually(n.c.t, "the reshard begins", func() error {
		if err := n.do(http.MethodPost, "/cluster/upgrade", nil, nil); err != nil {
			return err
		}
		return n.do(http.MethodPost, fmt.Sprintf("%s?shards=%d&confirm=1", reshardPath(kind), shards), nil, nil)
	})
}

func (n *node) awaitReshard(kind string, is func(reshardView) bool) (v reshardView) {
	n.c.t.Helper()
	eventually(n.c.t, "the reshard of "+kind+" advances", func() error {
		v = reshardView{}
		if err := n.get(reshardPath(kind), &v); err != nil || is(v) {
			return err
		}
		return fmt.Errorf("%+v", v)
	})
	return v
}

func (n *node) awaitCount(kind string, shards int) {
	n.c.t.Helper()
	for finished, done := -1, false; !done; { // for as long as there is progress
		finished = n.awaitReshard(kind, func(v reshardView) bool {
			done = v.State == "idle" && v.Shards == shards
			return done || v.Finished > finished
		}).Finished
	}
}

// pauseHalfway begins a reshard and pauses it at once, so that only the first splits are made.
func (n *node) pauseHalfway(kind string, shards int) {
	n.c.t.Helper()
	n.reshard(kind, shards)
	n.awaitReshard(kind, func(v reshardView) bool { return len(v.Active) > 0 })
	n.must(http.MethodPost, reshardPath(kind)+"/pause", nil, nil)
}

// listAll lists a type in small pages, and calls between after each.
func (n *node) listAll(kind string, between func()) (ids []string) {
	n.c.t.Helper()
	for after := ""; ; between() {
		var page struct {
			IDs  []string
			Next string
		}
		n.must(http.MethodGet, "/entities/"+kind+"?limit=20&after="+after, nil, &page)
		if ids, after = append(ids, page.IDs...), page.Next; after == "" {
			return ids
		}
	}
}

// watchAccount returns the latest balance that a watch has shown. The watch must last until the test ends.
func (n *node) watchAccount(id int) *atomic.Int64 {
	t := n.c.t
	address := fmt.Sprintf("http://%s/entities/account/%d/watch?command=%s", n.http, id, url.QueryEscape(`{"show":{}}`))
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	require.NoError(t, err)
	answer, err := http.DefaultClient.Do(r) //nolint:bodyclose // by the goroutine
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, answer.StatusCode)
	var cents atomic.Int64
	go func() {
		defer answer.Body.Close()
		for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
			var a struct{ Cents *int64 }
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && json.Unmarshal([]byte(data), &a) == nil &&
				a.Cents != nil {
				cents.Store(*a.Cents)
			}
		}
	}()
	return &cents
}

// A bank with Sends, alarms, effects, idempotency keys and watches goes from 4 to 64 shards under load. No request
// fails, every balance is exact, and a list that spans all doublings has each account once.
func TestReshardABank(t *testing.T) {
	beside(t)
	binary := buildBank(t, "..", "-tags", "timed")
	for _, store := range []string{"embedded", "postgres"} {
		t.Run(store, func(t *testing.T) {
			beside(t)
			b := openCalmBank(t, binary, append(inStore(t, store, "account"), "type.account.shards=4"))
			a, watches := b.nodes[0], map[int]*atomic.Int64{}
			eventually(t, "the version is active", func() error {
				return a.do(http.MethodPost, "/cluster/upgrade", nil, nil)
			})
			eachOf(t, bankAccounts, func(i int) error {
				body := fmt.Appendf(nil, `{"transfer":{"To":%d,"Slot":%d,"Cents":1}}`, i, bankAccounts)
				return a.do(http.MethodPost, fmt.Sprint("/entities/account/", i), body, nil)
			})
			for id := range 32 {
				watches[id] = b.nodes[id%3].watchAccount(id)
			}

			stop := b.flow(100)
			a.reshard("account", 64)
			listed := b.nodes[1].listAll("account", func() { <-time.After(400 * time.Millisecond) })
			a.awaitCount("account", 64)
			stop()

			assert.Zero(t, b.retries.Load(), "failed requests")
			sum := b.audit()
			assert.Zero(t, sum.Overtaken)
			assert.EqualValues(t, b.done.Load()+bankAccounts, sum.Alarms)
			assert.Equal(t, sum.Alarms, sum.Effects)
			for _, ids := range [][]string{listed, a.listAll("account", func() {})} {
				assert.Len(t, ids, bankAccounts)
				assert.Len(t, slices.Compact(slices.Sorted(slices.Values(ids))), bankAccounts)
			}
			for id, cents := range watches {
				eventually(t, "the watch shows the last balance", func() error {
					if is, want := cents.Load(), b.balances[id].Load(); is != want {
						return fmt.Errorf("account %d: %d instead of %d", id, is, want)
					}
					return nil
				})
			}
		})
	}
}

// Each round doubles two types under load, and kills a parent's owner, its standby or the leader at one step of a
// split. Fifteen rounds cover all pairs. Nothing is lost, doubled or reordered, and no operator is needed.
func TestReshardThroughKills(t *testing.T) {
	beside(t)
	const perCluster = 5
	for first := 0; first < *rounds; first += perCluster {
		store := []string{"embedded", "embedded", "embedded", "postgres"}[first/perCluster%4]
		t.Run(fmt.Sprint(first, "-", store), func(t *testing.T) {
			beside(t)
			set := slices.Concat(quick, withStandbys, []string{"type.counter.shards=2", "type.kv.shards=2"})
			c := keepers(t, append(set, inStore(t, store, "counter", "kv")...), nil)
			l := startKeptLoad(t, c.nodes...)
			for round, shards := first, 4; round < min(first+perCluster, *rounds); round, shards = round+1, 2*shards {
				l.progress(100)
				victim := c.splitUntil(round, shards)
				victim.kill()
				l.awaitWrites()
				victim.start()
				victim.awaitReady()
				victim.awaitCount("counter", shards)
				victim.awaitCount("kv", shards)
			}
			l.end()
		})
	}
}

// splitUntil begins a doubling, and returns the node to kill once a split has reached the round's step.
func (c *cluster) splitUntil(round, shards int) *node {
	steps := []string{"preparing", "copying", "switched", "cleaning", "settling"}
	role, step := []string{"owner", "standby", "leader"}[round%3], round%len(steps)
	leader, _ := c.leader()
	before := leader.shards().by()
	leader.reshard("kv", shards)
	leader.reshard("counter", shards)
	for deadline := time.Now().Add(patience); ; {
		var v reshardView
		require.True(c.t, time.Now().Before(deadline), "no split reaches the step %s", steps[step])
		if leader.get(reshardPath("counter"), &v) != nil {
			continue
		}
		for _, s := range v.Active {
			if slices.Index(steps, s.State) < step || s.Node == "" {
				continue
			}
			c.t.Logf("round %d: kill the %s; shard %d is %s", round, role, s.Parent, s.State)
			owner := c.node(s.Node)
			for _, row := range before {
				if int(row.Shard) == s.Parent && row.Standby != "" && role == "standby" {
					return c.node(row.Standby)
				}
			}
			return map[string]*node{"owner": owner, "standby": c.others(owner)[0], "leader": leader}[role]
		}
	}
}

// A backup and a salvage from the middle of a reshard restore whole. So does the database of a lost cluster.
func TestStateInTheMiddleOfAReshard(t *testing.T) {
	beside(t)
	set := slices.Concat(calm, []string{"type.counter.shards=32"})
	restored := func(t *testing.T, backup string, value int, set ...string) {
		fresh := newCluster(t, slices.Concat(calm, set)...).add("fresh")
		fresh.config = keepingConfig(t, "embedded")
		fresh.start()
		fresh.awaitReady()
		require.NoError(t, fresh.command("cluster", "restore", backup))
		require.Len(t, fresh.listAll("counter", func() {}), fewCounters)
		fresh.countTo(value) // a retry gets its first answer
		fresh.countTo(value + 1)
		fresh.terminate()
	}
	halfway := func(t *testing.T, a *node) (backup string) {
		a.countTo(1)
		a.pauseHalfway("counter", 64)
		backup = filepath.Join(t.TempDir(), "backup")
		a.backUp(backup) // while the first splits are made
		v := a.awaitReshard("counter", func(v reshardView) bool { return v.Finished > 0 })
		require.Less(t, v.Finished, 32)
		for child := 32; child < 64; child++ {
			var why struct{ Node, Reason string }
			a.must(http.MethodGet, fmt.Sprintf("/cluster/shards/counter/%d/explain", child), nil, &why)
			if why.Node == "" {
				require.Contains(t, why.Reason, fmt.Sprintf("shard %d serves its entities", child-32))
			}
		}
		out, _ := a.cli("cluster", "reshard", "counter", "--dry-run")
		require.Contains(t, out, "finishing the reshard of counter to 64 shards would rewrite")
		a.countTo(2)
		return backup
	}

	t.Run("embedded", func(t *testing.T) {
		beside(t)
		a := newCluster(t, set...).add("a")
		a.config = keepingConfig(t, "embedded")
		a.start()
		a.awaitReady()
		restored(t, halfway(t, a), 1, "type.counter.shards=64")
		a.kill()
		dir := t.TempDir()
		require.NoError(t, salvage(dir, "--from", a.data()))
		restored(t, dir, 2, "type.counter.shards=64")

		a.start() // with the old number in its file
		a.awaitReady()
		shown, _ := a.cli("cluster", "shards", "counter")
		require.Contains(t, shown, "still served by their parents")
		out, code := a.cli("cluster", "reshard", "counter", "--resume", "--wait", "80s")
		require.Zero(t, code, out)
		require.Contains(t, out, "counter has 64 shards")
		a.countTo(3)
	})
	t.Run("postgres", func(t *testing.T) {
		beside(t)
		database := pgtest.Start(t).URL
		a := newCluster(t, set...).inPostgres("a", database)
		a.start()
		a.awaitReady()
		restored(t, halfway(t, a), 1)
		a.kill()

		heir := newCluster(t, set...).inPostgres("a", database)
		out, err := exec.CommandContext(t.Context(), drover, "cluster", "adopt", heir.config, "--confirm",
			"--set", "postgres.url="+database, "--set", "type.counter.shards=32").CombinedOutput()
		require.NoError(t, err, "%s", out)
		heir.start()
		heir.awaitReady()
		heir.countTo(3)
		heir.awaitCount("counter", 64)
		require.Len(t, heir.listAll("counter", func() {}), fewCounters)
	})
}

// What cannot be done is refused, and nothing changes. A type in memory is split like any other.
func TestReshardCommand(t *testing.T) {
	beside(t)
	a := newCluster(t, append(slices.Clone(calm), "type.counter.shards=3")...).start("a")[0]
	a.reshard("counter", 3)
	a.countTo(1)
	for args, want := range map[string]string{
		"counter --shards 10":      "choose 6 or 12",
		"counter --shards 2":       "shards cannot be merged",
		"counter --shards 3145728": "the limit is",
		"counter --pause":          "is not being resharded",
		"counter --pause --status": "exclude each other",
		"cart":                     `"cart"`,
	} {
		out, code := a.cli(append([]string{"cluster", "reshard"}, strings.Fields(args)...)...)
		assert.NotZero(t, code, args)
		assert.Contains(t, out, want, args)
	}
	for _, step := range [][2]string{
		{"--dry-run", "from 3 to 6 shards would rewrite"},
		{"--status", "counter has 3 shards"},
		{"--wait=80s", "counter has 6 shards"},
		{"--resume", "counter has 6 shards"},
	} {
		out, code := a.cli("cluster", "reshard", "counter", step[0])
		require.Zero(t, code, out)
		require.Contains(t, out, step[1])
	}
	a.countTo(1)
	a.countTo(2)
}

func (n *node) storeBytes() (size int64) {
	_ = filepath.WalkDir(filepath.Join(n.data(), "store"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) == ".log" {
			return nil //nolint:nilerr // files come and go
		}
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// A shard of 1 GiB splits under 2 000 writes a second. Memory stays flat, and the disk space comes back.
func TestLongLargeSplit(t *testing.T) {
	const writers, every = 100, 50 * time.Millisecond
	// A quick split logs its pause only at the debug level.
	set := []string{"type.kv.shards=1", "type.kv.max_entities=1000", "log.level=debug"}
	c := keepers(t, slices.Concat(calm, set), limitCache) // reading the shard would fill a larger cache
	a := c.nodes[0]
	a.must(http.MethodPost, "/cluster/pause", nil, nil)
	readBack := a.weigh(1 << 30)
	owner, _ := a.awaitRest()
	disk := owner.storeBytes()

	var wg sync.WaitGroup
	var stop atomic.Bool
	defer wg.Wait()
	defer stop.Store(true)
	began, waits := time.Now(), make([][]time.Duration, writers)
	for w := range writers {
		wg.Go(func() {
			for n := 0; !stop.Load(); n++ {
				due := began.Add(time.Duration(n)*every + time.Duration(w)*every/writers)
				<-time.After(time.Until(due))
				var got struct{ Version int }
				err := a.do(http.MethodPost, fmt.Sprintf("/entities/kv/w%d-%d", w, n%4), []byte(`{"put":1}`), &got)
				if err != nil || got.Version != n/4+1 {
					t.Errorf("write %d of writer %d has version %d: %v", n, w, got.Version, err)
					return
				}
				waits[w] = append(waits[w], time.Since(due))
			}
		})
	}
	<-time.After(5 * time.Second)
	memory := owner.anonymousMemory()
	peak, from, switched := memory, time.Since(began), time.Duration(0)
	a.reshard("kv", 2)
	for v := (reshardView{}); v.State != "idle"; {
		<-time.After(20 * time.Millisecond)
		was := fmt.Sprint(v)
		v, peak = a.awaitReshard("kv", func(reshardView) bool { return true }), max(peak, owner.anonymousMemory())
		if require.Less(t, time.Since(began), 10*patience); fmt.Sprint(v) != was {
			t.Logf("after %s: %+v", (time.Since(began) - from).Round(time.Millisecond), v)
		}
		if switched == 0 && (len(v.Active) == 0 && v.State == "idle" ||
			len(v.Active) > 0 && !slices.Contains([]string{"preparing", "copying"}, v.Active[0].State)) {
			switched = time.Since(began)
		}
	}
	stop.Store(true)
	wg.Wait()

	var near []time.Duration
	for _, its := range waits {
		n := min(int(switched/every), len(its))
		near = append(near, its[max(n-10, 0):min(n+10, len(its))]...)
	}
	all := slices.Sorted(slices.Values(slices.Concat(waits...)))
	t.Logf("%d writes: median %s, p99 %s, longest %s; the owner's memory went from %d to at most %d MiB", len(all),
		all[len(all)/2], all[len(all)*99/100], all[len(all)-1], memory>>20, peak>>20)
	t.Logf("the longest write within half a second of the switch: %s", slices.Max(near))
	logged := regexp.MustCompile(`a shard is split.* pause=(\S+)`).FindStringSubmatch(owner.log())
	require.NotNil(t, logged)
	pause, err := time.ParseDuration(logged[1])
	require.NoError(t, err)
	judge(t, "the departing entities are served again", pause, 250*time.Millisecond)
	assert.Less(t, peak-memory, int64(blockCache)) // the memory limit would hide a growth of twice that
	eventually(t, "the parent's disk space comes back", func() error {
		if now := owner.storeBytes(); now > disk+disk/10 {
			return fmt.Errorf("the store has %d MiB, and had %d MiB", now>>20, disk>>20)
		}
		return nil
	})
	t.Logf("the store had %d MiB, and has %d MiB", disk>>20, owner.storeBytes()>>20)
	readBack(a)
}
