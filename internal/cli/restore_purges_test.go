package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

// The node may know nothing of the location, so the command leaves the purged data out of what it sends.
func TestRestoreAppliesThePurgesOfItsLocation(t *testing.T) {
	meta, err := cbor.Marshal(keeper.Clock{Now: 1, Created: 1})
	require.NoError(t, err)
	var file, erased bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{
		ID: sharding.NewIncarnation(), Types: []backup.Type{{Name: "cart", Shards: 1}},
	})
	require.NoError(t, err)
	require.NoError(t, errors.Join(w.Add(backup.Page{Type: "cart", Last: true, Rows: []backup.Row{
		{Entity: "ada", Key: []byte("m"), Value: meta}, {Entity: "ada", Key: []byte("s"), Value: archive(t)},
	}}), w.End()))
	dir := t.TempDir()
	path := filepath.Join(dir, location.Name(time.Unix(1, 0), ""))
	require.NoError(t, os.WriteFile(path, file.Bytes(), 0o600))
	restore := func(arg string, sent int, want string) {
		n := &httpapitest.Node{}
		out, code := against(n, "cluster", "restore", arg)
		require.Zero(t, code, out)
		assert.Contains(t, out, want)
		assert.Equal(t, []string{fmt.Sprint("restore ", sent)}, n.Calls())
	}
	restore(path, file.Len(), "no later purge")

	l, err := location.New(dir, "")
	require.NoError(t, err)
	purge := backup.NewPurge("cart", "ada", keeper.Clock{Now: 2, Created: 1}, time.Unix(2, 0))
	require.NoError(t, l.RecordPurges(t.Context(), location.PurgeFile{Purges: []backup.Purge{purge}}))
	require.NoError(t, backup.Rewrite(&erased, &file, backup.Purges{purge.Entity: purge}))
	restore(dir, erased.Len(), "1 of its entities")
	restore(path, erased.Len(), "1 of its entities")
}

// A hold would stop the types that are being served, so the command sends nothing unless it is asked for one.
func TestRestoreOfSomeTypesAsksForItsHold(t *testing.T) {
	alarm, err := cbor.Marshal(map[int]int{0: 1})
	require.NoError(t, err)
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{
		ID: sharding.NewIncarnation(), Types: []backup.Type{{Name: "cart", Shards: 1}},
	})
	require.NoError(t, err)
	rows := []backup.Row{{Entity: "ada", Key: []byte(keeper.AlarmPrefix + "1"), Value: alarm}}
	require.NoError(t, errors.Join(w.Add(backup.Page{Type: "cart", Last: true, Rows: rows}), w.End()))
	path := filepath.Join(t.TempDir(), "old.backup")
	require.NoError(t, os.WriteFile(path, file.Bytes(), 0o600))

	n := &httpapitest.Node{}
	out, code := against(n, "cluster", "restore", path, "--type", "cart")
	assert.NotZero(t, code)
	assert.Contains(t, out, "--hold")
	assert.Empty(t, n.Calls())
	out, code = against(n, "cluster", "restore", path, "--type", "cart", "--hold")
	assert.Zero(t, code, out)
}

func TestRestoreOfOnlyNamesMentionsNoRowsOrPurges(t *testing.T) {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{ID: sharding.NewIncarnation(), Lists: []backup.List{
		{Type: "camera", Count: 1, Names: []backup.Name{{NamedShard: protocol.NamedShard{Name: "oslo"}}}},
	}})
	require.NoError(t, err)
	require.NoError(t, w.End())
	path := filepath.Join(t.TempDir(), "names.backup")
	require.NoError(t, os.WriteFile(path, file.Bytes(), 0o600))
	out, code := against(&httpapitest.Node{}, "cluster", "restore", path)
	require.Zero(t, code, out)
	assert.Contains(t, out, "camera, 1 name")
	assert.NotRegexp(t, `0 rows|no later purge`, out)
}

func TestBackupRecordsThePurgesThatItKnowsOf(t *testing.T) {
	meta, err := cbor.Marshal(map[int]int{0: 9e9, 6: 1, 21: 2e9})
	require.NoError(t, err)
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{
		ID: sharding.NewIncarnation(), Began: 10_000, Types: []backup.Type{{Name: "cart", Shards: 1}},
	})
	require.NoError(t, err)
	rows := []backup.Row{{Entity: "ada", Key: []byte(keeper.MetaKey), Value: meta}}
	require.NoError(t, errors.Join(w.Add(backup.Page{Type: "cart", Last: true, Rows: rows}), w.End()))
	key, err := age.GenerateHybridIdentity()
	require.NoError(t, err)
	dir := t.TempDir()
	out, code := against(&httpapitest.Node{Archive: file.Bytes()}, "cluster", "backup", dir,
		"--recipient", key.Recipient().String())
	require.Zero(t, code, out)

	recorded, err := location.PurgesBeside(t.Context(), dir, "", "")
	require.NoError(t, err)
	want := backup.NewPurge("cart", "ada", keeper.Clock{Now: 2e9, Created: 1}, time.Unix(2, 0))
	assert.Equal(t, backup.Purges{want.Entity: want}, recorded)
}
