package backup

import (
	"slices"

	"github.com/droverhq/drover/internal/cluster/workersettings"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// isOfWorkers reports whether it is a setting of a worker type, other than its shards.
func (s Setting) isOfWorkers() bool { return slices.Contains(config.WorkerSettingKeys(false), s.Key) }

// workerSettingsOf returns the settings of a worker type that differ from some file, or without any file from their
// defaults.
func workerSettingsOf(state *metadata.State, name sharding.TypeName) (settings []Setting) {
	if !state.Type(name).HasWorkers() {
		return nil
	}
	for _, key := range config.WorkerSettingKeys(false) {
		s := Setting{Type: name, Key: key}
		s.Value, _ = s.workerValueIn(state)
		filed := s.filedValues(state)
		if len(filed) == 0 {
			filed = []string{workersettings.Defaults()[key]}
		}
		slices.Sort(filed)
		s.Replaces = slices.DeleteFunc(slices.Compact(filed), func(value string) bool { return value == s.Value })
		if len(s.Replaces) > 0 {
			settings = append(settings, s)
		}
	}
	return settings
}

// workerValueIn is valueIn for such a setting.
func (s Setting) workerValueIn(state *metadata.State) (value string, known bool) {
	t := state.Type(s.Type)
	if t == nil || !t.HasWorkers() {
		return "", false
	}
	return workersettings.Values(t.WorkerSettings())[s.Key], true
}

// workerRequest returns what restores such a setting.
func (s Setting) workerRequest() (coordinator.Request, error) {
	change, err := workersettings.Parse(s.Type, s.Key, s.Value)
	if err != nil {
		return nil, conflict("", "%v", err)
	}
	return coordinator.SetWorkerSetting{Body: *change}, nil
}
