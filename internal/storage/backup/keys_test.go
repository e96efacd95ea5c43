package backup

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// An older release would ignore the separator, so it must not be able to read such a backup. Others stay readable.
func TestOnlyABackupWithKeysHasTheNewFormat(t *testing.T) {
	for _, compress := range []bool{false, true} {
		for _, separator := range []string{"", ":"} {
			var file bytes.Buffer
			types := []Type{{Name: "t", Shards: 1, KeySeparator: separator}}
			_, err := Options{Compress: compress}.begin(&file, Head{ID: sharding.NewIncarnation(), Types: types})
			require.NoError(t, err)
			assert.Equal(t, separator != "", file.Bytes()[len(magic)] > formatCompressed)
			r, err := NewReader(&file)
			require.NoError(t, err)
			assert.Equal(t, types, r.Types)
		}
	}
}
