//go:build unix

package node

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func entryLines(id string, count int, value string) string {
	var lines strings.Builder
	for i := range count {
		fmt.Fprintf(&lines, `{"id":%q,"collection":"c","key":"k%04d","value":%s}`+"\n", id, i, value)
	}
	return lines.String()
}

// An import treats entries like states, and an export has them between the state and the alarms.
func TestEntriesAreExportedAndImported(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.open("a")
		r := spec.ImportRequest{Type: "ticket", Alarms: true}
		assert.Equal(t, [5]int{4: 2}, d.load(r, entryLines("t", 2, "1")), "the entity has no state")
		d.ask("ticket", "t", "write", "1")
		d.ask("ticket", "t", "arm", "1")
		assert.Equal(t, [5]int{0: 1200}, d.load(r, entryLines("t", 1200, "9007199254740993")))
		assert.Equal(t, []spec.CollectionView{{Name: "c", Count: 1200, Bytes: 1200 * 21}},
			d.inspect("ticket", "t").Collections)

		file := string(d.export(spec.ExportRequest{Type: "ticket", Alarms: true}))
		lines := strings.Split(strings.TrimSpace(file), "\n")
		require.Len(t, lines, 1202)
		assert.Contains(t, lines[0], `"state":1`)
		assert.Contains(t, lines[1201], `"alarms"`)
		assert.Equal(t, [5]int{2: 1201}, d.load(r, file))
		edited := func(value string) string { return strings.Replace(lines[1], "9007199254740993", value, 1) }
		assert.Equal(t, [5]int{4: 1}, d.load(r, edited("null")))
		assert.Equal(t, [5]int{1: 1, 3: 1}, d.load(r, edited("2")+"\n"+edited("3")), "the etag fits once")

		page, err := client.Call(t.Context(), d.api(), spec.Entries,
			spec.EntriesRequest{Type: "ticket", ID: "t", Collection: "c", Limit: 2})
		require.NoError(t, err)
		assert.Equal(t, "2", string(page.Entries[0].Value))
		assert.Equal(t, "k0001", page.Next)

		d.ask("ticket", "other", "write", "2")
		v, err := d.api().Import(t.Context(), r, strings.NewReader(strings.ReplaceAll(file, `"t"`, `"other"`)))
		require.NoError(t, err)
		assert.Equal(t, []int{1, 1201, 0, 0}, []int{v.Conflicts, v.Skipped, v.Created, v.Alarms})

		assert.Equal(t, [5]int{4: 1}, d.load(r, `{"id":"other","State":1}`+"\n"+entryLines("other", 2, "1")))

		r.Overwrite = true
		assert.Equal(t, [5]int{1: 6}, d.load(r, entryLines("t", 6, `"`+strings.Repeat("x", 1<<20-2)+`"`)))
		assert.Equal(t, [5]int{1: 6}, d.load(r, entryLines("t", 6, "0")), "one record cannot replace them all")
	})
}

// Exported entries do not return to an entity that was purged and created again.
func TestImportOfEntriesWithETags(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, r := newDesk(t).open("a"), spec.ImportRequest{Type: "ticket"}
		const line = `{"id":"t","collection":"c","key":"k","value":1,"etag":"0123456789abcdef"}`
		d.ask("ticket", "t", "write", "1")
		v, err := d.api().Import(t.Context(), r, strings.NewReader(line))
		require.NoError(t, err)
		assert.Equal(t, 1, v.Created)
		assert.Regexp(t, "not checked.*deleted since", fmt.Sprint(v.Warnings))

		_, err = client.Call(t.Context(), d.api(), spec.Purge,
			spec.PurgeRequest{Type: "ticket", ID: "t", AcceptDataLoss: true})
		require.NoError(t, err)
		d.ask("ticket", "t", "write", "1")
		assert.Equal(t, [5]int{3: 1}, d.load(r, line))
		assert.Equal(t, [5]int{0: 1}, d.load(r, entryLines("t", 1, "1")))
		r.Overwrite = true
		assert.Equal(t, [5]int{0: 1}, d.load(r, line))
	})
}

// A backup has a state whole, without what its deltas have removed.
func TestBackupsFoldDeltas(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, padding := newDesk(t).open("a"), strings.Repeat("-", 2000)
		for _, word := range []string{"first", "second", "third"} {
			d.ask("ticket", "t", "write", `"`+word+padding+`"`)
		}
		var text bytes.Buffer
		require.NoError(t, export.Write(&text, bytes.NewReader(d.backUp()), export.Options{Type: "ticket"}))
		assert.Contains(t, text.String(), `"state":"third`+padding+`"`)
		assert.Equal(t, d.inspect("ticket", "t").ETag, exportedLines(t, text.Bytes())["t"].ETag)
	})
}
