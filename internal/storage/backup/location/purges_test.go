package location

import (
	"context"
	"io"
	"os"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
)

func purgeFile(n int, held string) PurgeFile {
	return PurgeFile{Purges: []backup.Purge{{Entity: backup.PurgedEntity{byte(n)}, At: 1}}, HeldCluster: held}
}

func checkPurges(t *testing.T, l *Location) {
	const drill = "aaaaaaaa-0000-0000-0000-000000000001"
	count := func(cluster string) int {
		all, err := l.Purges(t.Context(), cluster)
		require.NoError(t, err)
		return len(all)
	}
	assert.Zero(t, count(""))
	for n := range maxPurgeFiles {
		require.NoError(t, l.RecordPurges(t.Context(), purgeFile(n, "")))
	}
	require.NoError(t, l.RecordPurges(t.Context(), purgeFile(0, "")), "a repeat")
	require.NoError(t, l.RecordPurges(t.Context(), purgeFile(255, drill)))

	require.NoError(t, l.MergePurges(t.Context()))
	files, err := l.purgeFiles(t.Context())
	require.NoError(t, err)
	assert.Len(t, files, 2)
	assert.Equal(t, maxPurgeFiles, count(""))
	assert.Equal(t, maxPurgeFiles+1, count(drill))
	require.NoError(t, l.Write(t.Context(), Name(time.Unix(1, 0), drill), func(io.Writer) error { return nil }))
	assert.Equal(t, maxPurgeFiles+1, count(""), "the cluster has been released")
}

func TestPurgesInADirectory(t *testing.T) {
	l, err := New(t.TempDir(), "")
	require.NoError(t, err)
	checkPurges(t, l)
	files, _ := l.purgeFiles(t.Context())
	require.NoError(t, os.WriteFile(l.Path(files[0].Name), []byte{0xa0}, 0o600))
	_, err = l.Purges(t.Context(), "")
	assert.ErrorContains(t, err, files[0].Name)
}

// withPurgeFiles returns a directory with n files of one purge each.
func withPurgeFiles(t *testing.T, n int) *Location {
	l, err := New(t.TempDir(), "")
	require.NoError(t, err)
	for i := range n {
		content, err := cbor.Marshal(PurgeFile{Purges: []backup.Purge{{Entity: [16]byte{byte(i), byte(i >> 8)}}}})
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(l.Path(purgesName(content)), content, 0o600))
	}
	return l
}

func TestAMergeKeepsUpWithManyPurges(t *testing.T) {
	l := withPurgeFiles(t, 2000)
	require.NoError(t, l.MergePurges(t.Context()))
	files, err := l.purgeFiles(t.Context())
	require.NoError(t, err)
	assert.LessOrEqual(t, len(files), maxPurgeFiles)
	all, err := l.Purges(t.Context(), "")
	require.NoError(t, err)
	assert.Equal(t, 2000, len(all))
}

// overlapping is a store whose first listing overlaps with something.
type overlapping struct {
	store
	during func([]Entry) []Entry
}

func (o *overlapping) list(ctx context.Context, after string) ([]Entry, error) {
	files, err := o.store.list(ctx, after)
	if o.during != nil {
		files, o.during = o.during(files), nil
	}
	return files, err
}

// A listing is not atomic. It may lack both the merged file and those that it replaces.
func TestPurgesAreReadDuringAMerge(t *testing.T) {
	for _, listed := range []int{0, 10} {
		l := withPurgeFiles(t, maxPurgeFiles+1)
		reader := &Location{&overlapping{l.store, func(files []Entry) []Entry {
			require.NoError(t, l.MergePurges(t.Context()))
			return files[:listed]
		}}}
		all, err := reader.Purges(t.Context(), "")
		require.NoError(t, err)
		assert.Equal(t, maxPurgeFiles+1, len(all))
	}
}

func FuzzPurgeFile(f *testing.F) {
	f.Add([]byte("\xa1\x00\x81\x83\x500123456789abcdef\x01\x01"))
	f.Fuzz(func(t *testing.T, content []byte) {
		l, _ := New(t.TempDir(), "")
		require.NoError(t, os.WriteFile(l.Path(purgesName(content)), content, 0o600))
		_, _ = l.Purges(t.Context(), "")
	})
}
