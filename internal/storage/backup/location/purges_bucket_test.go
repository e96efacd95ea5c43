//go:build unix

package location

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup/location/s3test"
)

func TestPurgesInABucket(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server")
	}
	setEnv(t, s3test.Start(t).Env()...)
	l, err := New("s3://"+s3test.Bucket+"/prefix", "")
	require.NoError(t, err)
	checkPurges(t, l)

	_, err = l.readPurges(t.Context(), purgesName(nil))
	assert.True(t, isMissing(err), "%v", err)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.NoError(t, l.RecordPurges(t.Context(), purgeFile(254, "")))
	runtime.ReadMemStats(&after)
	assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(minPartBytes/2), "many purges may run at once")
}
