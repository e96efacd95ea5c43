package top

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
)

func TestUnknownLoadIsNotShownAsZero(t *testing.T) {
	measured := map[string]float64{"a": 2999.7, "b": 0.000021, "c": 0}
	declared := map[string]float64{"c": 300.5, "d": 0, "removed": 1}
	assert.Equal(t, "a=3000, b=0.000021, c=0 (declared 300.5), d=? (declared 0), e=?",
		ShardLoad([]string{"a", "b", "c", "d", "e"}, measured, declared))
	assert.Equal(t, "a=0, b=?, c=0.4+? (2 declared)", WorkerLoad([]spec.WorkerLoadView{
		{Metric: "a"}, {Metric: "b", Unknown: 1}, {Metric: "c", Sum: 0.4, Declared: 2, Unknown: 1},
	}))
	assert.Equal(t, "shards=5/5, heap=4201+?/4200!", HardLimits([]spec.HardLimitView{
		{Of: "#shards", Used: 5, Most: 5}, {Of: "heap", Used: 4201, Unknown: 1, Most: 4200},
	}))
}

func TestASmallTerminalHasTheHottestShardOfEachMetric(t *testing.T) {
	typ := spec.WorkerTypeView{Type: "t"}
	for _, metric := range []string{"cost", "heap"} {
		for k := range 5 {
			typ.Hottest = append(typ.Hottest, spec.HotShardView{Metric: metric, Name: fmt.Sprint(metric, k, "\x1b")})
		}
	}
	v := View{width: 80, height: 24}
	picture := strings.Join(v.Draw(Sample{Workers: []spec.WorkerTypeView{typ}}), "\n")
	assert.Regexp(t, `HOTTEST SHARD.*\n.*cost0.*\n.*heap0`, picture)
	assert.NotContains(t, picture, "\x1b")
}
