package cli

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/consensus/consensustest"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// stoppedStore makes an empty store that knows of one type, and of some other stores.
func stoppedStore(t *testing.T, others ...replication.Holder) string {
	dir := t.TempDir()
	s, err := pebblestore.Open(pebblestore.Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	_, put, err := s.Attach(func(journal.Position, error) {})
	require.NoError(t, err)
	roster := replication.Roster{Revision: 1, Shards: map[sharding.TypeName]uint32{"t": 2}, Stores: others}
	put(&replication.Write{Roster: &roster})
	require.NoError(t, s.Close())
	return dir
}

// A salvage names a diverged store that it leaves out, and mixes two histories only if the loss is accepted.
func TestSalvageOfADivergedStore(t *testing.T) {
	var stderr strings.Builder
	dirs := []string{stoppedStore(t), stoppedStore(t)}
	require.NoError(t, os.WriteFile(filepath.Join(dirs[0], pebblestore.DivergedFile), nil, 0o600))
	require.NoError(t, os.Mkdir(dirs[1]+".diverged-1", 0o700))
	stores, err := openStopped(dirs)
	require.NoError(t, err)
	for _, store := range stores {
		defer store.Close()
	}
	warnOfDiverged(&stderr, stores)
	require.Contains(t, stderr.String(), dirs[1]+".diverged-1")
	s, err := backup.NewSalvage(stores)
	require.NoError(t, err)
	require.Error(t, judgeLoss(&stderr, s, false))
	require.NoError(t, judgeLoss(&stderr, s, true))
}

func TestSalvageRefuses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state.backup")
	partial := stoppedStore(t, replication.Holder{Store: sharding.NewIncarnation(), Node: "b"})
	for says, args := range map[string][]string{
		"--from is missing":       nil,
		"has no store":            {"--from", t.TempDir()},
		"node b may have changes": {"--from", partial, "--from", partial + "/"},
	} {
		var errs strings.Builder
		args = append([]string{"cluster", "salvage", file}, args...)
		assert.NotZero(t, run(args, strings.NewReader(""), io.Discard, &errs))
		assert.Contains(t, errs.String(), says)
		assert.NoFileExists(t, file)
	}
}

func TestSalvageSaysThatItLacksNames(t *testing.T) {
	var out strings.Builder
	file := filepath.Join(t.TempDir(), "state.backup")
	args := []string{"cluster", "salvage", file, "--from", stoppedStore(t)}
	require.Zero(t, run(args, strings.NewReader(""), &out, &out), out.String())
	assert.Contains(t, out.String(), "it lacks any names of shards")
}

// stoppedCoordinator makes a data_dir whose Raft log has only the creation of a cluster, and that has no store.
func stoppedCoordinator(t *testing.T, leaseTTL int64) string {
	dir := t.TempDir()
	settings := protocol.Settings{LeaseTTL: leaseTTL}
	create := &protocol.CreateCluster{ClusterID: sharding.NewIncarnation(), Settings: settings}
	entry := &protocol.Entry{V: protocol.Version, Kind: protocol.KindCreateCluster, Term: 1, CreateCluster: create}
	require.NoError(t, consensustest.WriteLog(filepath.Join(dir, datadir.RaftDir), entry))
	return dir
}

func TestSalvageReadsTheLogOfACoordinator(t *testing.T) {
	salvage := func(dirs ...string) (string, int) {
		var out strings.Builder
		args := []string{"cluster", "salvage", filepath.Join(t.TempDir(), "state.backup")}
		for _, dir := range dirs {
			args = append(args, "--from", dir)
		}
		code := run(args, strings.NewReader(""), &out, &out)
		return out.String(), code
	}
	out, code := salvage(stoppedCoordinator(t, 9000))
	require.Zero(t, code, out)
	assert.Contains(t, out, `lease_ttl = "9s"`)
	assert.NotContains(t, out, "lacks")

	out, code = salvage(stoppedCoordinator(t, 9000), stoppedCoordinator(t, 9000))
	assert.NotZero(t, code)
	assert.Contains(t, out, "different clusters")
}
