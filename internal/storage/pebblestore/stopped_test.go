package pebblestore

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

func filesIn(t *testing.T, dir string) map[string]string {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	files := map[string]string{}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		files[e.Name()] = string(b)
	}
	return files
}

// A stopped store gives each copy with the records that are not in its rows yet, and stays as it is.
func TestStopped(t *testing.T) {
	dir := t.TempDir()
	_, err := OpenStopped(dir)
	require.ErrorContains(t, err, "has no store")
	require.Empty(t, filesIn(t, dir))

	s, err := Open(Config{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	_, put, err := s.Attach(func(journal.Position, error) {})
	require.NoError(t, err)
	set := func(entity, value string) journal.Row { return journal.Row{Entity: entity, Value: []byte(value)} }
	rows := []replication.Record{{Rows: []journal.Row{set("x", "1"), set("y", "1"), set("z", "1")}}}
	copied, alone, wiped := replication.Place{Type: "t"}, replication.Place{Type: "t", Shard: 1},
		replication.Place{Type: "u"}
	put(&replication.Write{Roster: &replication.Roster{Revision: 6}})
	put(&replication.Write{Place: alone, Apply: rows, Revision: 7})
	put(&replication.Write{Place: wiped, Apply: rows})
	put(&replication.Write{Place: wiped, Wipe: true})
	put(&replication.Write{Place: copied, Apply: rows, Head: &replication.Head{Term: replication.Term{Epoch: 4}},
		Log: []replication.Record{
			{Mark: replication.Mark{At: 1}, Rows: []journal.Row{set("x", "2"), {Entity: "y"}}},
			{Mark: replication.Mark{At: 2}, Rows: []journal.Row{set("x", "3"), set("empty", "")}},
		}})
	require.NoError(t, s.Close())
	before := filesIn(t, dir)

	stopped, err := OpenStopped(dir)
	require.NoError(t, err)
	assert.EqualValues(t, 7, stopped.Roster.Revision)
	assert.EqualValues(t, 4, stopped.Epoch)
	got := map[replication.Place][]string{}
	for _, k := range stopped.Replicas {
		require.NoError(t, stopped.Scan(k, func(r journal.Row) error {
			got[k.Place] = append(got[k.Place], r.Entity+"="+string(r.Value))
			return nil
		}))
	}
	assert.Len(t, stopped.Replicas, 2)
	assert.ElementsMatch(t, []string{"x=3", "z=1", "empty="}, got[copied])
	assert.ElementsMatch(t, []string{"x=1", "y=1", "z=1"}, got[alone])
	require.NoError(t, stopped.Close())
	assert.Equal(t, before, filesIn(t, dir))
}
