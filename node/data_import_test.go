//go:build unix

package node

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func (d *desk) inspect(typ sharding.TypeName, id string) spec.EntityView {
	d.t.Helper()
	v, err := client.Call(d.t.Context(), d.api(), spec.InspectEntity, spec.EntityRequest{Type: typ, ID: id})
	require.NoError(d.t, err)
	return v
}

func (d *desk) put(r spec.PutRequest, state string) (spec.ChangeView, error) {
	r.State = []byte(state)
	return client.Call(d.t.Context(), d.api(), spec.PutState, r)
}

// load imports lines, and returns the counts: created, replaced, unchanged, conflicts, rejected.
func (d *desk) load(r spec.ImportRequest, lines string) [5]int {
	d.t.Helper()
	v, err := d.api().Import(d.t.Context(), r, strings.NewReader(lines))
	require.NoError(d.t, err)
	return [5]int{v.Created, v.Replaced, v.Unchanged, v.Conflicts, v.Rejected}
}

func numberedLines(from, to int) (text string) {
	for i := from; i < to; i++ {
		text += fmt.Sprintf(`{"id":%d,"version":2,"state":%[1]d}`+"\n", i)
	}
	return text
}

// A put is a commit that watches see. It leaves alarms and the log, and checks the etag and the version.
func TestPut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).open("a")
		for _, command := range []string{"write", "append", "arm"} {
			d.ask("ticket", "t", command, "1")
		}
		watch, err := d.api().WatchEntity(t.Context(), "ticket", "t", []byte(`{"read":0}`))
		require.NoError(t, err)
		defer watch.Close()
		_, err = watch.Next()
		require.NoError(t, err)

		before, state := d.inspect("ticket", "t"), `{"a":"<b>","n":9007199254740993}`
		assert.Equal(t, exportedLines(t, d.export(spec.ExportRequest{Type: "ticket"}))["t"].ETag, before.ETag)
		_, err = d.put(spec.PutRequest{Type: "ticket", ID: "t", IfMatch: "0"}, state)
		requireKind(t, problem.Conflict, err)
		_, err = d.put(spec.PutRequest{Type: "ticket", ID: "new", IfMatch: before.ETag}, state)
		requireKind(t, problem.Conflict, err)
		_, err = d.put(spec.PutRequest{Type: "ticket", ID: "t", Version: 3}, state)
		requireKind(t, problem.EntityError, err)
		_, err = d.put(spec.PutRequest{Type: "ticket", ID: "t"}, `"`+strings.Repeat("x", 1<<20)+`"`)
		requireKind(t, problem.EntityError, err)
		_, err = d.put(spec.PutRequest{Type: "ticket", ID: "t", Version: 2, DryRun: true}, state)
		require.NoError(t, err)
		require.Equal(t, before, d.inspect("ticket", "t"))

		for _, outcome := range []string{"replaced", "unchanged"} { // as after a lost reply
			v, err := d.put(spec.PutRequest{Type: "ticket", ID: "t", IfMatch: before.ETag}, state)
			require.NoError(t, err)
			assert.Equal(t, outcome, v.Outcome)
			assert.Equal(t, d.inspect("ticket", "t").ETag, v.ETag)
		}
		seen, err := watch.Next()
		require.NoError(t, err)
		assert.JSONEq(t, state, string(seen.Reply))
		assert.Equal(t, before.Work, d.inspect("ticket", "t").Work)
		line := exportedLines(t, d.export(spec.ExportRequest{Type: "ticket", Log: true}))["t"]
		assert.True(t, string(line.State) == state && line.Version == 2 && len(line.Log) == 1, line)

		d.ask("gauge", "nan", "write", "-1")
		for _, refused := range [][3]string{{"gauge", "g", `{"cuont":1}`}, {"gauge", "nan", `{}`}, {"sum", "s", `{}`}} {
			_, err = d.put(spec.PutRequest{Type: sharding.TypeName(refused[0]), ID: refused[1]}, refused[2])
			requireKind(t, problem.EntityError, err)
		}
	})
}

