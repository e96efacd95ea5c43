package pagetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each row goes to the longest prefix of its key, the text around the tables stays, and a stale page fails.
func TestTablesAreGenerated(t *testing.T) {
	const end, header = "<!-- end of generated -->\n", "| Name |"
	path := filepath.Join(t.TempDir(), "page.md")
	stale := "a\n<!-- generated: b\n  a -->\n| old |\n" + end + "b\n<!-- generated: ab -->\n" + end
	require.NoError(t, os.WriteFile(path, []byte(stale), 0o600))
	rows := []Row{{"a2", "| 1 |"}, {"ab", "| 2 |"}, {"b", "| 3 |"}, {"a1", "| 4 |"}}

	require.Error(t, CheckTables(path, header, rows, false))
	require.NoError(t, CheckTables(path, header, rows, true))
	require.NoError(t, CheckTables(path, header, rows, false))
	got, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, "a\n<!-- generated: b\n  a -->\n\n| Name |\n|---|\n| 3 |\n| 1 |\n| 4 |\n\n"+end+
		"b\n<!-- generated: ab -->\n\n| Name |\n|---|\n| 2 |\n\n"+end, string(got))

	assert.Error(t, CheckTables(path, header, rows[:2], true), "a prefix without a row")
	assert.Error(t, CheckTables(path, header, append(rows, Row{"c", "| 5 |"}), true), "a row without a prefix")
}

func TestHelpBecomesMarkdown(t *testing.T) {
	assert.Equal(t, "Up to `sharding.buffer_bytes`, as `/readyz` says. `mode=tell` reads/writes v0.9.0.",
		Markdown("Up to sharding.buffer_bytes, as /readyz says. mode=tell reads/writes v0.9.0."))
}
