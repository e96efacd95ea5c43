package protocol

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBadLoadsNameTheirFault(t *testing.T) {
	for want, values := range map[string]map[string]float64{
		"has -0.5 for":   {"m": -0.5},
		"has NaN for":    {"m": math.NaN()},
		"has +Inf for":   {"m": math.Inf(1)},
		"from 0 to 1e+1": {"m": math.Nextafter(MaxLoad, math.Inf(1))},
		`the key ""`:     {"": 1},
		`the key "mmm`:   {strings.Repeat("m", MaxMetricName+1): 1},
		"has 5 metrics":  {"a": 1, "b": 1, "c": 1, "d": 1, "e": 1},
	} {
		_, err := DeclareLoad(values)
		assert.ErrorContains(t, err, want)
	}
}

// A list that is read and synced again must not differ.
func FuzzDeclareLoad(f *testing.F) {
	for _, value := range []float64{0, 1e-9, 1.14, 1.0 / 3, 9007199254.740993, 9999999999999.998, MaxLoad} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value float64) {
		once, err := DeclareLoad(map[string]float64{"b": value, "a": value / 7})
		require.Equal(t, value >= 0 && value <= MaxLoad, err == nil)
		twice, err := DeclareLoad(once.Values())
		require.NoError(t, err)
		require.Equal(t, once, twice)
	})
}
