//go:build wasip1

// Command garbage is a strategy that discards as many KiB as its input's seed, and says whether Go has collected any.
package main

import (
	"runtime"
	"strconv"

	"github.com/droverhq/drover/pluginapi"
)

type garbage struct{ pluginapi.Strategy }

var last []byte

func (garbage) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range s.Seed / 16 {
		last = make([]byte, 16<<10)
	}
	runtime.ReadMemStats(&after)
	return pluginapi.Plan{Reason: strconv.FormatBool(after.NumGC > before.NumGC)}, nil
}

func init() { pluginapi.Register(garbage{}) }

func main() {}
