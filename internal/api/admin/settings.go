package admin

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callSettings = "settings/1" // nothing → lease_ttl of the node's file, in milliseconds

// settingLeaseTTL is sharding.lease_ttl.
const settingLeaseTTL = "lease_ttl"

// settingsAPI shows and changes the cluster-wide settings.
//
// They start with the values in the file of the node that created the cluster. After that an operator changes them,
// or an edit of a file (file_changes.go). A file that merely has another value is reported as drift: otherwise they
// would follow whichever node has started last. The exception is min_replicas of a type, which any file can raise.
type settingsAPI struct {
	cfg         *config.Config
	kinds       map[string]sharding.Kind
	self        sharding.NodeID
	reloaded    func() *config.Config
	regions     func() []protocol.RegionInfo
	workers     *workerSettingsAPI
	operations  *operationAPI
	replication *replicationAPI
	rules       *rulesAPI
	projections *projectionAPI
	files       *fileComparer
	session     Session
	peers       *peers.Peers
	voters      *membership.Voters
	calls       *rpc.Client
	log         *slog.Logger
}

func newSettingsAPI(
	c Config, operations *operationAPI, replication *replicationAPI, rules *rulesAPI, projections *projectionAPI,
	files *fileComparer,
) *settingsAPI {
	a := &settingsAPI{
		cfg: c.File, kinds: c.Kinds, reloaded: c.Reloaded, operations: operations, session: c.Session,
		peers: c.Peers, voters: c.Membership.Voters, calls: c.Calls, log: c.Logger,
		self: c.Self.Node, regions: c.Regions, workers: newWorkerSettingsAPI(c, operations),
		replication: replication, rules: rules, projections: projections, files: files,
	}
	c.Mux.Handle(callSettings, a.serveSettings)
	return a
}

func (a *settingsAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Settings, httpapi.NoRequest(a.Settings))
	httpapi.Handle(s, spec.Set, httpapi.NoReply(func(ctx context.Context, r spec.SetRequest) error {
		return a.Set(ctx, r.Name, r.Value)
	}))
}

