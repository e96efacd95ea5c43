package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/workersettings"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callWorkerSettings = "worker-settings/1" // nothing → storedSettings; to the leader

// storedSettings are the settings in the replicated state, by their names for drover cluster set.
type storedSettings map[string]spec.SettingView

// parseWorkerSetting splits a name such as type.poller.worker.lease.
func parseWorkerSetting(name string) (t sharding.TypeName, key string, ok bool) {
	for _, key := range config.WorkerSettingKeys(true) {
		t = sharding.TypeName(strings.TrimSuffix(strings.TrimPrefix(name, "type."), "."+key))
		if name == spec.RuleSetting(t, key) {
			return t, key, true
		}
	}
	return "", "", false
}

// workerSettingsAPI shows and changes the settings of worker types.
type workerSettingsAPI struct {
	operations *operationAPI
	raft       *control.Server
	calls      *rpc.Client
}

func newWorkerSettingsAPI(c Config, operations *operationAPI) *workerSettingsAPI {
	a := &workerSettingsAPI{operations: operations, raft: c.Raft, calls: c.Calls}
	c.Mux.Handle(callWorkerSettings, a.serve)
	return a
}

func (a *workerSettingsAPI) set(ctx context.Context, t sharding.TypeName, key, value string) error {
	change, err := workersettings.Parse(t, key, value)
	if err != nil {
		return &problem.Error{Kind: problem.BadRequest, Detail: err.Error(),
			Hint: "docs/reference/config.md describes the key"}
	}
	return a.submit(ctx, change)
}

func (a *workerSettingsAPI) submit(ctx context.Context, change *protocol.SetWorkerSetting) error {
	return a.operations.submit(ctx, operation{Op: opSetWorker, Worker: change})
}

// asSettings lists the settings that are not at their defaults, in the cluster or in some file.
func (a *workerSettingsAPI) asSettings(ctx context.Context) (views []spec.SettingView) {
	all, _ := a.stored(ctx)
	defaults := workersettings.Defaults()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		_, key, _ := parseWorkerSetting(name)
		if v := all[name]; v.Value != defaults[key] || len(v.Drift) > 0 {
			views = append(views, v)
		}
	}
	return views
}

// stored returns the settings of all worker types. A coordinator answers from its own copy of the log.
func (a *workerSettingsAPI) stored(ctx context.Context) (all storedSettings, err error) {
	if a.raft != nil {
		a.raft.ViewState(func(s *metadata.State) { all = storedWorkerSettings(s) })
		return all, nil
	}
	return askLeader[storedSettings](ctx, a.calls, callWorkerSettings)
}

func (a *workerSettingsAPI) serve(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	if !a.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	all, _ := a.stored(ctx)
	return cbor.Marshal(all)
}

func storedWorkerSettings(s *metadata.State) storedSettings {
	all := storedSettings{}
	for _, t := range s.AllTypes() {
		if !t.HasWorkers() {
			continue
		}
		for key, value := range workersettings.Values(t.WorkerSettings()) {
			name := spec.RuleSetting(t.Name(), key)
			all[name] = spec.SettingView{Name: name, Value: value}
		}
		s.FiledRules(t.Name(), func(node sharding.NodeID, g *protocol.RegionInfo) {
			if g.Workers == nil {
				return
			}
			for key, value := range workersettings.Values(g.Workers) {
				if v := all[spec.RuleSetting(t.Name(), key)]; v.Value != value {
					v.Drift = append(v.Drift, spec.FiledView{Node: node, Value: value})
					all[v.Name] = v
				}
			}
		})
	}
	return all
}
