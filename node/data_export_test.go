//go:build unix

package node

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const exactNumbers = `{"big":123456789012345678901234567890,"odd":9007199254740993,"price":0.10,"tiny":1e-400}`

// An export has exactly the stored states and logs, calls no service, and is the same from a backup.
func TestExport(t *testing.T) {
	onBothEngines(t, func(t *testing.T, d *desk) {
		d.open("a", "b")
		want := map[string]string{"acme/1": exactNumbers, "acme/2": `"größe"`, "other": `[]`}
		for id, state := range want {
			d.ask("ticket", id, "write", state)
		}
		d.ask("ticket", "gone", "write", "1")
		d.ask("ticket", "gone", "delete", "1")
		entry := `"` + strings.Repeat("x", 600<<10) + `"`
		for range 3 { // more than fits on one line, or into one page
			d.ask("ticket", "acme/1", "append", entry)
		}
		d.ask("gauge", "fine", "write", "9007199254740993")
		d.ask("gauge", "\xff", "write", "-1")
		for n := range 4 {
			d.ask("sum", "s", "write", fmt.Sprint(n+1))
		}
		turns, file := d.turns.Load(), d.backUp()

		assert.Equal(t, want, d.states("ticket"))
		selection := spec.ExportRequest{Type: "ticket", Prefix: "acme/", Log: true}
		text := d.export(selection)
		tickets := exportedLines(t, text)
		assert.Len(t, tickets, 2)
		assert.Equal(t, 3, bytes.Count(text, []byte("\n")))
		assert.Equal(t, 2, tickets["acme/1"].Version)
		require.Len(t, tickets["acme/1"].Log, 3)
		assert.Equal(t, contract.Entry{Position: 3, Value: []byte(entry)}, tickets["acme/1"].Log[2])
		assert.Equal(t, turns, d.turns.Load())

		gauges := exportedLines(t, d.export(spec.ExportRequest{Type: "gauge"}))
		assert.Equal(t, `{"count":9007199254740993,"level":0}`, string(gauges["fine"].State))
		odd := gauges["\uFFFD"]
		assert.True(t, odd.EscapedID == "%FF" && odd.State == nil && odd.Unreadable != "" && odd.Stored != nil, odd)
		sum := exportedLines(t, d.export(spec.ExportRequest{Type: "sum", Log: true}))["s"]
		assert.Equal(t, `{"sum":10}`, string(sum.State))
		assert.Len(t, sum.Log, 2)

		var offline bytes.Buffer
		from := func(o export.Options) error {
			offline.Reset()
			return export.Write(&offline, bytes.NewReader(file), o)
		}
		require.NoError(t, from(export.Options{Type: "ticket", Prefix: "acme/", Log: true}))
		assert.Equal(t, tickets, exportedLines(t, offline.Bytes()))
		require.NoError(t, from(export.Options{Type: "gauge"}))
		assert.Equal(t, gauges["fine"], exportedLines(t, offline.Bytes())["fine"])
		assert.Equal(t, problem.Conflict, errorAs[*problem.Error](t, from(export.Options{Type: "sum"})).Kind)
		assert.Equal(t, problem.UnknownType, errorAs[*problem.Error](t, from(export.Options{Type: "nope"})).Kind)
		file = file[:len(file)-1]
		assert.Error(t, from(export.Options{Type: "ticket"}))
		requireKind(t, problem.UnknownType, d.api().Export(t.Context(), spec.ExportRequest{Type: "nope"}, io.Discard))
	})
}

// A node that does not host a type has a host convert its states.
func TestExportThroughAnotherNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) {
			if c.Types[2].Role = "gauges"; c.Name == "b" {
				c.Roles = append(c.Roles, "gauges")
			}
		}
		d.open("a", "b").ask("gauge", "g", "write", "7")
		assert.Equal(t, map[string]string{"g": `{"count":7,"level":0}`}, d.states("gauge"))
	})
}

// Writes during an export are not in it. The loss of an owner ends it with a problem, and never with a short list.
func TestExportIsOnePointInTimeOrFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).open("a", "b")
		const count = 48
		state := `"` + strings.Repeat("x", 400<<10) + `"`
		for i := range count {
			d.ask("ticket", fmt.Sprint(i), "write", state)
		}
		all := spec.ExportRequest{Type: "ticket"}
		out := &stalling{once: bubble.Once(func() { d.ask("ticket", "late", "write", "1") })}
		require.NoError(t, d.api().Export(t.Context(), all, out))
		assert.Equal(t, count, bytes.Count(out.Bytes(), []byte("\n")))

		for shard := range sharding.ShardID(4) {
			require.NoError(t, d.nodes["a"].admin.MoveShard(t.Context(), "ticket", shard, "b"))
		}
		out = &stalling{once: bubble.Once(func() { d.kill(d.nodes["b"]) })}
		requireKind(t, problem.Unavailable, d.api().Export(t.Context(), all, out))
	})
}
