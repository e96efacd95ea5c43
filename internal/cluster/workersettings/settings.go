// Package workersettings converts the settings of a worker type between node.toml, the replicated state and text.
package workersettings

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Of returns the settings in a worker type's table.
func Of(t config.Type) *protocol.WorkerSettings {
	w := t.Worker
	s := &protocol.WorkerSettings{
		Lease: w.Lease.Milliseconds(), Timeout: w.Timeout.Milliseconds(), KeepFor: w.KeepFor.Milliseconds(),
		Expect: uint32(w.Expect), MaxShards: uint32(w.MaxShards), Metrics: append([]string(nil), t.Load.Metrics...),
		StartEvery: config.StartInterval(w.StartRate).Microseconds(),
	}
	if w.Named {
		s.MaxNames = uint32(t.Shards)
	}
	if w.PrepareTimeout != protocol.DefaultPrepareTimeout { // or the node would register again after an upgrade
		s.PrepareTimeout = w.PrepareTimeout.Milliseconds()
	}
	return s
}

// Values returns the settings by key, as drover cluster set takes them.
func Values(s *protocol.WorkerSettings) map[string]string {
	values := map[string]string{
		"worker.lease":           formatMillis(s.Lease),
		"worker.timeout":         formatMillis(s.Timeout),
		"worker.prepare_timeout": formatMillis(cmp.Or(s.PrepareTimeout, protocol.DefaultPrepareTimeout.Milliseconds())),
		"worker.expect":          fmt.Sprint(s.Expect),
		"worker.max_shards":      fmt.Sprint(s.MaxShards),
		"worker.start_rate":      formatRate(time.Duration(s.StartEvery) * time.Microsecond),
		"worker.keep_for":        formatMillis(s.KeepFor),
		"load.metrics":           strings.Join(s.Metrics, ","),
	}
	if s.MaxNames > 0 {
		values["shards"] = fmt.Sprint(s.MaxNames)
	}
	return values
}

// Defaults returns the Values of a named type whose table has none of the keys.
func Defaults() map[string]string { return Values(Of(config.DefaultNamedType())) }

// Parse returns the request that gives one of config.WorkerSettingKeys a value.
func Parse(t sharding.TypeName, key, value string) (*protocol.SetWorkerSetting, error) {
	parsed, err := config.ParseWorkerSetting(string(t), key, value)
	if err != nil {
		return nil, err
	}
	return &protocol.SetWorkerSetting{Type: t, Key: key, From: *Of(parsed)}, nil
}

func formatMillis(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// formatRate is the inverse of config.StartInterval.
func formatRate(interval time.Duration) string {
	if interval == 0 {
		return ""
	}
	unit, name := time.Hour, "h"
	switch {
	case interval <= time.Second:
		unit, name = time.Second, "s"
	case interval <= time.Minute:
		unit, name = time.Minute, "m"
	}
	count := math.Round(1000*float64(unit)/float64(interval)) / 1000
	return strconv.FormatFloat(count, 'f', -1, 64) + "/" + name
}
