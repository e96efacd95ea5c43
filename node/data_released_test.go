//go:build unix

package node

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The release with cluster version 8 has written the backup: two tickets, each with a log entry and a stored reply.
func TestDataOfAnEarlierRelease(t *testing.T) {
	file, err := os.ReadFile("testdata/tickets-version-8.backup")
	require.NoError(t, err)
	const state = `{"n":9007199254740993}`
	var offline bytes.Buffer
	require.NoError(t, export.Write(&offline, bytes.NewReader(file), export.Options{Type: "ticket", Log: true}))
	lines := exportedLines(t, offline.Bytes())
	require.True(t, string(lines["t1"].State) == state && len(lines["t1"].Log) == 1, lines)

	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).keepHistory(time.Hour, 1).open("a")
		require.NoError(t, d.api().Restore(t.Context(), bytes.NewReader(file)))
		assert.Equal(t, lines, exportedLines(t, d.export(spec.ExportRequest{Type: "ticket", Log: true})))

		d.run("2", "t1", "0")
		assert.Equal(t, map[string]string{"t1": "reverted"}, d.revert(spec.RevertAllRequest{WrittenBy: "2"}))
		assert.Equal(t, lines["t1"].ETag, d.inspect("ticket", "t1").ETag)
		assert.Equal(t, 1, d.inspect("ticket", "t1").Version)

		require.Contains(t, string(d.backUp()), secretAddress)
		d.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "t2"})
		assert.NotContains(t, string(d.backUp()), secretAddress)
	})
}

// The binary of v0.6.0 has written the archive, which has a node's data directory, its audit file and a backup.
//
//   - The tickets terse and wordy have a state and a card each. The labels of wordy are too long for the two indexes.
//   - The ticket gone is purged, and the feed has delivered nothing.
//   - The kv kept has version 3. The kv deleted had version 2 before drover entity delete.
func TestDataOfClusterVersion10(t *testing.T) {
	archive, err := zip.OpenReader("testdata/node-bf97e771.zip")
	require.NoError(t, err)
	defer archive.Close()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, archive))
	auditFile := filepath.Join(dir, "audit.jsonl")
	prepare := func(t *testing.T, day int, dataDir string) *boards {
		bubble.Sleep(time.Until(time.Date(2027, 1, day, 0, 0, 0, 0, time.UTC)))
		b := newBoards(newDesk(t), true, func(*config.Type) {})
		configure := b.configure
		b.configure = func(c *Config) {
			configure(c)
			c.Types[2].Entity = builtin.KV
			c.Types = []config.Type{c.Types[0], c.Types[2]}
			c.DataDir, c.Log.AuditFile = filepath.Join(dir, dataDir), auditFile
		}
		return b
	}

	bubble.Run(t, "upgraded", func(t *testing.T) {
		b := prepare(t, 2, "data")
		b.refuses.Store(new("terse"))
		b.open("a")
		assert.EqualValues(t, 4, b.putAbove("kept", 3))
		assert.EqualValues(t, 3, b.putAbove("deleted", 2))
		b.awaitFailures(2)
		b.refuses.Store(nil)
		b.check()
		assert.Len(t, b.present(""), 4)
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "wordy", AcceptDataLoss: true})
		b.check()
	})

	text, err := os.ReadFile(auditFile)
	require.NoError(t, err)
	var purged []string
	coverage := audit.Coverage{}
	for line := range strings.Lines(string(text)) {
		r, _ := audit.Parse(line)
		coverage.Add(r)
		if p, ok := r.Purge(); ok && r.Outcome == audit.OK {
			purged = append(purged, p.ID+p.Prefix)
		}
	}
	assert.Equal(t, []string{"gone", "wordy"}, slices.Compact(purged))
	assert.Empty(t, coverage.Gaps(time.Time{}))

	bubble.Run(t, "restored", func(t *testing.T) {
		file, err := os.ReadFile(filepath.Join(dir, "all.backup"))
		require.NoError(t, err)
		b := prepare(t, 3, "spare")
		require.NoError(t, b.open("a").api().Restore(t.Context(), bytes.NewReader(file)))
		b.putAbove("kept", 4)
		b.putAbove("deleted", 3)
		b.check()
	})
}
