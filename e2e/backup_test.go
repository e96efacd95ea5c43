//go:build linux

package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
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

var (
	backups   = flag.Int("e2e.backups", 4, "how many backups TestLongBackupsOfABusyBank takes, half from each store")
	backupMiB = flag.Int("e2e.backup-mib", 32, "the size of the state in the tests of large and scheduled backups")
)

type backupReport struct {
	Bytes      int64
	Consistent bool
	PausedMS   int64
}

// backUp streams a backup into a file. It also returns the peak memory of the command, in bytes.
func (n *node) backUp(path string) (r backupReport, memory int64) {
	t := n.c.t
	file, err := os.Create(path)
	require.NoError(t, err)
	defer file.Close()
	var report strings.Builder
	cmd := exec.Command(drover, "cluster", "backup", "-", "--json", "--address", n.http)
	cmd.Stdout, cmd.Stderr = file, &report
	require.NoError(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for running := true; running; {
		// A child's ru_maxrss includes the peak of its parent. VmHWM starts again at exec.
		memory = max(memory, memoryOf(cmd.Process.Pid, "VmHWM"))
		select {
		case err = <-ended:
			running = false
		case <-poll.C:
		}
	}
	require.NoError(t, err, &report)
	text := report.String()
	require.NoError(t, json.Unmarshal([]byte(text[max(strings.Index(text, "{"), 0):]), &r), text)
	require.True(t, r.Consistent)
	return r, memory
}

// restore streams a backup from a file.
func (n *node) restore(path string) {
	file, err := os.Open(path)
	require.NoError(n.c.t, err)
	defer file.Close()
	cmd := exec.Command(drover, "cluster", "restore", "-", "--address", n.http)
	cmd.Stdin = file
	out, err := cmd.CombinedOutput()
	require.NoError(n.c.t, err, "%s", out)
}

var backupStores = []string{"embedded", "postgres"}

// inStore returns the settings that keep types in a store. It starts a database if that needs one.
func inStore(t *testing.T, store string, types ...string) (set []string) {
	if store == "embedded" {
		return nil
	}
	for _, name := range types {
		set = append(set, "type."+name+".persistence=postgres", "type."+name+".standby=0")
	}
	return append(set, "postgres.url="+pgtest.Start(t).URL)
}

// A bank of three nodes is backed up while it makes transfers. Each backup restores to the exact total, whatever the
// store and the number of shards.
func TestLongBackupsOfABusyBank(t *testing.T) {
	binary := buildBank(t, "..")
	const transfersBetween = 600
	for _, store := range backupStores {
		t.Run("from "+store, func(t *testing.T) {
			count, dir := (*backups+1)/2, t.TempDir()
			b := openBank(t, binary, (count+1)*transfersBetween, inStore(t, store, "account")...)
			var files []string
			b.run(slices.Repeat([]func(){func() {
				b.allowed.Add(1 << 30) // the clients do not run out of work during the backup
				path := filepath.Join(dir, fmt.Sprint(len(files)))
				r, _ := b.nodes[len(files)%len(b.nodes)].backUp(path)
				t.Logf("backup %d has %d bytes, and paused writes for %d ms", len(files), r.Bytes, r.PausedMS)
				files = append(files, path)
				b.await(b.done.Load() + transfersBetween/2)
			}}, count))
			for _, n := range b.nodes {
				n.kill()
			}
			for i, path := range files {
				into, shards := backupStores[i%2], []int{5, 16, 37}[i%3]
				t.Run(fmt.Sprintf("%d into %d shards in %s", i, shards, into), func(t *testing.T) {
					set := append(inStore(t, into, "account"), fmt.Sprint("type.account.shards=", shards))
					n := newCluster(t, append(set, "sharding.settle=300ms")...).add("fresh")
					n.binary, n.config = binary, b.nodes[0].config
					n.start()
					n.awaitReady()
					n.restore(path)
					n.checkTotal()
				})
			}
		})
	}
}

// checkTotal waits until every transfer of a bank has its answer. The accounts must then add up to zero.
func (n *node) checkTotal() {
	t := n.c.t
	var total, open, refused, used atomic.Int64
	sum := func() {
		for _, count := range []*atomic.Int64{&total, &open, &refused, &used} {
			count.Store(0)
		}
		eachOf(t, bankAccounts, func(i int) error {
			var a bankAccount
			err := n.do(http.MethodPost, fmt.Sprint("/entities/account/", i), []byte(`{"show":{}}`), &a)
			total.Add(a.Cents)
			open.Add(int64(a.Open))
			refused.Add(int64(a.Refused + a.Overtaken))
			used.Add(max(a.Cents, 0))
			return err
		})
	}
	eventually(t, "all transfers have their answers", func() error {
		if sum(); open.Load() != 0 {
			return fmt.Errorf("%d are open", open.Load())
		}
		return nil
	})
	sum()
	assert.Zero(t, total.Load(), "the total")
	assert.Zero(t, refused.Load(), "refused or overtaken transfers")
	assert.Positive(t, used.Load(), "the backup has transfers")
}

// anonymousMemory returns the resident memory of a node that no file backs, in bytes; 0 if it is not known.
func (n *node) anonymousMemory() int64 { return memoryOf(n.cmd.Process.Pid, "RssAnon") }

// memoryOf returns a field of a process's status, in bytes; 0 if it is not known.
func memoryOf(pid int, field string) (size int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), field+":")
	_, _ = fmt.Sscan(rest, &size)
	return size << 10
}

