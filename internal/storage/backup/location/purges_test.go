package location

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location/s3test"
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

func TestPurgesInABucket(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server")
	}
	setEnv(t, s3test.Start(t).Env()...)
	l, err := New("s3://"+s3test.Bucket+"/prefix", "")
	require.NoError(t, err)
	checkPurges(t, l)
}

func FuzzPurgeFile(f *testing.F) {
	f.Add([]byte("\xa1\x00\x81\x83\x500123456789abcdef\x01\x01"))
	f.Fuzz(func(t *testing.T, content []byte) {
		l, _ := New(t.TempDir(), "")
		require.NoError(t, os.WriteFile(l.Path(purgesName(content)), content, 0o600))
		_, _ = l.Purges(t.Context(), "")
	})
}
