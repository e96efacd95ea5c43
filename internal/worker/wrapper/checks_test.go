package wrapper

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseLoad(t *testing.T) {
	values, metrics, err := parseLoad([]byte("\uFEFF7 cost 2.5\r\n\n 7\tcost 1e3\n08 rows 0"), []string{"old"}, false)
	require.NoError(t, err)
	require.Equal(t, map[figure]float64{{"7", "cost"}: 1002.5, {"8", "rows"}: 0}, values)
	require.Equal(t, []string{"old", "cost", "rows"}, metrics)

	for _, bad := range []string{
		"7", "7 5", "7 cost", "7 cost 1 2", "x cost 1", "-1 cost 1", "7 cost 2,5", "7 cost -1", "7 cost NaN",
		"7 cost +Inf", "7 cost 6e12\n7 cost 6e12", "7 a 1\n7 b 1\n7 c 1\n7 d 1\n7 e 1",
	} {
		_, _, err := parseLoad([]byte(bad), nil, false)
		require.Error(t, err, "%q", bad)
	}
}

func TestParseLoadOfNames(t *testing.T) {
	values, _, err := parseLoad([]byte("-gate  3 é cost 2\n007\tcost\t1\r\n7 cost 1 2\n"), nil, true)
	require.NoError(t, err)
	require.Equal(t, map[figure]float64{{"-gate  3 é", "cost"}: 2, {"007", "cost"}: 1, {"7 cost", "1"}: 2}, values)

	for _, bad := range []string{"gate", "cost 1", "gate 3 cost"} {
		_, _, err := parseLoad([]byte(bad), nil, true)
		require.Error(t, err, "%q", bad)
	}
}

func FuzzParseLoad(f *testing.F) {
	f.Add("7 cost 2.5\n8 rows 1e3\n", false)
	f.Add("gate 3 cost 2.5\n", true)
	f.Fuzz(func(t *testing.T, output string, named bool) {
		values, metrics, _ := parseLoad([]byte(output), nil, named)
		for figure, value := range values {
			require.Contains(t, metrics, figure.metric)
			require.True(t, value >= 0 && value < 1<<32, value)
		}
	})
}
