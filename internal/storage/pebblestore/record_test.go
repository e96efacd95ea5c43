package pebblestore

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
)

// A record has the bytes that earlier releases wrote with the library.
func TestRecordIsWrittenAsByTheLibrary(t *testing.T) {
	for v, fields := range map[reflect.Type]int{
		reflect.TypeFor[copies.Record](): 4, reflect.TypeFor[copies.Mark](): 2,
		reflect.TypeFor[copies.Term](): 2, reflect.TypeFor[copies.Row](): 3,
	} {
		require.Equal(t, fields, v.NumField(), "appendRecord must write any new field of %s", v)
	}
	values := [][]byte{nil, {}, {0xff}}
	for _, size := range []int{23, 24, 255, 256, 1 << 16} {
		values = append(values, slices.Repeat([]byte{0xf6}, size))
	}
	lists := [][]copies.Row{nil, {}, make([]copies.Row, 24), make([]copies.Row, 256)}
	for _, a := range values {
		for _, b := range values {
			rows := []copies.Row{{Entity: string(a), Key: a, Value: b}, {Entity: "ada", Key: b, Value: a}}
			lists = append(lists, rows)
		}
	}
	numbers := []uint64{0, 1, 24, 1 << 8, 1 << 16, 1 << 32, math.MaxUint64}
	for i, rows := range lists {
		for k, n := range numbers {
			other := numbers[(i+k)%len(numbers)]
			r := &copies.Record{
				Mark: copies.Mark{At: copies.Position(n), Hash: other},
				Term: copies.Term{Epoch: sharding.Epoch(other), Turn: n},
				Rows: rows,
			}
			require.Equal(t, copies.Encode(r), appendRecord(nil, r), "rows %d, numbers %d", i, k)
		}
	}
}