// Settings lists the settings, with the nodes whose files differ.
func (a *settingsAPI) Settings(ctx context.Context) (spec.SettingsView, error) {
	ttl, err := a.leaseTTL(ctx)
	if err != nil {
		return spec.SettingsView{}, err
	}
	v := spec.SettingView{Name: settingLeaseTTL, Value: ttl.String()}
	var wg sync.WaitGroup
	var ofTypes, rules, projections, workers []spec.SettingView
	var all spec.SettingsView
	wg.Go(func() { all.Differences, all.Silent = a.files.compareNow(ctx) })
	wg.Go(func() { projections = a.projections.asSettings(ctx) })
	wg.Go(func() { workers = a.workers.asSettings(ctx) })
	wg.Go(func() { rules = a.rules.asSettings(ctx) })
	wg.Go(func() { ofTypes = a.replication.minReplicasSettings(ctx) })
	asking, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var mu sync.Mutex
	for _, m := range a.peers.Members() {
		if m.Status != gossip.Up {
			continue
		}
		wg.Go(func() {
			body, err := a.calls.Call(asking, m.Identity(), callSettings, nil)
			if err != nil || len(body) != 8 {
				a.log.Debug("a node did not report the settings in its node.toml", "of", m.Name, "error", err)
				return
			}
			if filed := time.Duration(binary.BigEndian.Uint64(body)) * time.Millisecond; filed != ttl {
				mu.Lock()
				v.Drift = append(v.Drift, spec.FiledView{Node: m.Name, Value: filed.String()})
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(v.Drift, func(x, y spec.FiledView) int { return cmp.Compare(x.Node, y.Node) })
	all.Settings = slices.Concat([]spec.SettingView{v}, ofTypes, rules, projections, workers)
	return all, nil
}

// leaseTTL returns the cluster's.
func (a *settingsAPI) leaseTTL(ctx context.Context) (time.Duration, error) {
	ttl := time.Duration(a.voters.Get(ctx).Millis) * time.Millisecond
	if ttl == 0 { // no raft server answers
		ttl = a.session.Authority().TTL
	}
	if ttl == 0 {
		return 0, &problem.Error{Kind: problem.Unavailable,
			Detail: "this node has not received the cluster's settings yet"}
	}
	return ttl, nil
}

// Set changes a setting.
func (a *settingsAPI) Set(ctx context.Context, name, value string) error {
	if t, ok := typeOfSetting(name); ok {
		return a.setMinReplicas(ctx, t, value)
	}
	if t, rule, ok := spec.ParseRuleSetting(name); ok {
		_, err := a.rules.SetRule(ctx, spec.SetRuleRequest{Type: t, Rule: rule, Value: value})
		return err
	}
	if t, key, ok := spec.ParseProjectionSetting(name); ok {
		return a.projections.set(ctx, t, key, value)
	}
	if t, key, ok := parseWorkerSetting(name); ok {
		return a.workers.set(ctx, t, key, value)
	}
	if name != settingLeaseTTL {
		return &problem.Error{Kind: problem.BadRequest,
			Detail: fmt.Sprintf("there is no cluster-wide setting %q%s", name, suggestSetting(name)),
			Known: []string{settingLeaseTTL, minReplicasSetting("TYPE"),
				spec.RuleSetting("TYPE", protocol.RuleRequire), spec.RuleSetting("TYPE", protocol.RulePrefer),
				spec.RuleSetting("TYPE", protocol.RuleColocate), "type.TYPE.indexes.NAME", "type.TYPE.feeds.NAME",
				"type.TYPE.worker.KEY", "type.TYPE.load.metrics", "type.TYPE.shards"},
			Hint: "other keys are per node: change node.toml and restart the node"}
	}
	ttl, err := time.ParseDuration(value)
	if err != nil {
		return &problem.Error{Kind: problem.BadRequest,
			Detail: fmt.Sprintf("%s = %q is "+
				"not a duration", name, value), Hint: "give a number and a unit, such as 10s"}
	}
	cfg := *a.cfg // validate the value against the other keys, as in a file
	cfg.Sharding.LeaseTTL = ttl.Truncate(time.Millisecond)
	if err := cfg.Validate(slices.Collect(maps.Keys(a.kinds))); err != nil {
		return &problem.Error{Kind: problem.BadRequest, Detail: err.Error(),
			Hint: "docs/reference/config.md has the range"}
	}
	return a.operations.submit(ctx, operation{Op: opSetTTL, Millis: cfg.Sharding.LeaseTTL.Milliseconds()})
}

func (a *settingsAPI) setMinReplicas(ctx context.Context, t sharding.TypeName, value string) error {
	least, err := plan.ParseMinReplicas(value)
	if err != nil {
		return err
	}
	return a.operations.submit(ctx, operation{Op: opSetMinReplicas, Type: t, MinReplicas: least})
}

func (a *settingsAPI) serveSettings(context.Context, transport.Peer, []byte) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, uint64(a.reloaded().Sharding.LeaseTTL.Milliseconds())), nil
}

const driftLogInterval = 5 * time.Second

// logDrift logs each rule and worker setting in which this node's file begins to differ from the cluster, until ctx
// ends.
func (a *settingsAPI) logDrift(ctx context.Context) {
	var logged []string
	for wait.For(ctx, driftLogInterval) == nil {
		var settings []spec.SettingView
		if slices.ContainsFunc(a.regions(), func(g protocol.RegionInfo) bool { return g.HasRules() }) {
			settings = a.rules.asSettings(ctx)
		}
		if slices.ContainsFunc(a.regions(), func(g protocol.RegionInfo) bool { return g.Workers != nil }) {
			settings = append(settings, a.workers.asSettings(ctx)...)
		}
		var warnings []string
		for _, s := range settings {
			k := slices.IndexFunc(s.Drift, func(d spec.FiledView) bool { return d.Node == a.self })
			if k >= 0 {
				warnings = append(warnings, fmt.Sprintf("%s is %q in the cluster, but this node's file says %q: "+
					"change the file, or the cluster with drover cluster set", s.Name, s.Value, s.Drift[k].Value))
			}
		}
		for _, w := range warnings {
			if !slices.Contains(logged, w) {
				a.log.Warn(w)
			}
		}
		logged = warnings
	}
}
