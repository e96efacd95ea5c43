//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var boardEntries = flag.Int("e2e.entries", 4000, "the size of TestLargeCollection and TestLargeEntityUpgrade")

// The bounds of memory hold for any number of entries. That of a node allows for the store's caches.
const (
	boardNodeMemory    = 512 << 20
	boardCommandMemory = 128 << 20
)

// One entity's collection stays exact through everything that copies, rewrites or removes its entries.
func TestLargeCollection(t *testing.T) {
	beside(t)
	for _, store := range []string{"embedded", "postgres"} {
		t.Run(store, func(t *testing.T) {
			beside(t)
			b, n := newBoard(t), *boardEntries
			backup, export := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "export")
			b.startCluster(store)

			b.step("fill, with a kill", func() {
				b.edit(cardEdit{To: n / 2})
				owner := b.owner()
				process := owner.cmd.Process
				time.AfterFunc(10*time.Millisecond, func() { process.Kill() })
				b.edit(cardEdit{From: n / 2, To: n})
				owner.awaitEnd()
				b.start(owner)
			})
			b.step("move", b.move)
			b.step("split", func() {
				b.nodes[0].reshard("board", 2)
				b.await("the split ends", func() bool {
					var v reshardView
					err := b.nodes[0].get(reshardPath("board"), &v)
					settling := len(v.Active) == 1 && v.Active[0].State == "settling" // only a delay is left
					return err == nil && (settling || v.State == "idle" && v.Shards == 2)
				})
				b.shard = 1
			})
			good := slices.Clone(b.edits)
			b.step("a bad release deletes, changes and adds", func() {
				b.deploy("bad")
				b.edit(cardEdit{To: n / 10, Delete: true})
				b.edit(cardEdit{From: n / 10, To: n + n/10})
				b.deploy("good")
			})
			b.step("backup", func() { b.run(backup, "cluster", "backup", "-") })
			b.step("restore", func() {
				for _, old := range b.nodes {
					old.kill()
				}
				b.startCluster(store)
				b.run(os.DevNull, "cluster", "restore", backup)
			})
			b.step("revert, with a kill", func() { // from the history in the backup
				b.interrupt(http.MethodPost, "/revert?written_by=bad")
				b.edits = good
			})
			b.step("export", func() { b.run(export, "entity", "export", "board") })
			b.step("delete, with a kill", func() {
				b.interrupt(http.MethodDelete, "?accept_data_loss=1")
				b.edits = nil
				b.edit(cardEdit{To: 1}) // rows that the deletion has left would now show
			})
			b.step("import", func() {
				b.run(os.DevNull, "entity", "import", "board", export, "--overwrite")
				b.edits = good
			})
		})
	}
}

// step runs an action, verifies all entries, and checks the peak memory of the nodes during both.
func (b *board) step(name string, action func()) {
	peak := sampleMemory(b.t, &b.pids)
	began := time.Now()
	action()
	took := time.Since(began)
	b.verify(name)
	memory := peak()
	b.t.Logf("%s: %.1f s, verified in %.1f s; the largest node had %d MiB",
		name, took.Seconds(), (time.Since(began) - took).Seconds(), memory>>20)
	if !*raced {
		assert.Less(b.t, memory, int64(boardNodeMemory), name)
	}
}

// sampleMemory watches the processes whose IDs are the map's values. peak stops that, and returns the largest sample.
func sampleMemory(t *testing.T, pids *sync.Map) (peak func() int64) {
	result := make(chan int64)
	go func() {
		for largest := int64(0); ; {
			for _, pid := range pids.Range {
				largest = max(largest, memoryOf(pid.(int), "RssAnon"))
			}
			select {
			case result <- largest:
				return
			case <-t.Context().Done():
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() int64 { return <-result }
}

// run runs the CLI with its output in a file, and checks its peak memory.
func (b *board) run(output string, args ...string) {
	file, err := os.Create(output)
	require.NoError(b.t, err)
	defer file.Close()
	var report strings.Builder
	cmd := exec.CommandContext(b.t.Context(), drover, append(args, "--address", b.nodes[0].http)...)
	cmd.Stdout, cmd.Stderr = file, &report
	require.NoError(b.t, cmd.Start())
	var pids sync.Map
	pids.Store("command", cmd.Process.Pid)
	peak := sampleMemory(b.t, &pids)
	require.NoError(b.t, cmd.Wait(), &report)
	memory := peak()
	b.t.Logf("the command %s had %d MiB", args[1], memory>>20)
	if !*raced {
		assert.Less(b.t, memory, int64(boardCommandMemory), args[1])
	}
}

// move moves the shard to a node that has no replica of it.
func (b *board) move() {
	row := b.placement()
	target := b.nodes[slices.IndexFunc(b.nodes, func(n *node) bool {
		return n.name != row.Node && n.name != row.Standby
	})]
	target.moveTo("board", b.shard, target)
	b.await("the move ends", func() bool { return b.owner() == target })
}

// interrupt starts an operation on the entity, and kills the owner once it is busy with the entries. The next owner
// must finish the operation unasked.
func (b *board) interrupt(method, suffix string) {
	owner, path := b.owner(), "/cluster/entities/board/"+b.id
	answered := make(chan error, 1)
	go func() { answered <- owner.do(method, path+suffix, nil, nil) }()
	var view struct{ Busy string }
	for done := false; !done && view.Busy == ""; {
		select {
		case err := <-answered:
			require.NoError(b.t, err)
			done = true
		default:
		}
		owner.must(http.MethodGet, path, nil, &view)
	}
	owner.kill()
	b.t.Logf("killed the owner while it was busy with %q", view.Busy)
	if *boardEntries >= 100_000 { // a smaller operation can end between two looks
		require.NotEmpty(b.t, view.Busy)
	}
	b.start(owner)
	b.await(fmt.Sprint(method, " ", suffix, " ends"), func() bool {
		view.Busy = ""
		return owner.get(path, &view) == nil && view.Busy == ""
	})
}