// limitCache gives a node the highest memory limit under which its store's cache has blockCache bytes.
func limitCache(n *node) { n.env = []string{fmt.Sprint("GOMEMLIMIT=", 8*blockCache)} }

// Neither the pause of a backup nor its memory depends on the size of the state. -e2e.bounds judges the pause.
func TestLongLargeBackup(t *testing.T) {
	const document, maxPause = 64 << 10, 250 * time.Millisecond
	// A node's block cache fills early, and Go's heap is twice what is live. After that, memory must stay level.
	const maxMemory, maxLateGrowth = 4 * blockCache, blockCache
	for _, store := range backupStores {
		t.Run(store, func(t *testing.T) {
			set := slices.Concat(calm, []string{"type.counter.standby=1", "type.kv.standby=1"},
				[]string{"type.kv.idle_timeout=2s"}, inStore(t, store, "counter", "kv"))
			c := keepers(t, set, limitCache)
			a := c.nodes[0]
			eachOf(t, *backupMiB<<20/document, func(i int) error {
				random := make([]byte, document*3/4)
				rand.Read(random)
				body, _ := json.Marshal(map[string][]byte{"put": random})
				return c.nodes[i%3].do(http.MethodPost, fmt.Sprint("/entities/kv/", i), body, nil)
			})
			// New processes have no garbage from the writes, whose memory the backup could reuse unnoticed.
			for _, n := range c.nodes {
				n.install(drover)
			}
			a.countTo(1)

			ctx, stop := context.WithCancel(t.Context())
			var watchers sync.WaitGroup
			defer watchers.Wait()
			defer stop()
			growth, slowest := make([][]int64, len(c.nodes)), make([]time.Duration, len(c.nodes))
			for i, n := range c.nodes {
				before := n.anonymousMemory()
				require.Positive(t, before)
				watchers.Go(func() {
					for k := 0; ctx.Err() == nil; k++ {
						began := time.Now()
						_, err := n.addTo(fmt.Sprint("c", k%fewCounters), 1)
						assert.NoError(t, err, "a write during the backup")
						slowest[i] = max(slowest[i], time.Since(began))
						growth[i] = append(growth[i], n.anonymousMemory()-before)
					}
				})
			}
			r, memory := a.backUp(filepath.Join(t.TempDir(), "state.backup"))
			stop()
			watchers.Wait()

			t.Logf("%d MiB became %d MiB; the slowest write took %s; the command took %d MiB",
				*backupMiB, r.Bytes>>20, slices.Max(slowest), memory>>20)
			assert.Greater(t, r.Bytes, int64(*backupMiB)<<20*3/4, "random bytes cannot be compressed")
			judge(t, "the pause of writes", time.Duration(r.PausedMS)*time.Millisecond, maxPause)
			if *raced {
				return
			}
			assert.Less(t, memory, int64(blockCache*2), "the memory of the command")
			for i, samples := range growth {
				early, peak := slices.Max(samples[:len(samples)/2+1]), slices.Max(samples)
				t.Logf("node %s had grown by %d MiB halfway, and by %d MiB at the end", c.nodes[i].name, early>>20,
					peak>>20)
				assert.Less(t, peak, int64(maxMemory), "the growth of a node")
				if *backupMiB >= 1024 { // a smaller backup is still filling the cache
					assert.Less(t, peak-early, int64(maxLateGrowth), "its growth in the second half")
				}
			}
		})
	}
}
