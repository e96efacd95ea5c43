//go:build unix

package node

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/data/export"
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
