package rows

import (
	"testing"
	"testing/quick"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// The row of meta has the bytes that the library writes, also once meta has another field.
func TestMetaIsWrittenAsByTheLibrary(t *testing.T) {
	own := func(m Meta) sharding.Row { return m.Row() }
	library := func(m Meta) sharding.Row { return Put([]byte{KeyMeta}, m) }
	require.NoError(t, quick.CheckEqual(own, library, nil))
	for _, m := range []Meta{{}, {Now: 23, LastEvent: 24, Trimmed: 1 << 8, Swept: 1 << 16, Created: 1 << 32}} {
		require.Equal(t, library(m), own(m))
	}
}
