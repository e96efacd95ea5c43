package datadir

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestStoreWithoutRecordsMayHaveAType(t *testing.T) {
	dir := t.TempDir()
	d, err := Open(dir, "a")
	require.NoError(t, err)
	defer d.Close()
	require.NoError(t, d.SetCluster(sharding.Incarnation{1}))
	assert.True(t, HasRunWithout(dir, "a", "cart"))
	require.NoError(t, os.Mkdir(d.Path("store"), 0o700))
	assert.False(t, HasRunWithout(dir, "a", "cart"), "a release that recorded no kinds")
	require.NoError(t, d.RecordKind(t.Context(), "other", "kv"))
	assert.True(t, HasRunWithout(dir, "a", "cart"))
}
