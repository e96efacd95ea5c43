package index

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// The bytes are stored, so they must never change.
func TestEncoding(t *testing.T) {
	x, err := New([]string{"a", "-b", "c", "d"}, nil)
	require.NoError(t, err)
	e, err := x.Entries([]byte(`{"a":"A","b":true,"c":1,"d":null}`))
	require.NoError(t, err)
	assert.Equal(t, "[044300fdfe03bff00000000000000101]", fmt.Sprintf("%x", e.Keys))
}

func FuzzOrder(f *testing.F) {
	f.Add(int64(1<<53), int64(1<<53+1), "a", "a\x00")
	f.Add(int64(math.MinInt64), int64(math.MinInt64+1), strings.Repeat("x", 101), strings.Repeat("x", 102))
	f.Add(int64(-1), int64(0), "", "é")
	f.Fuzz(func(t *testing.T, a, b int64, s, u string) {
		s, u = strings.ToValidUTF8(s, ""), strings.ToValidUTF8(u, "")
		for sign, field := range map[int]Field{1: {}, -1: {Descending: true}} {
			compare := func(x, y []byte) int {
				return sign * bytes.Compare(field.appendValue(nil, x), field.appendValue(nil, y))
			}
			require.Equal(t, cmp.Compare(a, b), compare(fmt.Append(nil, a), fmt.Appendf(nil, "%d.0", b)))
			order := compare(contract.AppendString(nil, s), contract.AppendString(nil, u))
			require.Equal(t, s == u, order == 0)
			require.True(t, min(len(s), len(u)) > MaxString || order == cmp.Compare(s, u))
		}
	})
}
