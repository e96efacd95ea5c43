package durable

import (
	"reflect"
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

func TestRecordIsWrittenAsByTheLibrary(t *testing.T) {
	key := []byte{rowRecord}
	own := func(r record) sharding.Row { return r.row(key) }
	library := func(r record) sharding.Row { return rowOf(key, r) }
	usual := func(sum, canonical, logAfter uint64, until uint32, reply []byte) bool {
		r := record{Sum: sum, Until: int64(until), Reply: reply, Canonical: canonical, LogAfter: logAfter}
		r.Link = []byte("link")[:logAfter%5]
		return reflect.DeepEqual(library(r), own(r))
	}
	require.NoError(t, quick.Check(usual, nil))
	for _, r := range []record{{}, {Until: -1}, {Text: "no"}, {Refused: &refusalError{Code: "no"}}} {
		require.Equal(t, library(r), own(r))
	}
	require.Equal(t, 8, reflect.TypeFor[record]().NumField(), "record.row has to write a new field")
}
