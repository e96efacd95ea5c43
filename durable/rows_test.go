package durable

import (
	"testing"
	"testing/quick"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// The row of meta has the bytes that the library writes, also once meta has another field.
func TestMetaIsWrittenAsByTheLibrary(t *testing.T) {
	own := func(m meta) sharding.Row { return m.row() }
	library := func(m meta) sharding.Row { return rowOf([]byte{rowMeta}, m) }
	require.NoError(t, quick.CheckEqual(own, library, nil))
	for _, m := range []meta{{}, {Now: 23, Event: 24, Over: 1 << 8, Swept: 1 << 16, Born: 1 << 32}} {
		require.Equal(t, library(m), own(m))
	}
}
