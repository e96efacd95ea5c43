package codec

import (
	"math"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestIndexedJSONOmitsOnlyWhatJSONLacks(t *testing.T) {
	for _, odd := range []any{math.Inf(1), math.NaN(), map[bool]int{true: 1}, map[struct{ X int }]int{{1}: 2}} {
		encoded, err := cbor.Marshal(map[string]any{
			"status": "open", "odd": odd, "in": map[int]any{1: odd, 2: nil}, "list": []any{1, odd, 2},
		})
		require.NoError(t, err)
		text, _ := ToIndexedJSON(encoded)
		assert.Equal(t, `{"in":{"2":null},"list":[1,2],"status":"open"}`, string(text), "%v", odd)
		_, err = ToJSON(encoded)
		assert.Error(t, err)
	}
}
