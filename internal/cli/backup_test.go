package cli

import (
	"bytes"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

const someBackup = "../storage/backup/testdata/format-1.backup"

func archive(t *testing.T) []byte {
	b, err := os.ReadFile(someBackup)
	require.NoError(t, err)
	return b
}

func TestBackupAndRestoreOfFiles(t *testing.T) {
	dir, n := filepath.Join(t.TempDir(), "new")+"/", &httpapitest.Node{Archive: archive(t)}
	says := func(code int, want string, line ...string) {
		t.Helper()
		out, got := against(n, append([]string{"cluster"}, line...)...)
		assert.Contains(t, out, want)
		assert.Equal(t, code, got, out)
	}
	says(0, ".backup is written: 2 rows", "backup", dir)
	old := dir + "drover-20010101T000000.000Z.backup"
	require.NoError(t, os.WriteFile(old, n.Archive[:len(n.Archive)-1], 0o600))
	says(1, "already exists", "backup", old)
	says(2, "is empty", "backup", "")
	says(1, "is cut off", "restore", old)
	says(1, "has no file", "restore", t.TempDir())
	says(0, "cart, 2 shards", "restore", dir, "--check")
	says(0, "no: its shards may be from different points in time", "restore", dir, "--check")
	assert.Empty(t, n.Calls())
	says(0, "is restored", "restore", dir)
	assert.Equal(t, []string{fmt.Sprint("restore ", len(n.Archive))}, n.Calls())
}

// A new cluster with [backup] adds its own, empty backup to the location from which it is about to be restored.
func TestRestoreRefusesAnEmptyScheduledBackup(t *testing.T) {
	const cluster = "aaaaaaaa-0000-0000-0000-000000000001"
	var empty bytes.Buffer
	w, err := backup.NewWriter(&empty, backup.Head{
		ID: sharding.NewIncarnation(), Types: []backup.Type{{Name: "cart", Shards: 1}},
	})
	require.NoError(t, err)
	require.NoError(t, errors.Join(w.Add(backup.Page{Type: "cart", Last: true}), w.End()))
	dir, n := t.TempDir(), &httpapitest.Node{}
	for name, content := range map[string][]byte{
		location.Name(time.Unix(1, 0), ""): archive(t), location.Name(time.Unix(2, 0), cluster): empty.Bytes(),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	out, code := against(n, "cluster", "restore", dir)
	assert.Equal(t, 1, code, out)
	assert.Empty(t, n.Calls())
	out, code = against(n, "entity", "export", "cart", "--from", dir)
	assert.Equal(t, 1, code, out)
	out, code = against(n, "entity", "export", "cart", "--from", dir, "--cluster", cluster)
	assert.Zero(t, code, out)
	out, code = against(n, "cluster", "restore", dir, "--cluster", cluster)
	assert.Zero(t, code, out)
}

func TestBackupAndRestoreOfStreams(t *testing.T) {
	whole := archive(t)
	n := &httpapitest.Node{Archive: whole}
	server := httptest.NewServer(handlerOf(n))
	defer server.Close()
	pipe := func(in []byte, line ...string) (code int, stdout, stderr string) {
		var out, errOut bytes.Buffer
		line = append([]string{"cluster"}, line...)
		code = run(append(line, "--address", server.URL), bytes.NewReader(in), &out, &errOut)
		return code, out.String(), errOut.String()
	}
	code, stdout, stderr := pipe(nil, "backup", "-")
	require.Zero(t, code, stderr)
	assert.Equal(t, string(whole), stdout)
	assert.Contains(t, stderr, "the backup is written: 2 rows")

	_, stdout, _ = pipe(whole, "restore", "-", "--check")
	assert.Contains(t, stdout, "the backup is whole: 2 rows")
	code, _, stderr = pipe([]byte("name = 1"), "restore", "-")
	assert.Equal(t, 1, code)
	assert.Contains(t, stderr, "it is not a backup")
	assert.Empty(t, n.Calls())

	_, stdout, _ = pipe(whole, "restore", "-")
	assert.Contains(t, stdout, "the backup is restored: 2 rows")
	assert.Equal(t, []string{fmt.Sprint("restore ", len(whole))}, n.Calls())
	code, _, stderr = pipe(whole[:len(whole)-1], "restore", "-")
	assert.Equal(t, 1, code)
	assert.Contains(t, stderr, "is cut off")
}

func TestBackupThatFailsLeavesNoFile(t *testing.T) {
	half := archive(t)[:100]
	for _, n := range []*httpapitest.Node{
		{Err: sharding.ErrUnavailable},
		{Err: sharding.ErrUnavailable, Archive: half},
		{Archive: half},
	} {
		dir := t.TempDir()
		out, code := against(n, "cluster", "backup", dir)
		assert.Equal(t, 1, code)
		assert.Contains(t, out, "\nhint: ")
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		assert.Empty(t, left)
	}
}
