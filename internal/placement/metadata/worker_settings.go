package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// adoptWorkerSettings follows a registration. The first file that has a worker type gives it its settings, so that a
// node with an outdated file restores none.
func (t *Type) adoptWorkerSettings(g *protocol.RegionInfo) {
	if g.Workers == nil {
		return
	}
	isFirst := t.workers.Settings.Lease == 0
	if isFirst || t.cluster.version < protocol.VersionOfWorkerSettings {
		t.setWorkerSettings(*g.Workers)
	}
}

func (t *Type) setWorkerSettings(s protocol.WorkerSettings) {
	if t.names.declarations.Names > 0 && !slices.Equal(s.Metrics, t.workers.Settings.Metrics) {
		t.names.declarations.Changes++
	}
	next := *t.workers
	next.Settings = s
	t.workers, t.nodes = &next, nil
	dropRemovedMetrics(t)
}

// CheckWorkerSetting returns a type and the settings that it would have, or nil and the refusal.
func (s *State) CheckWorkerSetting(e *protocol.SetWorkerSetting) (t *Type, next protocol.WorkerSettings, r Result) {
	if s.version < protocol.VersionOfWorkerSettings {
		return nil, next, refuse(CodeConflict, "%.32s can be set from cluster version %d on, and version %d is "+
			"active: run drover cluster upgrade", e.Key, protocol.VersionOfWorkerSettings, s.version)
	}
	t, r = s.FindType(e.Type)
	if t == nil {
		return nil, next, r
	}
	if !t.HasWorkers() {
		return nil, next, refuse(CodeRefused, "%s is not a worker type, so the cluster does not store its %.32s: "+
			"change node.toml, and restart each node", t.name, e.Key)
	}
	next, known := t.workers.Settings.With(e.Key, &e.From)
	switch {
	case !known:
		return nil, next, refuse(CodeRefused, "a worker type has no setting %.32q", e.Key)
	case (next.MaxNames > 0) != t.Named():
		return nil, next, refuse(CodeRefused, "shards is a setting only of a type with names: change the number of "+
			"shards with drover cluster reshard %s", t.name)
	case e.Key == "shards" && int(next.MaxNames) < t.names.listed:
		return nil, next, refuse(CodeConflict, "%s has %d names, which is more than shards = %d: delete some first",
			t.name, t.names.listed, next.MaxNames)
	case next.Lease <= 0 || next.Timeout <= 0 || next.MaxShards == 0:
		return nil, next, refuse(CodeRefused, "%s must be above 0", e.Key)
	}
	return t, next, Result{}
}

func (s *State) applySetWorkerSetting(e *protocol.SetWorkerSetting) Result {
	t, next, r := s.CheckWorkerSetting(e)
	if t == nil {
		return r
	}
	t.setWorkerSettings(next)
	return Result{Members: true} // a worker's capacity may have changed
}
