package pebblestore

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A record has the bytes that earlier releases wrote with the library.
func TestRecordIsWrittenAsByTheLibrary(t *testing.T) {
	for v, fields := range map[reflect.Type]int{
		reflect.TypeFor[replication.Record](): 4, reflect.TypeFor[replication.Mark](): 2,
		reflect.TypeFor[replication.Term](): 2, reflect.TypeFor[replication.Row](): 3,
	} {
		require.Equal(t, fields, v.NumField(), "appendRecord must write any new field of %s", v)
	}
	values := [][]byte{nil, {}, {0xff}}
	for _, size := range []int{23, 24, 255, 256, 1 << 16} {
		values = append(values, slices.Repeat([]byte{0xf6}, size))
	}
	lists := [][]replication.Row{nil, {}, make([]replication.Row, 24), make([]replication.Row, 256)}
	for _, a := range values {
		for _, b := range values {
			rows := []replication.Row{{Entity: string(a), Key: a, Value: b}, {Entity: "ada", Key: b, Value: a}}
			lists = append(lists, rows)
		}
	}
	numbers := []uint64{0, 1, 24, 1 << 8, 1 << 16, 1 << 32, math.MaxUint64}
	for i, rows := range lists {
		for k, n := range numbers {
			other := numbers[(i+k)%len(numbers)]
			r := &replication.Record{
				Mark: replication.Mark{At: replication.Position(n), Hash: other},
				Term: replication.Term{Epoch: sharding.Epoch(other), Turn: n},
				Rows: rows,
			}
			require.Equal(t, replication.Encode(r), appendRecord(nil, r), "rows %d, numbers %d", i, k)
		}
	}
}
