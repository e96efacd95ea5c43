//go:build unix

package node

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	stored "github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// No repair lets the version of a kv repeat, and each stores the document as it is written.
func TestRepairsOfAKV(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) {
			c.Types = []Type{c.Types[0], c.Types[2]}
			c.Types[1].Name, c.Types[1].Entity, c.Types[1].History = "kv", "kv", time.Hour
		}
		const doc = `{"z":"<&>\u00e4\/` + "\u2028" + `","n":9007199254740993,"a":1.0}`
		has := func(version int, doc string) {
			t.Helper()
			assert.Equal(t, fmt.Sprintf(`{"version":%d,"doc":%s}`, version, doc), d.ask("kv", "k", "get", "true"))
		}
		revert := func(r spec.RevertRequest) string {
			r.Type, r.ID = "kv", "k"
			v, err := client.Call(t.Context(), d.api(), spec.Revert, r)
			require.NoError(t, err)
			return v.Outcome
		}
		d.open("a").ask("kv", "k", "put", `"first"`)
		d.ask("kv", "k", "put", `"second"`)
		for _, outcome := range []string{"replaced", "unchanged"} {
			v, err := d.put(spec.PutRequest{Type: "kv", ID: "k"}, `{"Version":2,"Doc":`+doc+`}`)
			require.NoError(t, err)
			assert.Equal(t, outcome, v.Outcome)
			assert.Equal(t, d.inspect("kv", "k").ETag, v.ETag)
			has(3, doc)
		}

		respelt := strings.Replace(string(d.export(spec.ExportRequest{Type: "kv"})), `"a":1.0`, `"a": 1`, 1)
		assert.Equal(t, [5]int{1: 1}, d.load(spec.ImportRequest{Type: "kv"}, respelt))
		assert.Equal(t, [5]int{2: 1}, d.load(spec.ImportRequest{Type: "kv"}, respelt))
		has(4, strings.Replace(doc, "1.0", "1", 1))

		assert.Equal(t, "reverted", revert(spec.RevertRequest{WrittenBy: stored.ByImport}))
		has(5, doc)
		d.ask("kv", "k", "put", `"later"`)
		assert.Equal(t, "unchanged", revert(spec.RevertRequest{WrittenBy: stored.ByImport}))

		_, err := client.Call(t.Context(), d.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "kv", ID: "k", AcceptDataLoss: true})
		require.NoError(t, err)
		bubble.Sleep(time.Second)
		assert.Equal(t, "reverted", revert(spec.RevertRequest{Number: 1}))
		has(7, `"first"`)
	})
}

// A log of several lines is added to an entity with the same state, and no part of it to one with another state.
func TestImportOfALongLogIntoAnEntityWithAState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) { c.Types = c.Types[:2] }
		d.open("a")
		entries := []string{`{"position":1,"value":"created"}`}
		for i := range 2500 { // two lines, each of several steps
			entries = append(entries, fmt.Sprintf(`{"position":%d,"value":"%0800d"}`, 2+i, i))
		}
		const line = `{"id":%q,"version":2,"state":%d,"log":[%s]}`
		source, into := spec.ImportRequest{Type: "ticket", Log: true}, spec.ImportRequest{Type: "archive", Log: true}
		d.load(source, fmt.Sprintf(line, "t", 1, strings.Join(entries, ",")))
		text := string(d.export(spec.ExportRequest{Type: "ticket", Log: true}))
		require.Greater(t, strings.Count(text, "\n"), 1)

		d.load(into, fmt.Sprintf(line, "other", 2, entries[0]))
		before := d.export(spec.ExportRequest{Type: "archive", Log: true})
		assert.Equal(t, [5]int{3: strings.Count(text, "\n")},
			d.load(into, strings.ReplaceAll(text, `"id":"t"`, `"id":"other"`)))
		assert.True(t, bytes.Equal(before, d.export(spec.ExportRequest{Type: "archive", Log: true})))

		require.Equal(t, [5]int{1}, d.load(spec.ImportRequest{Type: "archive"}, text))
		for _, dryRun := range []bool{true, false} {
			into.DryRun = dryRun
			v, err := d.api().Import(t.Context(), into, strings.NewReader(text))
			require.NoError(t, err)
			assert.Empty(t, v.Failures)
			assert.Equal(t, len(entries), v.LogEntries)
		}
	})
}

// An entity moves to another type with its alarms and its log. What is not asked for is counted.
func TestExportAndImportOfAlarmsAndLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) { c.Types = c.Types[:2] }
		d.open("a").ask("ticket", "t", "write", "1")
		d.ask("ticket", "t", "arm", "9007199254740993")
		d.ask("ticket", "only-alarm", "arm", "null")
		for _, size := range []int{600 << 10, 600 << 10, 1} { // more than one line
			d.ask("ticket", "t", "append", `"`+strings.Repeat("x", size)+`"`)
		}
		var entries []string // more than one step
		for i := range 2500 {
			entries = append(entries, fmt.Sprintf(`{"position":%d,"value":"<%[1]d>","first":%t}`, 7+i, i == 0))
		}
		d.load(spec.ImportRequest{Type: "ticket", Log: true},
			`{"id":"trimmed","version":2,"state":1,"log":[`+strings.Join(entries, ",")+`]}`)

		_, left := export.CutSummary(d.export(spec.ExportRequest{Type: "ticket", Summary: true}))
		assert.Equal(t, &export.LeftBehind{Alarms: 2, LogEntries: 2503}, left)
		text, left := export.CutSummary(
			d.export(spec.ExportRequest{Type: "ticket", Log: true, Alarms: true, Summary: true}))
		assert.Equal(t, &export.LeftBehind{}, left)

		load := func(r spec.ImportRequest) [5]int {
			r.Type = "archive"
			v, err := d.api().Import(t.Context(), r, bytes.NewReader(text))
			require.NoError(t, err)
			require.Empty(t, v.Failures)
			return [5]int{v.Created, v.LogEntries, v.Alarms, v.IgnoredLogEntries, v.IgnoredAlarms}
		}
		assert.Equal(t, [5]int{2, 0, 0, 2503, 2}, load(spec.ImportRequest{DryRun: true}))
		assert.Equal(t, [5]int{2, 2503, 2}, load(spec.ImportRequest{Log: true, Alarms: true, DryRun: true}))
		assert.Equal(t, [5]int{2, 2503, 2}, load(spec.ImportRequest{Log: true, Alarms: true}))
		assert.Equal(t, [5]int{}, load(spec.ImportRequest{Log: true, Alarms: true}))
		moved := d.export(spec.ExportRequest{Type: "archive", Log: true, Alarms: true})
		assert.True(t, slices.Equal(slices.Sorted(strings.Lines(string(text))),
			slices.Sorted(strings.Lines(string(moved)))))

		turns := d.turns.Load()
		d.load(spec.ImportRequest{Type: "archive", Alarms: true}, fmt.Sprintf(
			`{"id":"soon","alarms":[{"name":"ring","at":%q}]}`, time.Now().Add(5*time.Second).Format(time.RFC3339)))
		require.Eventually(t, func() bool { return d.turns.Load() == turns+1 }, patience, poll)
	})
}
