package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/control"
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

// WorkerSettings returns those of a worker type's table.
func WorkerSettings(t config.Type) *protocol.WorkerSettings {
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

// workerValues returns the settings of a worker type by key, as drover cluster set takes them.
func workerValues(s *protocol.WorkerSettings) map[string]string {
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

func defaultWorkerValues() map[string]string {
	return workerValues(WorkerSettings(config.DefaultNamedType()))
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
	parsed, err := config.ParseWorkerSetting(string(t), key, value)
	if err != nil {
		return &problem.Error{Kind: problem.BadRequest, Detail: err.Error(),
			Hint: "docs/reference/config.md describes the key"}
	}
	return a.submit(ctx, t, key, WorkerSettings(parsed))
}

func (a *workerSettingsAPI) submit(
	ctx context.Context, t sharding.TypeName, key string, from *protocol.WorkerSettings,
) error {
	change := &protocol.SetWorkerSetting{Type: t, Key: key, From: *from}
	return a.operations.submit(ctx, operation{Op: opSetWorker, Worker: change})
}

// asSettings lists the settings that are not at their defaults, in the cluster or in some file.
func (a *workerSettingsAPI) asSettings(ctx context.Context) (views []spec.SettingView) {
	all, _ := a.stored(ctx)
	defaults := defaultWorkerValues()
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
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	body, err := a.calls.CallLeader(ctx, callWorkerSettings, nil, rpc.Read)
	if err != nil {
		return nil, err
	}
	err = cbor.Unmarshal(body, &all)
	return all, err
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
		for key, value := range workerValues(t.WorkerSettings()) {
			name := spec.RuleSetting(t.Name(), key)
			all[name] = spec.SettingView{Name: name, Value: value}
		}
		s.FiledRules(t.Name(), func(node sharding.NodeID, g *protocol.RegionInfo) {
			if g.Workers == nil {
				return
			}
			for key, value := range workerValues(g.Workers) {
				if v := all[spec.RuleSetting(t.Name(), key)]; v.Value != value {
					v.Drift = append(v.Drift, spec.FiledView{Node: node, Value: value})
					all[v.Name] = v
				}
			}
		})
	}
	return all
}