func TestImport(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.open("a", "b").ask("ticket", "exact", "write", exactNumbers)
		d.ask("ticket", "other", "write", `{"a":1,"b":2}`)
		text, archive := string(d.export(spec.ExportRequest{Type: "ticket"})), spec.ImportRequest{Type: "archive"}
		assert.Equal(t, [5]int{2}, d.load(spec.ImportRequest{Type: "archive", DryRun: true}, text))
		assert.Equal(t, [5]int{2}, d.load(archive, text))
		assert.Equal(t, exportedLines(t, []byte(text)), exportedLines(t, d.export(spec.ExportRequest{Type: "archive"})))
		assert.Equal(t, exactNumbers, d.ask("archive", "exact", "read", "0"))
		assert.Equal(t, [5]int{2: 1}, d.load(archive, `{"id":"other","state":{ "b":2.0, "a":1 }}`))
		d.ask("archive", "exact", "delete", "0")
		assert.Equal(t, [5]int{1, 0, 1}, d.load(archive, text), "a repeat after a deletion stores it again")

		edited := strings.ReplaceAll(text, `"a":1`, `"a":5`)
		assert.Equal(t, [5]int{0, 1, 1}, d.load(archive, edited))
		assert.Equal(t, [5]int{0, 0, 1, 1}, d.load(archive, text), "the etag is outdated")
		assert.Equal(t, [5]int{0, 1, 1}, d.load(spec.ImportRequest{Type: "archive", Overwrite: true}, text))

		assert.Equal(t, [5]int{4: 1}, d.load(archive, `{"id":1,"state":1}`), "it may have version 1 or 2")
		archive.Version = 2
		v, err := d.api().Import(t.Context(), archive, strings.NewReader(
			"\ufeff\r\n{\"id\":1,\"state\":1}\r\n{\"id\"\r\n{\"id\":1,\"state\":2}\r\n{\"id\":2,\"state\":2}"))
		require.NoError(t, err)
		require.Len(t, v.Failures, 2)
		assert.Equal(t, [3]int{2, 3, 4}, [3]int{v.Created, v.Failures[0].Line, v.Failures[1].Line})

		// A compiled-in state comes back byte for byte, even if JSON cannot represent it.
		d.ask("gauge", "nan", "write", "-1")
		d.ask("gauge", "seven", "write", "7")
		gauges, into := d.export(spec.ExportRequest{Type: "gauge"}), spec.ImportRequest{Type: "gauge", Overwrite: true}
		var offline bytes.Buffer
		require.NoError(t, export.Write(&offline, bytes.NewReader(d.backUp()), export.Options{Type: "gauge"}))
		assert.Equal(t, [5]int{2: 2}, d.load(into, offline.String()))
		d.ask("gauge", "nan", "write", "1")
		assert.Equal(t, [5]int{0, 1, 1}, d.load(into, string(gauges)))
		assert.Equal(t, exportedLines(t, gauges), exportedLines(t, d.export(spec.ExportRequest{Type: "gauge"})))
		assert.Equal(t, [5]int{0, 1, 1}, d.load(into, strings.ReplaceAll(string(gauges), `"count":7`, `"count":8`)))
		assert.Equal(t, `{"count":8,"level":0}`, d.states("gauge")["seven"])
	})
}

// pausing is a reader that calls a function, and has no data.
type pausing func()

func (p pausing) Read([]byte) (int, error) { p(); return 0, io.EOF }

