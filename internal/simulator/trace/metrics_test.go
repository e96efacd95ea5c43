package trace

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMetricsAreSummedByShard(t *testing.T) {
	for _, text := range []string{
		"time,shard,Tick (us)\n0,0,1200\n0,0,34.5\n0,1,7\n60,0,1234.5\n60,1,7\n",
		wide("\ufefftime;shard;tick_us\r\n0;0;1.200\r\n0;0;34,5\r\n0;1;7\r\n60;0;1.234,5\r\n60;1;7\r\n", false),
	} {
		trace := mustRead(t, text, Options{Shards: 2, Metrics: []string{"tick_us"}})
		actual, reported := trace.Workload()(trace.Rounds)
		assert.Equal(t, []uint32{1235, 7}, actual.Metric("tick_us"), "a level holds for the interval")
		assert.Equal(t, actual.Metrics, reported.Metrics)
		assert.Empty(t, trace.Warnings)
	}
}

func TestAMetricGetsNoOtherRole(t *testing.T) {
	trace := mustRead(t, "milliseconds,shard,size\n0,0,50\n4000,0,50\n",
		Options{Shards: 1, Metrics: []string{"size"}, Columns: map[string]string{"time": "milliseconds"}})
	load, _ := trace.Workload()(1)
	assert.Nil(t, load.Bytes)
	assert.EqualValues(t, 8, trace.Seconds)
}

func TestBadMetrics(t *testing.T) {
	for rows, want := range map[string]string{
		"cost\n0,0,1":      "no column",
		"cpu,CPU\n0,0,1,1": "two columns",
		"cpu\n0,0,":        "is empty",
		"cpu\n0,0,-1":      "not a number",
		"cpu\n0,0,NaN":     "not a number",
		"cpu\n0,0,1.200":   "thousands separator",
		"cpu\n0,0,0.35":    "smaller unit",
		"cpu\n0,0,5e9":     "larger unit",
	} {
		_, err := Read(strings.NewReader("time,shard,"+rows), Options{Shards: 1, Metrics: []string{"cpu"}})
		assert.ErrorContains(t, err, want, rows)
	}
	for _, names := range []string{"a,a", ",", "a,b,c,d,e,f,g", "\xff"} {
		assert.Error(t, CheckMetrics(strings.Split(names, ",")), names)
	}
}
