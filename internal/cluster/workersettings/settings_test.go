package workersettings

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
)

// A value changes its own key and no other, and its text reads back. A backup relies on that.
func TestEachKeyReadsBack(t *testing.T) {
	examples := map[string][]string{
		"worker.lease": {"1m30s"}, "worker.timeout": {"1.5s"}, "worker.prepare_timeout": {"1h0m0s"},
		"worker.expect": {"3"}, "worker.max_shards": {"7"}, "worker.keep_for": {"20s"},
		"worker.start_rate": {"", "3/s", "7/m", "0.5/h", "1000/s"}, "load.metrics": {"", "a,b"}, "shards": {"9"},
	}
	require.ElementsMatch(t, config.WorkerSettingKeys(true), slices.Collect(maps.Keys(examples)))
	for key, values := range examples {
		for _, value := range values {
			change, err := Parse("poller", key, value)
			require.NoError(t, err, key)
			next, known := Of(config.DefaultNamedType()).With(key, &change.From)
			require.True(t, known, key)
			want := Defaults()
			want[key] = value
			assert.Equal(t, want, Values(&next))
		}
	}
}
