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
// They start with the values in the file of the node that created the cluster. After that only an operator changes
// them; otherwise they would follow whichever node happens to lead. A file with another value is reported as drift.
// The exception is min_replicas of a type, which a file can raise.
type settingsAPI struct {
	cfg          *config.Config
	kinds        map[string]sharding.Kind
	fileLeaseTTL func() time.Duration
	operations   *operationAPI
	replication  *replicationAPI
	rules        *rulesAPI
	projections  *projectionAPI
	files        *fileComparer
	session      Session
	peers        *peers.Peers
	voters       *membership.Voters
	calls        *rpc.Client
	log          *slog.Logger
}

func newSettingsAPI(
	c Config, operations *operationAPI, replication *replicationAPI, rules *rulesAPI, projections *projectionAPI,
	files *fileComparer,
) *settingsAPI {
	a := &settingsAPI{
		cfg: c.File, kinds: c.Kinds, fileLeaseTTL: c.FileLeaseTTL, operations: operations, session: c.Session,
		peers: c.Peers, voters: c.Membership.Voters, calls: c.Calls, log: c.Logger,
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
	ttl := time.Duration(a.voters.Get(ctx).Millis) * time.Millisecond
	if ttl == 0 { // no raft server answers
		ttl = a.session.Authority().TTL
	}
	if ttl == 0 {
		return spec.SettingsView{}, &problem.Error{Kind: problem.Unavailable,
			Detail: "this node has not received the cluster's settings yet"}
	}
	v := spec.SettingView{Name: settingLeaseTTL, Value: ttl.String()}
	var wg sync.WaitGroup
	var ofTypes, rules, projections []spec.SettingView
	var all spec.SettingsView
	wg.Go(func() { all.Differences, all.Silent = a.files.compareNow(ctx) })
	wg.Go(func() { projections = a.projections.asSettings(ctx) })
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
	all.Settings = slices.Concat([]spec.SettingView{v}, ofTypes, rules, projections)
	return all, nil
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
	if name != settingLeaseTTL {
		return &problem.Error{Kind: problem.BadRequest,
			Detail: fmt.Sprintf("there is no cluster-wide setting %q%s", name, suggestSetting(name)),
			Known: []string{settingLeaseTTL, minReplicasSetting("TYPE"),
				spec.RuleSetting("TYPE", protocol.RuleRequire), spec.RuleSetting("TYPE", protocol.RulePrefer),
				spec.RuleSetting("TYPE", protocol.RuleColocate), "type.TYPE.indexes.NAME", "type.TYPE.feeds.NAME"},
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
	return binary.BigEndian.AppendUint64(nil, uint64(a.fileLeaseTTL().Milliseconds())), nil
}