// An import that breaks off is resumed by a repeat, which continues through the loss of the leader and its shards. It
// leaves no entity in memory.
func TestImportResumes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) { c.Types, c.Types[0].Standby = c.Types[:1], 2 }
		d.open("a", "b", "c")
		const count = 700
		leader, into := d.leader(), spec.ImportRequest{Type: "ticket"}
		other := d.nodes[map[string]string{"a": "b", "b": "c", "c": "a"}[leader.cfg.Name]]
		_, err := other.admin.States().Import(t.Context(), into,
			io.MultiReader(strings.NewReader(numberedLines(0, 300)), iotest.ErrReader(assert.AnError)))
		require.Error(t, err)
		for _, m := range d.all() {
			require.Eventually(t, func() bool {
				return len(m.data.EntityIDs("ticket", 0))+len(m.data.EntityIDs("ticket", 1)) == 0
			}, time.Second, poll)
		}
		d.awaitReplicas(2)

		v, err := other.admin.States().Import(t.Context(), into, io.MultiReader(
			strings.NewReader(numberedLines(0, 400)), pausing(func() { d.kill(leader) }),
			strings.NewReader(numberedLines(400, count))))
		require.NoError(t, err)
		assert.Equal(t, count, v.Created+v.Unchanged)
		assert.GreaterOrEqual(t, v.Unchanged, 256)
		states := d.states("ticket")
		require.Len(t, states, count)
		for id, state := range states {
			require.Equal(t, id, state)
		}
	})
}

// awaitReplicas waits until each shard of ticket has its standbys, and the cluster has three voters.
func (d *desk) awaitReplicas(standbys int) {
	require.Eventually(d.t, func() bool {
		v, err := client.Call(d.t.Context(), d.api(), spec.Shards, spec.TypeQuery{Type: "ticket"})
		lacks := func(s spec.ShardView) bool { return len(s.Standbys) < standbys }
		return err == nil && !slices.ContainsFunc(v.Shards, lacks)
	}, patience, 5*poll)
	for _, m := range d.all() {
		awaitVoters(d.fleet, m, 3)
	}
}

// An import gives up on an owner that stays away, and says so. What it had stored is there when the owner returns.
func TestImportWithoutItsOwner(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) { c.Types = c.Types[:1] }
		d.open("a", "b")
		into, b := spec.ImportRequest{Type: "ticket"}, d.nodes["b"]
		require.Equal(t, [5]int{20}, d.load(into, numberedLines(0, 20)))
		d.kill(b)
		_, err := d.api().Import(t.Context(), into, strings.NewReader(numberedLines(0, 40)))
		kind := errorAs[*client.Error](t, err).Kind()
		assert.Contains(t, []problem.Kind{problem.Unavailable, problem.UnknownOutcome}, kind)
		d.start(b.cfg)
		d.settled()
		counts := d.load(into, numberedLines(0, 40))
		assert.True(t, counts[2] >= 20 && counts[0]+counts[2] == 40, counts)
	})
}

// fillingFS is a disk that reaches its reserve on demand.
type fillingFS struct {
	vfs.FS
	full atomic.Bool
}

func (f *fillingFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if f.full.Load() {
		return vfs.DiskUsage{AvailBytes: 100 << 20, TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

// A full disk fails an import at once, and changes nothing. An export still works.
func TestImportOnAFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, disk := newDesk(t), &fillingFS{FS: vfs.Default}
		d.storeFS = disk
		d.configure = func(c *Config) { c.Types = c.Types[:1] }
		into, m := spec.ImportRequest{Type: "ticket"}, d.open("a").nodes["a"]
		require.Equal(t, [5]int{20}, d.load(into, numberedLines(0, 20)))
		fill := func(full bool) {
			disk.full.Store(full)
			noticed := func() bool { return (m.stores["embedded"].Refuses() != nil) == full }
			require.Eventually(t, noticed, patience, poll)
		}
		fill(true)
		began := time.Now()
		_, err := d.api().Import(t.Context(), into, strings.NewReader(numberedLines(0, 40)))
		requireKind(t, problem.Unavailable, err)
		assert.ErrorContains(t, err, journal.Cause(journal.ErrDiskFull))
		assert.Less(t, time.Since(began), 10*time.Second)
		assert.Len(t, d.states("ticket"), 20)
		fill(false)
		assert.Equal(t, [5]int{20, 0, 20}, d.load(into, numberedLines(0, 40)))
	})
}
